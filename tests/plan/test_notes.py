"""What is said of steps before anything runs: zeros that pass, and shares that cannot be reached."""

import json
from pathlib import Path

import pytest

from refinery.spec.load import load_spec
from refinery.spec.spec import step_notes
from tests.cli_tools import call, project
from tests.models.server import serve

REWRITTEN = """
source: {lab: clinic, limit: 20}
graph:
  rewritten: {op: rewrite, from: source}
%s
"""
MIXED = """
name: small
models:
  self: {{backend: openai, model: writer, base_url: "{url}", retries: 0, timeout: 20}}
source: {{path: rows.jsonl, split: {{train: 1.0, validation: 0, test: 0}}}}
sources: {{general: {{path: general.jsonl}}}}
graph:
  rewritten: {{op: rewrite, from: source, on_error: drop, prompt: "{{{{ question }}}}"}}
  mixed: {{op: mix, from: [rewritten, general], share: 0.5}}
  short: {{op: length_filter, from: mixed, max: 5000}}
"""


@pytest.mark.parametrize(
    ("later", "warned"),
    [
        ("", True),
        ("  fused: {op: fuse, from: rewritten}", False),
        ("  few: {op: length_filter, from: rewritten, max: 9}\n  right: {op: check_answer, from: few}", False),
        ("  right: {op: check_answer, from: source}", True),
        ("  graded: {op: judge, from: rewritten}", True),
        ("  graded: {op: judge, from: rewritten, min_score: 3}", False),
    ],
)
def test_a_rewrite_that_no_step_checks_is_noted(tmp_path, monkeypatch, later, warned):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "spec.yaml").write_text(REWRITTEN % later)
    assert any("faithfulness_filter" in note for note in step_notes(load_spec("spec.yaml"), "rewritten")) == warned
    said = [line for line in call("validate", "spec.yaml").out.splitlines() if "faithfulness_filter" in line]
    assert len(said) == warned and all(line.startswith("note: rewritten (rewrite): ") for line in said)


def test_a_model_that_nothing_asks_is_named(tmp_path, monkeypatch):
    """Else a step that forgot it is answered by the small shipped one."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "spec.yaml").write_text("""
models:
  helper: {backend: openai, model: h, base_url: "http://localhost:1/v1"}
  grader: {backend: openai, model: g, base_url: "http://localhost:1/v1"}
source: {lab: clinic, split: {train: 1.0}}
graph:
  rewritten: {op: rewrite, from: source}
  graded: {op: judge, from: rewritten, judges: [grader]}
""")
    said = "models.helper: no step uses it; set `model: helper` on a step, which by default uses lab"
    assert said in call("validate", "spec.yaml", "--json").json["notes"]
    asked = call("validate", "spec.yaml", "--json", "--set", "graph.rewritten.model=helper").json["notes"]
    assert not [note for note in asked if "nothing asks" in note]


@pytest.fixture
def mixed(tmp_path, monkeypatch):
    """20 rows, rewritten, and half as many of another source: too few for a share of one half."""
    monkeypatch.chdir(tmp_path)
    with serve(answer="play") as server:
        project(tmp_path, server.url, spec=MIXED)
        general(10)
        yield tmp_path


def general(count):
    rows = [{"question": f"What is {n}?", "answer": f"It is {n}"} for n in range(count)]
    Path("general.jsonl").write_text("\n".join(map(json.dumps, rows)))


STOPS = "mix: general has 10 rows and 20 are needed for the share"


def planned():
    return {step["name"]: step for step in call("plan", "spec.yaml", "--json").json["steps"]}


def doctored():
    found = call("doctor", "spec.yaml", "--json").json["findings"]
    return [each for each in found if each["what"] == "step mixed"]


@pytest.mark.slow
def test_a_share_that_cannot_be_reached_is_foretold(mixed):
    step = planned()["mixed"]
    assert STOPS in step["stops"] and step["stops_if"] == "all 20 rows of rewritten come through"
    assert "mixed: the run may stop here, if all 20" in call("plan", "spec.yaml").out
    (found,) = doctored()
    assert found["level"] == "warn" and STOPS in found["message"]
    done = call("run", "spec.yaml", "--stage", "refine")
    assert done.code == 2 and STOPS in done.err


@pytest.mark.slow
def test_it_is_sure_where_rows_are_known(mixed):
    assert call("run", "spec.yaml", "--stage", "refine").code == 2  # rewritten is stored now
    step = planned()["mixed"]
    assert STOPS in step["stops"] and step["stops_if"] == ""
    assert "mixed: the run will stop here: mix: general" in call("plan", "spec.yaml").out
    (found,) = doctored()
    assert found["level"] == "fail"


def test_of_sources_alone_it_is_sure_at_once(mixed):
    text = (mixed / "spec.yaml").read_text()
    (mixed / "spec.yaml").write_text(text.replace("[rewritten, general]", "[source, general]"))
    assert planned()["mixed"]["stops_if"] == "" and STOPS in planned()["mixed"]["stops"]
    assert not (mixed / "runs").exists()


@pytest.mark.slow
def test_nothing_is_foretold_where_there_are_enough(mixed):
    general(20)
    assert planned()["mixed"]["stops"] == "" and doctored() == []
    assert call("run", "spec.yaml", "--stage", "refine").code == 0
    assert planned()["mixed"]["stops"] == "" and planned()["mixed"]["status"] == "stands"


def test_a_file_of_questions_is_checked_before_anything_runs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "quiz.csv").write_text("question,answer\n2 + 2?,4\n3 + 3?,\n")
    spec = "source: {lab: clinic}\nevaluate: {own: {quiz: {path: quiz.csv}}, domain: [quiz]}\n"
    (tmp_path / "spec.yaml").write_text(spec)
    done = call("validate", "spec.yaml")
    assert done.code == 2 and "spec.yaml:2:" in done.err and "empty_answer at quiz.csv:3" in done.err
    done = call("validate", "spec.yaml", "--set", "evaluate.domain=[quiz.csv]")
    assert done.code == 2 and "write own: {quiz: {path: quiz.csv}} under evaluate" in done.err
    ranked = "evaluate.own.quiz={path: quiz.csv, limit: 1, choices: ['{{ nope }}', '5']}"
    done = call("validate", "spec.yaml", "--set", ranked)
    assert done.code == 2 and "choices: " in done.err and "nope" in done.err
    notes = call("validate", "spec.yaml", "--json", "--set", "evaluate.domain=[lab_clinic]").json["notes"]
    assert "evaluate.own.quiz: it is not evaluated; list it under domain or general" in notes
