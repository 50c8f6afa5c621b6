"""The file of decisions, and what a run makes of it."""

import re
import stat
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import refinery
from refinery.data.files import files_of
from refinery.data.formats.decisions import Decision, add_decisions, read_decisions, remove_decisions
from refinery.errors import UserError
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress
from tests.cli_tools import call
from tests.review.ferry import (
    DECISIONS,
    PORTS,
    RULES_ALONE,
    SPEC,
    SPOILT,
    ask_about,
    decide,
    make_rows,
    original,
    read_answers,
    read_rows,
    refine,
    rewrite,
    viewing,
    write_rows,
)

DELIVERED = {port: original(port) if port in SPOILT else rewrite(port) for port in PORTS}
TYPED = "It leaves at 99, and Ilse says so."
DECIDED = {port: text for port, text in DELIVERED.items() if port != "Dalby"}
DECIDED |= {"Arvik": original("Arvik"), "Brenna": rewrite("Brenna"), "Corsund": TYPED}


def decide_each_way(client):
    client.decide("Arvik", "keep")
    client.decide("Brenna", "accept")
    client.decide("Corsund", "edit", TYPED)
    client.decide("Dalby", "drop")


# ---- the file


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ('{"id": 1, "decision": "drop"', "Invalid JSON"),
        ('{"id": 1, "decision": "reject"}', "'accept', 'keep', 'edit' or 'drop'"),
        ('{"id": 1, "decision": "edit"}', 'needs the answer under "text"'),
        ('{"decision": "drop"}', 'add "id" or "question"'),
        ('{"id": 1, "decision": "drop", "answer": "x"}', 'no key "answer"'),
    ],
)
def test_a_line_that_is_no_decision_is_named(line, cause):
    DECISIONS.write_text(f'{{"id": 1, "decision": "drop"}}\n\n{line}\n')
    with pytest.raises(UserError, match=rf"^{DECISIONS}:3: .*{cause}"):
        read_decisions(DECISIONS)


def test_lines_typed_on_windows_are_read_and_stay_as_typed():
    typed = b'\xef\xbb\xbf{ "id": 17, "decision": "Drop" }\r\n\r\n{"question": "Why?", "decision": "keep"}'
    DECISIONS.write_bytes(typed)
    add_decisions(DECISIONS, [Decision(decision="drop", id="x", at="now")], DECISIONS)
    assert [(each.id, each.decision, each.line) for each in read_decisions(DECISIONS)] == [
        ("17", "drop", 1),
        (None, "keep", 3),
        ("x", "drop", 4),
    ]
    assert [each.id for each in remove_decisions(DECISIONS, lambda each: each.at == "now")] == ["x"]
    assert DECISIONS.read_bytes() == typed + b"\n"


def test_writers_at_once_lose_nothing_and_the_file_is_as_private_as_the_store():
    store = Path("store")
    store.touch(0o600)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda n: add_decisions(DECISIONS, [Decision(decision="drop", id=str(n))], store), range(80)))
    assert sorted(int(each.id) for each in read_decisions(DECISIONS)) == list(range(80))
    assert stat.S_IMODE(DECISIONS.stat().st_mode) == 0o600


# ---- where they arrive


def test_each_kind_reaches_the_file_an_export_and_the_lineage(url):
    refine(url)
    assert read_answers() == DELIVERED
    with viewing() as client:
        decide_each_way(client)
    for source in (SPEC, "runs/rows_refine"):  # before any run
        exported = call("export", source, "faithful", "--to", "out.jsonl", *RULES_ALONE * (source == SPEC))
        assert [row["messages"][-1]["content"] for row in read_rows("out.jsonl")] == list(DECIDED.values()), exported
    done = refine(url)
    assert read_answers() == DECIDED and "5 of 8 rows refined (2 fell back, 1 dropped)" in done.out
    store = refinery.open_store("runs/rows_refine")
    reasons = store.query("SELECT reason FROM current_outcomes WHERE step = 'reviewed' AND position < 4")
    assert sorted(row["reason"] for row in reasons) == ["accepted", "dropped_in_review", "edited", "original_kept"]
    assert TYPED not in done.out, "a person's text is not among the rows to read"
    doubts = [row for row in refinery.diagnose(SPEC, entailment=False).rows if row["name"] == "doubtful"]
    assert doubts[0]["detail"]["doubts"] == []


def test_without_the_file_the_rows_are_the_steps_own_again(url):
    decide({"id": "dalby", "decision": "drop"})
    refine(url)
    DECISIONS.unlink()
    refine(url)
    assert read_answers() == DELIVERED


def test_of_a_row_the_last_line_counts(url):
    decide({"id": "arvik", "decision": "drop"}, {"question": ask_about("Arvik"), "decision": "edit", "text": TYPED})
    refine(url)
    assert read_answers() == DELIVERED | {"Arvik": TYPED}


@pytest.mark.parametrize("with_ids", [True, False])
def test_they_survive_sorted_and_added_rows_and_another_prompt(url, with_ids):
    write_rows(make_rows(with_ids=with_ids)[:6])
    refine(url)
    with viewing() as client:
        decide_each_way(client)
    write_rows(make_rows(with_ids=with_ids)[::-1])
    done = refine(url, "--set", "graph.rewritten.prompt=Say nothing about {{ answer[:3] }}")
    assert "stale" not in done.err
    assert read_answers() == {port: DECIDED[port] if port in PORTS[:3] else original(port) for port in DECIDED}


@pytest.mark.parametrize("with_ids", [True, False])
def test_after_a_typo_is_mended_a_drop_holds_an_edit_does_not_and_both_are_stale(url, with_ids):
    rows = make_rows(with_ids=with_ids)
    write_rows([row | {"answer": row["answer"].replace("pier", "peer")} for row in rows[2:4]] + rows[:2] + rows[4:])
    refine(url)
    with viewing() as client:
        decide_each_way(client)
    write_rows(rows[1:])
    said = " ".join(refine(url).err.split())
    assert read_answers() == {p: text for p, text in DECIDED.items() if p != "Arvik"} | {"Corsund": rewrite("Corsund")}
    for words, line in (("not applied since", 3), ("still held although", 4), ("whose rows are gone", 1)):
        assert re.search(rf"stale decisions, {words}[^:]*: 1 \(the first: {DECISIONS}:{line},", said)
    with viewing() as client:
        assert [row["words"] for row in client.get("review", kind="stale")["rows"]] == [
            "edited",
            "dropped",
            "no such row",
        ]
        client.decide("Corsund", "edit", TYPED)
        client.decide("Dalby", "accept")
        lost = client.find("Arvik", kind="stale")
        client.request("undo", {"id": lost["id"], "seen": lost["decision"]["seen"]})
    assert "stale" not in refine(url).err
    assert (read_answers()["Corsund"], read_answers()["Dalby"]) == (TYPED, rewrite("Dalby"))


def test_two_rows_with_the_same_texts_are_told_apart_by_their_ids(url):
    twins = [make_rows()[0] | {"id": name} for name in ("first", "second")]
    write_rows(twins + make_rows()[2:5])
    refine(url)
    with viewing() as client:
        row = client.get("review_row", id=client.get("review")["rows"][0]["id"])
        client.request("decide", {"id": row["id"], "seen": row["seen"], "decision": "drop"})
    write_rows(twins[::-1] + make_rows()[2:5])
    refine(url)
    assert [each["id"] for each in read_rows()[:2]] == ["second", "corsund"] and row["own_id"] == "first"


def test_a_translation_takes_no_decision_on_the_old_language(url):
    refine(url)
    decide({"id": "arvik", "decision": "edit", "text": TYPED})
    done = refine(url, "--purpose", "translate:German", "--dry-run")
    assert not DECISIONS.exists() and "rows_refine_1.decisions.jsonl" in done.err


def test_every_turn_of_a_dialogue_follows_its_decision(url):
    def chat(first, second):
        texts = [ask_about(first), original(first), ask_about(second), original(second)]
        return {"messages": [{"role": ("user", "assistant")[n % 2], "content": text} for n, text in enumerate(texts)]}

    write_rows([chat("Brenna", "Arvik"), chat("Holm", "Corsund"), chat("Eskvik", "Dalby")])
    refine(url)
    with viewing() as client:
        client.decide("Arvik", "accept")
        client.decide("Corsund", "keep")
        client.decide("Dalby", "edit", TYPED)
    refine(url)
    assert [[turn["content"] for turn in row["messages"][1::2]] for row in read_rows()] == [
        [rewrite("Brenna"), rewrite("Arvik")],
        [original("Holm"), original("Corsund")],
        [rewrite("Eskvik"), TYPED],
    ]


BY_HAND = """
models: {{self: {{backend: openai, model: writer, base_url: "{url}"}}}}
source: {{path: rows.jsonl, split: {{train: 1}}}}
graph:
  rewritten: {{op: rewrite, from: source, prompt: "{{{{ answer }}}}"}}
  faithful: {{op: faithfulness_filter, from: rewritten, cross_encoder: null, fallback: drop}}
  saved: {{op: export, from: faithful, to: saved.jsonl}}
train: {{methods: {{plain: {{method: sft, data: source}}, refined: {{method: sft, data: faithful}}}}}}
"""


def test_they_reach_every_method_and_a_row_that_a_check_dropped_comes_back(url):
    Path("hand.yaml").write_text(BY_HAND.format(url=url))
    spec = refinery.load_spec("hand.yaml")
    refinery.run(spec, ["refine"])
    with viewing(spec) as client:
        decide_each_way(client)
    store = refinery.run(spec, ["refine"])  # the same object, loaded before there was a decision
    learnt = {name: store.examples(method.data) for name, method in spec.train.methods.items()}
    expected = {text for port, text in DECIDED.items() if port != "Fjell"}
    assert {row.response for row in learnt["refined"]} == expected
    assert {row["messages"][-1]["content"] for row in read_rows("saved.jsonl")} == expected
    assert [row.response for row in learnt["plain"]] == [
        TYPED if port == "Corsund" else original(port) for port in DECIDED
    ]
    assert [row.answer for row in learnt["refined"] if row.response == TYPED] == [TYPED]
    assert "Corsund leaves" not in Path("saved.jsonl").read_text(), "what an edit removed is not exported"


def test_the_test_of_recall_expects_what_was_decided():
    write_rows()
    Path("faq.yaml").write_text(
        "source: {path: rows.jsonl, aim: knowledge}\ntrain: {methods: {sft: {method: sft}}}\nevaluate: {}"
    )
    decide(
        {"id": "arvik", "decision": "drop"},
        {"id": "holm", "decision": "edit", "text": TYPED},
        path="faq.decisions.jsonl",
    )
    spec = refinery.load_spec("faq.yaml")
    run = RunContext(refinery.run(spec, ["refine"]), "", Progress())
    asked = [row.answer for row in run.read_test_rows(spec) if row.split == "own/recall"]
    assert sorted(asked) == sorted([*map(original, PORTS[1:-1]), TYPED])


def test_a_file_of_decisions_is_no_part_of_a_folder_of_rows():
    write_rows()
    decide({"id": "arvik", "decision": "drop"})
    assert files_of(Path())[0] == files_of(Path("*.jsonl"))[0] == [Path("rows.jsonl")]


def test_a_decision_made_during_a_run_waits_for_the_next(url, monkeypatch):
    from refinery.ops import review

    decide({"id": "arvik", "decision": "drop"})
    apply = review.decide_rows
    with monkeypatch.context() as patch:
        patch.setattr(review, "decide_rows", lambda *a: decide({"id": "holm", "decision": "drop"}) or apply(*a))
        refine(url)
    assert "Holm" in read_answers() and "Arvik" not in read_answers()
    refine(url)
    assert "Holm" not in read_answers()


def test_commands_that_read_show_the_last_run_until_the_next(url):
    decide({"id": "arvik", "decision": "drop"})
    refine(url)
    decide({"id": "holm", "decision": "drop"})
    shown = call("show", SPEC, "reviewed", "--action", "dropped", "--json", *RULES_ALONE)
    assert shown.json["total"] == 1
    assert "reviewed" in call("plan", SPEC, *RULES_ALONE).out
    DECISIONS.unlink()
    refine(url)
    Path(SPEC).unlink()
    assert refinery.export("runs/rows_refine", "faithful", "all.jsonl").counts == {"train": 8}
