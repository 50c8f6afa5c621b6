"""An intermediate checkpoint has the weights that the whole training has at that step, and the rest goes on from it."""

import json
import shutil

import pytest

from refinery.store.store import Store
from tests.trainers.conftest import gap
from trainers.job import directory, longer
from trainers.train import train


@pytest.mark.parametrize(
    ("method", "params"), [("sft", {}), ("raft", {}), ("sdft", {"skip_tokens": 0, "max_completion_length": 6})]
)
def test_a_training_in_two_parts_is_the_whole_one(job, tmp_path, method, params):
    stores = [Store(tmp_path / name / "s.duckdb") for name in ("whole", "parts")]
    whole = job(method, max_steps=4, save_every=2, **params, _out=tmp_path / "whole", _store=stores[0])

    def keep(step, *_):
        if step == 3:
            shutil.copytree(directory(whole) / "state" / "checkpoint-2", tmp_path / "middle")

    train(whole, keep)
    half, steps = job(method, max_steps=4, stop_after=0.5, **params, _next_stop=1.0, _store=stores[1]), []
    first, second = (train(each, lambda step, *_: steps.append(step)) for each in (half, longer(half)))
    assert steps == [1, 2, 3, 4]
    assert gap(first, tmp_path / "middle") == 0 < gap(first, second)
    assert second.name == directory(whole).name and gap(second, directory(whole)) == 0
    losses = [[row for row in store.training_metrics(second.name) if row["name"] == "loss"] for store in stores]
    assert losses[0] == losses[1] and len(losses[0]) == 4
    early, late = (json.loads((each / "manifest.json").read_text()) for each in (first, second))
    assert all(early[key] < late[key] for key in ("steps", "seconds", "answer_tokens"))
    assert late["final"]["loss"] == pytest.approx(sum(row["value"] for row in losses[0]) / 4)


def test_two_shares_that_are_one_step_give_equal_weights(job):
    first = job("sft", max_steps=4, stop_after=0.5, _next_stop=0.55)
    assert gap(train(first), train(longer(first))) == 0
