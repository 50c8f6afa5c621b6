"""A state to resume from is saved after 15 minutes, however few steps they held."""

from types import SimpleNamespace
from typing import Any

import pytest

from tests.trainers.conftest import JobMaker
from tests.trainers.test_train import Killed, killer, manifest
from trainers.train import train
from trainers.watch import loop


@pytest.mark.parametrize(
    ("every", "saving_seconds", "expected"),
    [(1, 0, [8, 16, 24]), (3, 0, [9, 18]), (1, 84, [8, 22])],
    ids=["two minutes a step", "where training can resume", "slow saves are rarer"],
)
def test_the_steps_that_are_saved(
    monkeypatch: pytest.MonkeyPatch, every: int, saving_seconds: int, expected: list[int]
) -> None:
    now, saved = 0, []
    monkeypatch.setattr(loop, "time", SimpleNamespace(monotonic=lambda: now))
    callback = loop.SaveByClock(every)
    for step in range(1, 25):
        now, state, control = now + 120, SimpleNamespace(global_step=step), SimpleNamespace(should_save=False)
        callback.on_step_end(None, state, control)
        if control.should_save:
            now += saving_seconds
            callback.on_save(None, state, control)
            saved.append(step)
    assert saved == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "params", "resumed_at"),
    [
        ("sft", {}, 3),
        ("grpo", {"num_iterations": 2, "num_generations": 2, "max_completion_length": 4, "check": "contains"}, 2),
    ],
)
def test_a_killed_run_resumes_from_it(
    job: JobMaker, monkeypatch: pytest.MonkeyPatch, method: str, params: Any, resumed_at: int
) -> None:
    monkeypatch.setattr(loop, "SAVE_SECONDS", 0.0)
    monkeypatch.setattr(loop, "SAVE_SHARE", float("inf"))
    one = job(method, max_steps=4, **params)
    with pytest.raises(Killed):
        train(one, killer(4))
    assert manifest(train(one))["resumed_at_step"] == resumed_at
