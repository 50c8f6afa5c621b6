"""What may go to the folder `model`, on the shipped model, which can add and is ruined by a high rate."""

import json
from collections import Counter
from pathlib import Path

import pytest

import refinery
from evals.compare.delivery import find_excess_drift, find_fault
from evals.compare.outcomes import ModelVerdict, SkillResult, TaskResult
from refinery.pipeline.training.selection import Selection
from tests.cli_tools import call

SPEC = """
model: lab
source: {path: rows.jsonl, split: {train: 0.2, validation: 0.4, test: 0.4}}
train:
  defaults: {max_steps: 4, batch_size: 4, max_length: 64, drift_prompts: null}
  methods: {ruined: {method: sft, learning_rate: 0.02}, gentle: {method: sft, learning_rate: 1e-7}}
  select: {among: [ruined]}
evaluate: {general: [lab_facts], limit: 24, max_tokens: 32}
"""
MODEL = Path("runs/spec/model")


@pytest.fixture
def sums(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    pairs = [(a, b) for a in (11, 23, 32, 44, 50) for b in (10, 12, 15, 21, 24, 33, 35, 41)]
    with Path("rows.jsonl").open("w") as file:
        for a, b in pairs:
            answer = f"{a % 10} + {b % 10} = {(a + b) % 10}, {a // 10} + {b // 10} = {(a + b) // 10}, so {a + b}."
            print(json.dumps({"question": f"What is {a} + {b}?", "answer": answer}), file=file)
    Path("spec.yaml").write_text(SPEC)


def run(command, *keys):
    return call(command, "spec.yaml", *(part for key in keys for part in ("--set", key)))


@pytest.mark.slow
def test_weights_worse_than_the_base_are_withheld(sums):
    done = run("train", "train.select.among=[ruined, gentle]")
    assert done.code == 0 and "ruined seed 0 is passed over" in done.err + done.out, done.err
    earlier = (MODEL / "model.safetensors").read_bytes()
    assert earlier == Path("runs/spec/models/gentle-seed0/model.safetensors").read_bytes()

    done = run("run")
    assert done.code == 1 and "ruined validates worse than the base" in done.err, done.err
    assert not MODEL.exists() and "runs/spec/models" in done.err
    assert Path("runs/spec/model.withdrawn-1/model.safetensors").read_bytes() == earlier
    assert "No model is delivered" in Path("runs/spec/report.md").read_text()
    assert refinery.open_store("spec").runs()[0]["status"] == "complete"

    assert run("train", "train.select.by=loss").code == 1
    assert run("train", "train.select.against_base=false").code == 0 and MODEL.exists()

    done = run("train", "train.select.keep=general", "train.select.floor=0.5", "train.select.among=[gentle]")
    assert done.code == 1 and "below `select.floor`" in done.err and not MODEL.exists()


@pytest.mark.slow
def test_the_final_test_withholds_weights_that_validation_could_not_judge(sums):
    done = run("run", "source.split={train: 0.6, validation: 0, test: 0.4}")
    assert done.code == 1 and "ruined is worse than the base on the task" in done.err, done.err
    assert not MODEL.exists()


@pytest.mark.slow
def test_a_grid_below_the_floor_gives_no_model(sums):
    assert run("train", "train.select.among=[gentle]").code == 0 and MODEL.exists()
    done = run("train", "train.tune.max_steps=[4]", "train.select.keep=general", "train.select.floor=0.5")
    assert done.code == 2 and "every point is below `select.floor`" in done.err, done.err
    assert not MODEL.exists()


@pytest.mark.parametrize(
    ("other", "is_withheld"),
    [(("learnt", "kept"), True), (("learnt", "undecided"), False), (("no gain shown", "kept"), False)],
)
def test_a_winner_that_lost_skill_is_withheld_if_another_succeeded(other, is_withheld):
    def judge(task, general):
        return ModelVerdict("", "base", 0.05, TaskResult(task, ("heldout",), 0, 1, 20), (), SkillResult("", general, 1))

    reason = find_fault("plain", {"plain": judge("learnt", "lost"), "recipe": judge(*other)}, is_final=True)
    assert ("among: [recipe]" in reason) is is_withheld and bool(reason) is is_withheld


@pytest.mark.slow
def test_weights_that_end_above_their_limit_of_drift_are_withheld(sums):
    """Four steps end before the first reading that could halve the rate."""
    keys = ("train.select.among=[gentle]", "train.defaults.drift_prompts=lab_prompts")
    keys += ("train.methods.gentle.learning_rate=1e-4",)
    done = run("train", *keys, "train.defaults.max_drift=1e-9")
    assert done.code == 1 and "above its `max_drift` of 1e-09" in done.err and not MODEL.exists(), done.err
    done = run("train", *keys, "train.defaults.max_drift=5")
    assert done.code == 0 and MODEL.exists(), done.err


@pytest.mark.parametrize(
    ("manifest", "general", "is_withheld"),
    [
        ({"drift": 0.2, "first_drift": 0}, "undecided", True),
        ({"drift": 0.2, "first_drift": 0}, "kept", False),
        ({"drift": 0.1, "first_drift": 0}, "lost", False),
        ({"drift": 0.2, "first_drift": 1.3}, "lost", False),  # a repair
        ({"drift": 0.4, "first_drift": 0.3}, "lost", True),
        ({"drift": float("nan")}, "undecided", True),
    ],
)
def test_drift_above_the_limit_needs_a_proof_that_skills_were_kept(manifest, general, is_withheld):
    verdict = ModelVerdict("", "base", 0.05, None, (), SkillResult("", general, 0.8, 0.8))
    assert bool(find_excess_drift({"manifest": manifest, "params": {"max_drift": 0.15}}, verdict)) is is_withheld


def read_choice(method, *keys):
    done = run("train", "train.select.among=[gentle, ruined]", *keys)
    assert done.code == 0, done.err
    return refinery.open_store("spec").query("FROM choices WHERE method = ?", [method])[0]


@pytest.mark.slow
def test_validation_answers_that_were_cut_off_are_asked_again(sums):
    """The model works each sum out, and reaches its result only after some twenty tokens."""
    short, long = (read_choice("gentle", "train.select.check=number", f"evaluate.max_tokens={n}") for n in (12, 36))
    assert short["validation"] == long["validation"] > 0.5


@pytest.mark.slow
def test_general_answers_that_were_cut_off_are_asked_again(sums, monkeypatch):
    """A lower limit for the candidates stands in for answers that are longer than the base's."""
    scores = Selection._scores

    def cut_short(self, checkpoint, path, name, benchmarks, limits=None):
        if name != "the base" and not limits:
            limits = {"lab_sums": 12}
        return scores(self, checkpoint, path, name, benchmarks, limits)

    monkeypatch.setattr(Selection, "_scores", cut_short)
    gentle = read_choice("gentle", "evaluate.general=[lab_sums]")
    first, again = refinery.open_store("spec").scores(gentle["checkpoint"], "lab_sums@choosing")
    assert (first.value, again.value, gentle["general"]) == (0, 1, 0)


@pytest.mark.slow
def test_a_model_that_is_stuck_on_a_digit_has_lost_its_skill(sums):
    assert read_choice("ruined", "evaluate.general=[lab_sums]")["general"] == -1
    marks = Counter(mark.metric for mark in refinery.open_store("spec").samples(benchmark="answers/lab_sums@choosing"))
    assert marks["wordy"] < marks["cut"] / 4
