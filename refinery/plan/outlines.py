"""The one list of a spec's training runs, before any row is read. `doctor` checks it, `train --plan` shows it, and
`run` builds its jobs from it (refinery/pipeline/training/jobs.py)."""

import itertools
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from refinery.params import varied
from refinery.spec.sections import MethodSpec
from refinery.spec.spec import Spec

Role = Literal["final", "tuning", "stage", "part", "rewriter"]
"""stage: another training run continues from these weights. part: other weights are derived from them, as wise_ft is
from sft. rewriter: they write data for another model."""


@dataclass(frozen=True)
class JobOutline:
    name: str
    method: MethodSpec
    params: Any
    """The method's, with the tuned ones."""
    data: str
    """The step or source of its rows."""
    seed: int
    role: Role
    earlier: Sequence[str] = ()
    """The data of the stages before it."""

    @property
    def is_rewriter(self) -> bool:
        return self.role == "rewriter"


@dataclass(frozen=True)
class CellOutline:
    """One method with one seed and one choice of tuned settings. Its last stage makes the weights that are compared."""

    method: str
    """Its name in the spec."""
    seed: int
    point: dict[str, Any]
    stages: list[JobOutline]

    @property
    def role(self) -> Role:
        return self.stages[-1].role

    @property
    def label(self) -> str:
        """ "sft_raw seed 1", or while tuning "sft_raw learning_rate=0.001"."""
        if self.role == "rewriter":
            return f"{self.method} (rewriter)"
        if self.role == "tuning":
            return " ".join([self.method, *(f"{key}={value}" for key, value in self.point.items())])
        return f"{self.method} seed {self.seed}"


def list_cells(spec: Spec, stages: Collection[str] = ("refine", "train")) -> list[CellOutline]:
    """Return what these stages of a run train. With `train.tune` that is the grid, which decides the final runs."""
    cells = [outline_rewriter(spec, name) for name in spec.rewriters if "refine" in stages]
    if spec.train and "train" in stages:
        for name in spec.train.methods:
            cells += outline_grid(spec, name) or [outline_cell(spec, name, seed, {}) for seed in spec.train.seeds]
    return cells


def list_jobs(spec: Spec, stages: Collection[str] = ("refine", "train")) -> list[JobOutline]:
    return [job for cell in list_cells(spec, stages) for job in cell.stages]


def outline_rewriter(spec: Spec, name: str) -> CellOutline:
    method = spec.rewriters[name]
    job = JobOutline(name, method, method.params, method.data, spec.seed, "rewriter")
    return CellOutline(name, spec.seed, {}, [job])


def outline_grid(spec: Spec, name: str) -> list[CellOutline]:
    """A cell for each combination of `train.tune`, all with the first seed; none without `train.tune`."""
    assert spec.train is not None
    tune, seed = spec.train.tune, spec.train.seeds[0]
    points = [dict(zip(tune, values, strict=True)) for values in itertools.product(*tune.values())]
    return [outline_cell(spec, name, seed, point, "tuning") for point in points if point]


def outline_cell(spec: Spec, name: str, seed: int, point: dict[str, Any], role: Role = "final") -> CellOutline:
    """A single job, or one for each of `train.stages`, which starts from the weights of the one before."""
    assert spec.train is not None
    own = spec.train.methods[name]
    if not spec.train.stages:
        return CellOutline(name, seed, point, [JobOutline(name, own, varied(own.params, point), own.data, seed, role)])
    jobs: list[JobOutline] = []
    for stage in spec.train.stages:
        is_last = len(jobs) == len(spec.train.stages) - 1
        method = spec.train.methods[stage.method] if stage.method else own
        params = varied(method.params, point)
        if jobs:  # only the first stage starts from `init`
            params = params.model_copy(update={"init": None})
        label = name if is_last else f"{name}@{stage.name or stage.data}"
        earlier = [job.data for job in jobs]
        jobs.append(JobOutline(label, method, params, stage.data, seed, role if is_last else "stage", earlier))
    return CellOutline(name, seed, point, jobs)
