"""docs/tutorial.md, followed as written, with the lab's model and rows in place of the real ones."""

import json
import re
import shlex
from pathlib import Path

import pytest

import refinery
from tests.cli_tools import call, working_in
from tests.models.server import serve

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
CLINIC = [json.loads(line) for line in (ROOT / "specs" / "lab_clinic.jsonl").read_text().splitlines()]
ROWS = [{"question": row["question"], "answer": row["remedy"]} for row in CLINIC[:60]]
ON_THE_LAB = {
    "HuggingFaceTB/SmolLM2-135M-Instruct": "lab",
    " The answer is {{ answer }}. Say this in one sentence.": r"\nReference: {{ answer }}\nSay it in your own words.",
    "What is the place of origin of Hot Cross?": ROWS[0]["question"],
    "Where was Mark Strong born?": ROWS[1]["question"],
    "learning_rate: 1.0e-4": "learning_rate: 1.0e-3",
    "[skills_everyday, skills_knowledge, skills_ignorance]": "[lab_format, lab_sums, lab_facts]\n  limit: 40",
}


def read_blocks():
    page = (ROOT / "docs" / "tutorial.md").read_text("utf-8")
    for real, small in ON_THE_LAB.items():
        assert real in page
        page = page.replace(real, small)
    return re.findall(r"```(\w+)\n(.*?)```", page, re.DOTALL)


BLOCKS = read_blocks()
FIRST, LAST_LINES, TRAINING, SERVER = (text for kind, text in BLOCKS if kind == "yaml")
SECOND = "".join(FIRST.splitlines(keepends=True)[:-2]) + LAST_LINES
SPECS = {FIRST: FIRST, LAST_LINES: SECOND, TRAINING: SECOND + TRAINING}


def write_rows():
    Path("specs/facts").mkdir(parents=True)
    for name in ("train", "test"):
        Path(f"specs/facts/{name}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in ROWS))


@pytest.fixture(scope="module")
def followed(tmp_path_factory):
    """Each output that the page shows, and what its command printed."""
    outputs = []
    with working_in(tmp_path_factory.mktemp("tutorial")), pytest.MonkeyPatch.context() as patch:
        patch.setattr("refinery.cli.plan.console", lambda: refinery.cli.printing.console(110))
        write_rows()
        for kind, text in BLOCKS:
            if text in SPECS:
                Path("facts.yaml").write_text(SPECS[text])
            if kind == "json":
                Path("facts.decisions.jsonl").write_text(text)
            for line in text.splitlines() if kind == "sh" else ():
                done = call(*shlex.split(line)[1:])
                assert done.code == 0, done.err
            if kind == "text":
                outputs.append((text, done.out))
        yield outputs


def shape(text):
    """The text without its numbers and spacing."""
    text = re.sub(r"[━─]+", "─", text)  # a border is as long as its column's widest number
    return " ".join(re.sub(r"[−+]?\d[\d.]*", "0", text).split())


def test_the_output_is_as_shown(followed):
    assert len(followed) == 4
    missing = [line for shown, printed in followed for line in shown.splitlines() if shape(line) not in shape(printed)]
    # the lab's model fails no rewrite and invents no name, so it has empty cells and no warning
    assert [line.split()[0] for line in missing] == ["sentences", "!", "Numbers,"]
    assert shape("changed answers that a rule doubts 0 [0, 0] n 0") in shape(followed[1][1])


def test_the_export_has_rewrites_and_the_decision(followed):
    answers = [json.loads(line)["messages"][-1]["content"] for line in Path("refined.jsonl").read_text().splitlines()]
    assert all(row["answer"] in answer for row, answer in zip(ROWS, answers, strict=True))
    rewritten = call("show", "facts.yaml", "checked", "--json", "-n", "60").json["rows"]
    assert next(row["response"] for row in rewritten if row["question"] == ROWS[0]["question"]) != answers[0]
    assert answers[0] == ROWS[0]["answer"] and sum(" " in answer for answer in answers) > 20


def test_the_report_has_both_methods_and_the_model_answers(followed, capsys):
    report = Path("runs/facts/report.md").read_text()
    assert all(name in report for name in ("sft_raw", "sft_refined", "other_wordings"))
    (code,) = [text for kind, text in BLOCKS if kind == "python"]
    exec(code, {})
    store = refinery.open_store("facts")
    (refined,) = [row["fingerprint"] for row in store.checkpoints() if row["name"] == "sft_refined"]
    scored = {each.response for each in store.samples(refined, "other_wordings") if ROWS[1]["question"] in each.prompt}
    assert scored == {capsys.readouterr().out.strip()}


def test_one_line_puts_a_chat_server_in(tmp_path):
    with working_in(tmp_path), serve(answer="hash") as server:
        write_rows()
        Path("facts.yaml").write_text(FIRST + SERVER.replace("http://localhost:8000/v1", server.url))
        done = call("run", "facts.yaml", "--stage", "refine")
        assert done.code == 0, done.err
        assert call("show", "facts.yaml", "sentences", "--json").json["rows"][0]["response"].startswith("answer ")
