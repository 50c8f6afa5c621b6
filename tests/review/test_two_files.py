"""Two files of rows: where they differ, in `diagnose` and in the viewer. The step "pair_answers" joins them."""

import random
import re
import signal
import subprocess
import sys
from itertools import takewhile
from pathlib import Path

import numpy as np
import pytest

import refinery
from refinery.diagnostics._gates import reference_of
from tests.cli_tools import call
from tests.review.ferry import WordEncoder, read_rows, viewing, write_rows

pytestmark = pytest.mark.usefixtures("word_encoder")
SUBJECTS = {
    "baking": "flour dough oven yeast crust loaf butter".split(),
    "sailing": "mast keel harbour rudder anchor tide deck".split(),
    "gardens": "compost seedling hedge shears mulch trellis bulb".split(),
}
SPEC = "before_and_after.yaml"


@pytest.fixture(autouse=True)
def files():
    """The answers on sailing double in length with other words; the others are only shuffled."""
    chance, before, after = random.Random(0), [], []
    for number in range(72):
        subject = list(SUBJECTS)[number % 3]
        words = chance.sample(SUBJECTS[subject], 5)
        row = {"question": f"Tell me about the {' and the '.join(words[:3])}, case {100 + number}", "subject": subject}
        new = [*words[::-1], *(["purple", "quiet", "seven", "lamps", "sing"] if subject == "sailing" else [])]
        before.append(row | {"answer": " ".join(words), "weight": number / 2})
        after.append(row | {"answer": " ".join(new), "maker": "ab"[number % 2]})
    write_rows(before, "before.jsonl")
    write_rows(after[::-1], "after.jsonl")


def diagnose(**options):
    return refinery.diagnose("before.jsonl", "after.jsonl", entailment=False, **options)


def test_the_topic_and_the_value_that_moved_lead_with_the_figures_of_their_rows():
    groupings = {each.by: each.groups for each in diagnose().groupings}
    assert set(groupings) == {"topic", "subject", "weight", "maker"}
    assert [len(each.ids) for each in groupings["weight"]] == [18] * 4
    for worst in (groupings["topic"][0], groupings["subject"][0]):
        assert len(worst.ids) == 24 and worst.length["value"] == 2 and worst.doubt["value"] == 1
        assert worst.distance["value"] == pytest.approx(1 - 5 / 50**0.5, abs=0.01)
    assert set(groupings["topic"][0].name.split(", ")) < set(SUBJECTS["sailing"])
    assert [each.distance["value"] for each in groupings["subject"][1:]] == pytest.approx([0, 0], abs=1e-6)


def test_divergences_have_a_scale():
    details = {row["name"]: row["detail"] for row in diagnose().rows}
    raw, refined = (
        WordEncoder().encode([row["answer"] for row in read_rows(name)]) for name in ("before.jsonl", "after.jsonl")
    )
    assert details["cosine_mean"]["unrelated"] == pytest.approx(float((raw @ refined.T).mean()), abs=0.1)
    for name in ("mmd2", "centroid_shift"):
        assert abs(details[name]["halves"]) < details[name]["subjects"] / 4


def test_the_quick_measures_come_first_and_one_column_can_be_asked_for():
    done = call("diagnose", "before.jsonl", "after.jsonl", "--no-entailment", "--by", "subject")
    assert re.search(r"72 pairs\n.*1\.33 \[", done.out) and "embedding answers" in done.err
    assert re.search(r"by subject\n.*\nsailing +24 +0\.29 .* 2\.0 \[2\.0, 2\.0\] +100%", done.out)
    assert "by topic" not in done.out and f"refinery view {SPEC}" in done.out and "Scale:" in done.out
    assert max(map(len, done.out.splitlines()[:-1])) <= 80
    wrong = call("diagnose", "before.jsonl", "after.jsonl", "--by", "subjekt")
    assert wrong.code == 2 and 'did you mean "subject"' in wrong.err


def test_the_viewer_leads_from_a_topic_to_its_rows_and_the_map_parts_the_topics():
    with viewing("before.jsonl", "after.jsonl") as client:
        step = client.get("runs")["runs"][0]["steps"][-1]
        assert (step["name"], step["rows"], step["actions"]["dropped"]) == ("paired", 72, 0)
        worst = client.get("diagnostics", step="paired", embed=1)["groups"][1][0]
        rows = client.get("diagnostics", step="paired", embed=1, by="topic", group=worst)
        assert rows["total"] == 24 and all("purple" in row["text"] for row in rows["rows"])
        points = client.get("space", step="paired")["points"]
        places, topics = np.array([point["refined"] for point in points]), np.array([p["topic"] for p in points])
        distances = np.linalg.norm(places[:, None] - places, axis=2) + np.diag([np.inf] * 72)
        assert (topics[distances.argmin(axis=1)] == topics).all() and worst in topics
        page = client.get("review", kind="doubt")
        client.request("decide", {"decision": "keep", "seen": page["seen"]}, kind="doubt")
    assert call("export", SPEC, "paired", "--to", "mended.jsonl").code == 0
    assert len(read_rows("mended.jsonl")) == 72
    assert not any("purple" in row["messages"][-1]["content"] for row in read_rows("mended.jsonl"))


def test_one_file_alone_is_not_viewed():
    done = call("view", "before.jsonl", "--no-browser")
    assert done.code == 2 and "refinery view BEFORE AFTER" in done.err


@pytest.mark.slow
def test_sigterm_stops_it_in_the_middle_of_a_long_call():
    script = """
import sys, time, signal, refinery.cli, refinery.models.encoder as module
from tests.review.ferry import WordEncoder
def encode(self, texts):
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])  # as native code that does not return to Python
    print("encoding", flush=True)
    time.sleep(100)
module.Encoder, WordEncoder.encode = WordEncoder, encode
sys.argv = ["refinery", "diagnose", "before.jsonl", "after.jsonl", "--no-entailment"]
refinery.cli.main()
"""
    script = f"import sys; sys.path.insert(0, {str(Path(__file__).parents[2])!r})\n{script}"
    with subprocess.Popen([sys.executable, "-c", script], stdout=subprocess.PIPE, text=True) as process:
        lines = list(takewhile("encoding\n".__ne__, process.stdout))
        process.send_signal(signal.SIGTERM)
        assert process.wait(20) == 143 and "72 pairs" in lines[0]


def test_rows_that_a_query_only_looks_up_are_no_lost_data_and_a_corrected_row_has_not_fallen_back():
    Path("join.yaml").write_text("""
        source: {path: before.jsonl}
        sources: {later: {path: after.jsonl}}
        graph:
          failed: {op: sql, from: source, query: "SELECT id, true AS fell_back FROM source"}
          joined:
            op: sql
            from: [failed, later]
            query: SELECT f.id, l.answer AS response FROM failed f JOIN later l USING (question) WHERE f.weight >= 1
    """)
    done = call("run", "join.yaml", "--stage", "refine")
    assert re.search(r"joined: 72 rows: .*70 changed.*", done.err) and "2 dropped (not_selected)" in done.err
    assert not any(row.fell_back for row in refinery.open_store("runs/join").examples("joined"))
    with viewing("join.yaml") as client:
        assert client.get("runs")["runs"][0]["steps"][-1]["rows"] == client.get("rows", step="joined")["total"] == 72


@pytest.mark.parametrize(
    ("answer", "has_rule"), [("{{ answer }} is what one needs to know.", False), ("{{ subject }}", True)]
)
def test_prose_is_not_marked_by_a_rule_for_short_answers(answer, has_rule):
    source = f'source: {{path: before.jsonl, prompt: "{{{{ question }}}}", answer: "{answer}", aim: task}}'
    Path("train.yaml").write_text(f"{source}\ntrain: {{methods: {{sft: {{method: sft}}}}}}")
    assert (reference_of([], refinery.load_spec("train.yaml")) is not None) == has_rule
