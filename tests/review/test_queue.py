"""The viewer's queue, its writes, and the estimate from a sample."""

from pathlib import Path
from urllib.parse import urlencode

import pytest
from statsmodels.stats.proportion import proportion_confint

import refinery
from refinery.store.store import Store
from reports.scores import describe_scores
from reports.view.queue import Queue
from tests.cli_tools import call
from tests.review.ferry import (
    DECISIONS,
    PORTS,
    RULES_ALONE,
    SPEC,
    SPOILT,
    original,
    read_answers,
    read_rows,
    refine,
    rewrite,
    viewing,
)


@pytest.fixture
def client(url):
    refine(url)
    with viewing() as opened:
        yield opened


def list_ports(page):
    return [row["question"].split()[5] for row in page["rows"]]


def test_a_rejected_rewrite_comes_first_with_its_sentence_marked(client):
    page = client.get("review")
    assert list_ports(page)[:2] == ["Brenna", "Fjell"] and (page["kinds"]["rejected"], page["kinds"]["passed"]) == (
        2,
        6,
    )
    answer = client.find("Brenna")["choices"][-1]
    assert "".join(text for _, text in answer["beside"]["refined"]) == answer["doubt"]["sentence"] == rewrite("Brenna")
    assert answer["is_rejected"] and answer["reference"] == original("Brenna")


def test_delivered_rows_in_doubt_come_before_it_the_least_supported_first(url):
    refine(url)
    store = Store(Path("runs/rows_refine/refinery.duckdb"))
    step, ids = store.called("faithful"), {row.question.split()[5]: row.id for row in store.examples("source")}
    for port, support in (("Holm", 0.6), ("Arvik", 0.8), ("Dalby", 0.95)):
        weakest = {"reason": "not_entailed", "change": "added", "sentence": rewrite(port)}
        scores = {
            "checked_by": ["entailment"],
            "entailment": [support],
            "doubts": [None],
            "winner": 0,
            "weakest": weakest,
        }
        (row,) = store.query("SELECT * FROM outcomes WHERE step = ? AND example_id = ?", [step, ids[port]])
        store.replace("outcomes", [row | {"scores": scores}], ["step", "example_id"])
    queue = Queue(store, step)
    assert queue.order[:4] == [ids[port] for port in ("Holm", "Arvik", "Brenna", "Fjell")]
    assert queue.findings[ids["Holm"]].doubt.sentence == rewrite("Holm") and queue.findings[ids["Dalby"]].doubt is None


@pytest.mark.parametrize(
    "asked",
    [
        {"kind": "rejected"},
        {"search": "new number"},
        {"within": urlencode({"step": "faithful", "action": "fell_back"})},
    ],
)
def test_all_that_a_filter_shows_is_decided_and_undone_at_once(client, url, asked):
    client.decide("Arvik", "keep")
    page = client.get("review", **asked)
    _, saved = client.request("decide", {"decision": "drop", "seen": page["seen"]}, **asked)
    refine(url)
    assert saved["rows"] == 2 and set(read_answers()) == set(PORTS) - SPOILT
    client.request("undo", {"at": saved["at"]})
    assert [each["id"] for each in read_rows(DECISIONS)] == ["arvik"]


def test_nothing_is_saved_that_the_page_has_not_shown(client):
    page, row = client.get("review"), client.find("Holm")
    client.decide("Arvik", "keep")  # in another tab
    before = DECISIONS.read_text()
    for sent in (
        {"decision": "drop", "seen": page["seen"]},
        {"decision": "accept", "id": row["id"], "seen": "of another rewrite"},
        {"decision": "edit", "id": row["id"], "seen": row["seen"], "texts": ["Why?", " "]},
        {"decision": "edit", "seen": client.get("review")["seen"]},
        {"decision": "burn", "id": row["id"], "seen": row["seen"]},
    ):
        status, message = client.request("decide", sent)
        assert status == 400 and "\n" not in message
    assert DECISIONS.read_text() == before


@pytest.mark.parametrize("origin", ["", "null", "http://example.com", "http://127.0.0.1:1"])
def test_only_the_page_itself_may_write(client, origin):
    row = client.find("Holm")
    assert client.request("decide", {"decision": "drop", "id": row["id"], "seen": row["seen"]}, origin)[0] == 403
    assert not DECISIONS.exists()


def test_a_store_without_its_spec_says_where_decisions_go(url):
    refine(url)
    with viewing("runs/rows_refine") as client:
        assert client.get("review")["file"] == str(DECISIONS)
    Path(SPEC).unlink()
    with viewing("runs/rows_refine") as client:
        assert "refinery view SPEC" in client.request("review")[1]


@pytest.mark.slow
def test_a_sample_gives_an_estimate_in_the_viewer_diagnose_and_the_report(client, url, word_encoder):
    client.decide("Brenna", "drop")  # no part of the sample
    ports = list_ports(client.get("review", kind="sample"))
    assert sorted(ports) == sorted(set(PORTS) - SPOILT) != ports
    for port, decision in zip(ports, ("accept", "keep", "accept", "drop", "accept"), strict=False):
        client.decide(port, decision, kind="sample")
    low, high = proportion_confint(2, 5, method="wilson")
    estimate = f"Of the delivered rows, 40% [{100 * low:.0f}, {100 * high:.0f}] are wrong, by a random sample of 5"
    assert client.get("review")["estimate"].startswith(estimate)
    assert estimate in " ".join(call("diagnose", SPEC, "--no-entailment", *RULES_ALONE).out.split())
    refinery.run(refinery.load_spec(SPEC, RULES_ALONE[1::2]), ["report"])
    assert estimate in Path("runs/rows_refine/report.md").read_text().replace("\\", "")
    refine(url, "--set", "graph.rewritten.prompt=Say nothing about {{ answer[:3] }}")
    assert client.get("review")["estimate"] == "", "the sample was of other texts"


def test_a_row_is_found_on_its_own_page(client, monkeypatch):
    monkeypatch.setattr("reports.view.rows.PAGE", 3)
    last = client.get("rows", step="faithful", first=6)["rows"][-1]["id"]
    assert client.get("rows", step="rewritten", around=last)["first"] == 6
    assert client.get("review", around=last)["rows"][-1]["id"] == last


@pytest.mark.parametrize(
    ("scores", "words"),
    [
        (
            {"cosine": 0.75843, "cosines": [0.75843], "winner": None, "min_cosine": 0.8},
            ["cosine 0.7584", "cosine of at least 0.8 is needed"],
        ),
        (
            {
                "checked_by": ["rules", "rules"],
                "entailment": [None, None],
                "reasons": ["lost_number", None],
                "winner": 1,
            },
            ["checked by rules", "draft 1: lost number, draft 2: passed", "draft 2 was taken"],
        ),
        (
            {"rounds": [{"judges": {"program:answer_agreement": 1}, "mean": 1}], "chosen": 0, "min_score": 1},
            ["round 1: answer agreement gave 1, mean grade 1", "round 1 was taken", "a grade of 1 is needed"],
        ),
        ({"a{b}": True, "max_words": 9}, ["a{b} yes", "words of at most 9 is allowed"]),
    ],
)
def test_scores_are_shown_in_words(scores, words):
    assert describe_scores(scores) == words
