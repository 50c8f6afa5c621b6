"""Trains a job by reinforcement, alone or as one of several processes (together.py); rollouts depend on the prompt
alone."""

from typing import Any

from tests.trainers.test_distill import rollout
from tests.trainers.two_processes import steady
from trainers.job import TrainJob
from trainers.rl.trainer import Grpo
from trainers.train import train


def stored(self: Any, prompt_ids: list[list[int]], *rest: Any) -> tuple[list[list[int]], None, None]:
    """Those of one group differ."""
    return [rollout(sum(ids) * 7 + place % self.num_generations) for place, ids in enumerate(prompt_ids)], None, None


def work(job: TrainJob) -> None:
    steady()
    Grpo._generate_single_turn = stored  # type: ignore[method-assign]
    train(job)
