"""Find settings that make a training run fit a GPU, using the memory estimate."""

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
"""Headroom as a share of the estimate: a measured peak may be this much higher."""


@dataclass(frozen=True)
class Fitting:
    changes: dict[str, Any]
    """In the form that a spec uses."""
    memory: int
    """Estimated bytes with these changes."""


def fits(needed: int, there: int) -> bool:
    return needed * (1 + ROOM) <= there


def fitting(job: TrainJob, course: Course, model: Any, there: int) -> Fitting | None:
    """Return the least invasive changes that make the run fit in `there` bytes, or None if none does. `model`: as in
    footprint."""
    for changes in _changes(job.params):
        try:
            params = varied(job.params, changes)
        except ValidationError:  # the method does not allow these settings
            continue
        needed = footprint(replace(job, params=params), course, model, on_gpu=True).total
        if fits(needed, there):
            return Fitting(changes, needed)
    return None


def _changes(params: TrainParams) -> Iterator[dict[str, Any]]:
    """Yield changes in this order: smaller micro-batches (same results), gradient checkpointing, an EMA teacher on the
    CPU, 8-bit optimiser moments, LoRA, and LoRA on a quantised model."""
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
