"""What may go to the folder `model`, on the shipped model, which can add and is ruined by a high rate."""

import json
from pathlib import Path

import pytest

import refinery
from evals.compare.outcomes import ModelVerdict, SkillResult, TaskResult
from reports.verdict import _explain_veto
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

    reason = _explain_veto("plain", {"plain": judge("learnt", "lost"), "recipe": judge(*other)})
    assert ("among: [recipe]" in reason) is is_withheld and bool(reason) is is_withheld
