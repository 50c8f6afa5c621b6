"""Which settings make a training fit a GPU, by the estimate of its memory."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from pydantic import ValidationError

from refinery.params import varied
from trainers.distill.params import DistillParams
from trainers.job import Course, TrainJob
from trainers.memory_estimate import footprint
from trainers.params import TrainParams

ROOM = 0.15
"""Share of what is estimated that is kept free: by so much a measured peak may be higher."""


@dataclass(frozen=True)
class Fitting:
    changes: dict[str, Any]
    """As a spec has them."""
    memory: int
    """Estimated bytes with them."""


def fits(needed: int, there: int) -> bool:
    return needed * (1 + ROOM) <= there


def fitting(job: TrainJob, course: Course, model: Any, there: int) -> Fitting | None:
    """The first changes with which the training fits `there` bytes, from those that change least; None where none of
    them does. `model` as in footprint."""
    for changes in _changes(job.params):
        try:
            params = varied(job.params, changes)
        except ValidationError:  # the method cannot be trained so
            continue
        needed = footprint(replace(job, params=params), course, model, on_gpu=True).total
        if fits(needed, there):
            return Fitting(changes, needed)
    return None


def _changes(params: TrainParams) -> Iterator[dict[str, Any]]:
    """Fewer rows at a time first, which changes no result; then activations that are computed twice; then an averaged
    teacher on the CPU, other moments, adapters in place of all weights, and these on a model in a few bits."""
    rows = params.micro_batch_size or params.batch_size
    sizes = [size for size in range(rows, 0, -1) if rows % size == 0]
    for weights in _weights(params):
        for again in (False, True) if not params.gradient_checkpointing else (False,):
            for size in sizes:
                fewer = {"micro_batch_size": size} if size < rows else {}
                yield {**weights, **({"gradient_checkpointing": True} if again else {}), **fewer}


def _weights(params: TrainParams) -> Iterator[dict[str, Any]]:
    yield {}
    if params.lora is None:
        averaged = isinstance(params, DistillParams) and params.teacher == "ema" and not params.teacher_offload
        offloads = [{"teacher_offload": True}] if averaged else []
        yield from offloads
        if params.optimizer == "adamw":
            yield from ({"optimizer": "adamw_8bit", **also} for also in ({}, *offloads))
        yield {"lora": True}
    lora = {} if params.lora is None else params.lora.model_dump(exclude_unset=True)
    yield from ({"lora": {**lora, "bits": bits}} for bits in (8, 4) if bits < (params.bits or 16))
