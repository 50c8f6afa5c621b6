"""Trains a job, alone or as one of several processes (together.py); rollouts depend on the prompt alone."""

import sys
from typing import Any

import torch

from tests.trainers.test_distill import rollout
from trainers.distill.trainer import ConditionedDistillation
from trainers.job import TrainJob
from trainers.train import train

STEADY = 1e-5
"""How far apart weights may end after three steps of AdamW at 1e-3 with `steady`."""


def steady(replace: Any = setattr) -> None:
    """An AdamW that does not blow gradients of mere rounding up to whole steps: sums over processes differ in them."""
    real = torch.optim.AdamW.__init__

    def init(self: Any, *args: Any, **kwargs: Any) -> None:
        real(self, *args, **{**kwargs, "eps": 1e-6})

    replace(torch.optim.AdamW, "__init__", init)


def stored(self: Any, prompt_ids: list[list[int]], *rest: Any) -> list[list[int]]:
    return [rollout(sum(ids)) for ids in prompt_ids]


def work(job: TrainJob, dies_at: int = 0) -> None:
    steady()
    ConditionedDistillation._generate_single_turn = stored  # type: ignore[method-assign]
    train(job, lambda step, *_: step == dies_at and sys.exit(9), say=print)
