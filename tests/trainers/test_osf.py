"""Orthogonal subspace fine-tuning, against a singular value decomposition of the weights."""

import pytest
import torch
from pydantic import ValidationError

from tests.tiny import tiny_model
from tests.trainers.conftest import gap, weights
from tests.trainers.test_train import Killed, killer, manifest
from trainers.train import train

pytestmark = pytest.mark.slow


def test_the_update_is_saved_and_avoids_the_top_directions(job):
    before, after = weights(tiny_model()), weights(train(job("osf", learning_rate=1e-3)))
    assert before.keys() == after.keys()
    changed = [name for name in before if not torch.equal(before[name], after[name])]
    assert changed == [name for name in before if name.endswith("_proj.weight")]
    for name in changed:
        left, values, right = torch.linalg.svd(before[name], full_matrices=False)
        top, update = len(values) // 2, after[name] - before[name]
        along_top, along_rest = (left[:, part].T @ update @ right[part].T for part in (slice(top), slice(top, None)))
        assert along_top.norm() < 0.02 * along_rest.norm()


def test_an_interrupted_run_ends_with_the_same_weights(job, tmp_path):
    settings = {"max_steps": 4, "save_every": 2}
    with pytest.raises(Killed):
        train(job("osf", **settings), killer(3))
    resumed, whole = train(job("osf", **settings)), train(job("osf", **settings, _out=tmp_path / "whole"))
    assert manifest(resumed)["resumed_at_step"] == 2 and gap(resumed, whole) < 1e-6


def test_its_rate_is_tried_on_its_own_factors(job):
    trials = [
        manifest(train(job(name, learning_rate="auto", weight_decay=0)))["rate_probe"][0] for name in ("sft", "osf")
    ]
    assert trials[0]["rate"] == trials[1]["rate"] and trials[1]["drift"] < trials[0]["drift"]


def test_it_takes_no_adapter_and_no_decay(job):
    assert job("osf").params.weight_decay == 0
    with pytest.raises(ValidationError, match="lora has no effect on osf"):
        job("osf", lora=True)
