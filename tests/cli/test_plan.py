"""`refinery plan` against what a run then asks, and its tokens and money by hand."""

import pytest

from tests.cli_tools import call, project
from tests.models.server import serve


@pytest.fixture(scope="module")
def server():
    with serve(answer="play") as running:
        yield running


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return tmp_path


def plan():
    done = call("plan", "spec.yaml", "--json")
    assert done.code == 0, done.err
    return done.json


def requests(server):
    return server.stats("/counts")["requests"]


def test_bounds_hold_what_is_then_asked(folder, server):
    project(folder, server.url)
    before = plan()
    steps = {step["name"]: step for step in before["steps"]}
    assert (steps["rewritten"]["at_least"], steps["rewritten"]["requests"]) == (40, 40)  # 2 samples, known
    assert steps["fused"]["at_least"] < steps["fused"]["requests"] <= 20 * 2 * 2
    assert before["total"]["tokens"] is None and steps["rewritten"]["estimate"]["measured"] == 0
    assert not (folder / "runs").exists()
    start = requests(server)
    call("run", "spec.yaml", "--stage", "refine")
    asked = requests(server) - start
    assert before["total"]["at_least"] <= asked <= before["total"]["requests"]
    after = plan()
    assert (after["total"]["requests"], after["total"]["tokens"]) == (0, 0)
    assert all(step["status"] == "stands" for step in after["steps"])


@pytest.mark.slow
def test_rows_that_no_step_gets_are_explained(folder):
    (folder / "rows.jsonl").write_text("".join(f'{{"question": "{n}?", "answer": "{n}"}}\n' for n in range(40)))
    spec = "source: {path: rows.jsonl%s}\ngraph: {short: {op: length_filter, from: source, max: 9}}\n"
    (folder / "spec.yaml").write_text(spec % "" + "model: lab\ntrain: {methods: {sft: {method: sft}}}\n")
    assert plan()["steps"][1]["rows"] < 40
    assert "of the rows are held out for a test; `split: {train: 1.0}` trains on all" in call("plan", "spec.yaml").out
    (folder / "spec.yaml").write_text(spec % "")
    assert plan()["steps"][1]["rows"] == 40 and "of the rows" not in call("plan", "spec.yaml").out


@pytest.mark.slow
def test_what_two_branches_ask_alike_is_counted_once(folder, server):
    """A shorter limit may cut what the first answer holds: then it is asked again."""
    spec = """
models: {{self: {{backend: openai, model: branches, base_url: "{url}"}}}}
source: {{path: rows.jsonl, split: {{train: 1.0, validation: 0, test: 0}}}}
graph:
  one: {{op: rewrite, from: source, prompt: "{{{{ question }}}}"}}
  two: {{op: rewrite, from: source, prompt: "{{{{ question }}}}", on_error: drop}}
"""
    path = project(folder, server.url, spec=spec)
    short = '  short: {op: rewrite, from: source, prompt: "{{ question }}", max_tokens: 1}\n'
    path.write_text(path.read_text() + short)
    assert [(step["at_least"], step["requests"]) for step in plan()["steps"]] == [(0, 0), (20, 20), (0, 0), (0, 20)]
    path.write_text(path.read_text().removesuffix(short))
    start, total = requests(server), plan()["total"]
    assert call("run", "spec.yaml", "--stage", "refine").code == 0
    assert requests(server) - start == total["requests"] == total["at_least"] == 20


@pytest.mark.slow
def test_tokens_and_cost_are_means_of_what_was_measured(folder, server):
    """The server counts 10 tokens a prompt and one a word: 3 words for each answer of the writer."""
    spec = """
models: {{self: {{backend: openai, model: writer, base_url: "{url}", price: {{input: 2.0, output: 10.0}}}}}}
source: {{path: rows.jsonl, split: {{train: 1.0, validation: 0, test: 0}}}}
graph:
  rewritten: {{op: rewrite, from: source, samples: 2, prompt: "{{{{ question }}}}"}}
"""
    project(folder, server.url, spec=spec)
    first = call("plan", "spec.yaml")
    assert "unknown" in first.out and "refinery preview" in first.out
    assert call("preview", "spec.yaml", "-n", "5").code == 0
    step = plan()["steps"][1]
    assert (step["requests"], step["at_least"], step["answered"]) == (30, 30, 10)
    found = step["estimate"]
    assert (found["measured"], found["prompt_tokens"], found["completion_tokens"]) == (10, 300, 90)
    assert found["cost"] == found["low_cost"] == pytest.approx((300 * 2 + 90 * 10) / 1e6)
    assert plan()["total"]["cost"] == found["cost"]
    assert "0.0015" in call("plan", "spec.yaml").out


@pytest.mark.slow
def test_a_total_that_is_partly_unknown_is_unknown(folder, server):
    project(folder, server.url)
    call("preview", "spec.yaml", "-n", "3", "--set", "graph.fused.judges=[answer_agreement]")
    found = plan()
    assert found["total"]["tokens"] is not None  # the writer's own answers stand in for a judge not asked yet
    assert found["total"]["cost"] is None  # no price
    assert "cost" not in call("plan", "spec.yaml").out
