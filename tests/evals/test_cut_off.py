"""A base that the token limit cuts off does not seem beaten in silence."""

import json
from pathlib import Path

import pytest

import refinery
from evals.compare.delivery import find_fault
from evals.compare.outcomes import DoubtfulGain
from tests.cli_tools import call, working_in
from tests.models.server import saying

pytestmark = pytest.mark.slow

SPEC = """
model: lab
models:
  before: {{backend: openai, model: base, base_url: "{}", concurrency: 4}}
  after: {{backend: openai, model: tuned, base_url: "{}", concurrency: 4}}
checkpoints: {{tuned: [models.after]}}
evaluate: {{backend: before, domain: [sums], own: {{sums: {{path: sums.jsonl, check: {}}}}}, max_tokens: 50}}
"""
PLACES = {f"What is {place} + 100?": place for place in range(100)}


@pytest.mark.parametrize(
    ("check", "tuned_passes", "unfinished", "is_doubted"),
    [
        pytest.param("number", 80, 31, True, id="over half the gain"),
        pytest.param("number", 80, 29, False, id="under half the gain"),
        pytest.param("number", 28, 3, True, id="the gain's significance"),
        pytest.param("number", 21, 31, False, id="no gain shown"),
        pytest.param("exact", 80, 80, False, id="no working"),
    ],
)
def test_a_gain_over_unfinished_answers_is_doubted(tmp_path, check, tuned_passes, unfinished, is_doubted):
    """The base passes the first 20 rows, though it runs into the limit there too."""

    def answer_first(count):
        return lambda question: str(PLACES[question] + 100) if PLACES[question] < count else "First we take"

    with (
        working_in(tmp_path),
        saying(answer_first(20), cut=lambda question: PLACES[question] < 20 + unfinished) as base_url,
        saying(answer_first(tuned_passes)) as tuned_url,
    ):
        rows = ({"question": question, "answer": str(place + 100)} for question, place in PLACES.items())
        Path("sums.jsonl").write_text("\n".join(map(json.dumps, rows)))
        Path("spec.yaml").write_text(SPEC.format(base_url, tuned_url, check))
        run = call("run", "spec.yaml")
        assert run.code == 0, run.err
        verdict = refinery.verdict(refinery.open_store("spec"))
    assert (verdict.task.before, verdict.task.after) == pytest.approx((0.2, tuned_passes / 100))
    sentence = f"{unfinished} of the 100 answers of the base were cut off at 50 tokens and failed; --set evaluate"
    for text in (" ".join(run.out.split()), (tmp_path / "runs/spec/report.md").read_text().replace("\\", "")):
        assert (f"{sentence}.lengths.sums=150 gives more room." in text) == is_doubted
    assert verdict.doubtful_gains == (DoubtfulGain("sums", unfinished, 100, 50),) * is_doubted


def test_a_model_that_is_worse_by_unfinished_answers_is_offered_room(tmp_path):
    with (
        working_in(tmp_path),
        saying(lambda question: str(PLACES[question] + 100)) as base_url,
        saying(lambda question: "First we take", cut=lambda question: True) as tuned_url,
    ):
        rows = ({"question": question, "answer": str(place + 100)} for question, place in PLACES.items())
        Path("sums.jsonl").write_text("\n".join(map(json.dumps, rows)))
        Path("spec.yaml").write_text(SPEC.format(base_url, tuned_url, "number"))
        assert call("run", "spec.yaml").code == 0
        verdict = refinery.verdict(refinery.open_store("spec"))
    assert verdict.doubtful_loss == DoubtfulGain("sums", 100, 100, 50)
    assert "evaluate.lengths.sums" in find_fault("tuned", {"tuned": verdict}, is_final=True)
    assert "The loss on sums may come from the token limit" in (tmp_path / "runs/spec/report.md").read_text()
