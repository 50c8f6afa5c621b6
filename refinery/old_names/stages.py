"""Old signatures for training and evaluation, which took the fields of a RunContext as separate arguments."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from evals.harness import fingerprints
from evals.harness.models import Subject
from refinery.cli import train_plan
from refinery.models.local.devices import Machine
from refinery.pipeline import evaluate, train
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress
from refinery.records import Example
from refinery.spec.spec import EvaluateSpec, Point, Spec
from refinery.store.store import Store
from trainers.job import TrainJob


def train_all(spec: Spec, store: Store, run_id: str, progress: Progress) -> list[str]:
    return train.train_all(spec, RunContext(store, run_id, progress, processes=1))


def evaluate_final(point: Point, store: Store, run_id: str, progress: Progress) -> list[str]:
    return evaluate.evaluate_final(point, RunContext(store, run_id, progress))


def record_elsewhere(
    spec: Spec, store: Store, run_id: str, base: str, say: Callable[[str], None]
) -> tuple[list[str], list[str]]:
    return evaluate.record_elsewhere(spec, RunContext(store, run_id, Progress(say)), base)


def limit_answers(tasks: Mapping[str, Any], subject: Subject, settings: EvaluateSpec) -> None:
    fingerprints.limit_answers("", tasks, subject, settings)


class Cells:
    """Wraps train.Cells instead of subclassing it, because `base` is now a property."""

    _context = RunContext

    def __init__(self, spec: Spec, store: Store):
        run = self._context(store, "", Progress(lambda line: None))
        self._cells = train.Cells(spec, run)
        self.spec, self.plan, self.store, self.steps = spec, spec.train, store, run.steps(spec)

    def final(self, name: str, seed: int, point: dict[str, Any]) -> train.Cell:
        return self._cells.cell(name, seed, point)

    def tuning(self, name: str) -> Iterator[train.Cell]:
        return self._cells.tuning(name)

    def base(self) -> str:
        return self._cells.base

    def rows(self, step: str, split: str) -> list[Example]:
        return self._cells.rows(step, split)


class PlannedCells(Cells):
    _context = train_plan.Looking


class Training:
    """Wraps train.Training instead of subclassing it, because `run` is now the RunContext."""

    def __init__(self, point: Point, store: Store, run_id: str, progress: Progress):
        self._training = own = train.Training(point, RunContext(store, run_id, progress), lambda: 1)
        self.point, self.plan, self.store, self.run_id, self.progress = point, own.plan, store, run_id, progress
        self.failed, self.done, self.rows = own.failed, own.done, own.rows

    def run(self) -> None:
        self._training.train()

    def give_up(self, why: str) -> None:
        self._training.give_up(why)


def _gpu(memory: int | None) -> Machine | None:
    return None if memory is None else Machine("cuda", memory)


def everything(spec: Spec, store: Store, there: int | None = None) -> tuple[list[Any], list[Any]]:
    return train_plan.plan_jobs(spec, store, _gpu(there))


def planned(cell: train.Cell, job: TrainJob, store: Store, there: int | None = None) -> train_plan.Planned:
    return train_plan.plan_job(cell, job, store, _gpu(there))


def measured(job: TrainJob, there: int | None = None) -> dict[str, Any]:
    return train_plan.measure_job(job, _gpu(there))
