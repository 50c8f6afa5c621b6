"""Make a training run fit its devices, using the memory estimate.

Settings that change results only by rounding are chosen (`choose_settings`); they never enter a fingerprint. Those that
change results are proposed to the user (`propose`).

The manifest records the chosen ones under `device_memory`. They may also change which dropout masks are drawn. For
GRPO, smaller passes are `rollouts_per_pass`, and then `rollouts_at_once`, which changes the rollouts' random numbers.
"""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

import yaml
from pydantic import ValidationError

from refinery.models.local.devices import Machine, format_bytes
from refinery.models.vllm import declared_share
from refinery.params import varied
from trainers.job import Course, TrainJob
from trainers.memory.estimate import estimate_training

ROOM = 0.15
"""Headroom as a share of the estimate, for the CUDA context, kernels' workspaces and fragmentation."""
LIBRARIES = 5 * 2**28
"""Bytes of torch, transformers and the rest, which on a CPU share the model's memory."""
TEACHER_SHARE = 0.4
"""Share of the GPU for a teacher with `backend: vllm`, unless its `args` name one."""


@dataclass(frozen=True)
class Workload:
    """What a training run's memory depends on."""

    job: TrainJob
    course: Course
    model: Any
    """From trainers.memory.estimate.skeleton."""

    def changed(self, changes: dict[str, Any]) -> Workload:
        """Raises ValidationError if the method does not allow these settings."""
        return replace(self, job=replace(self.job, params=varied(self.job.params, changes))) if changes else self


@dataclass(frozen=True)
class Fitting:
    changes: dict[str, Any]
    """In the form that a spec uses."""
    memory: int
    """Estimated bytes on each device with these changes."""
    resident: int = 0
    """The part of `memory` that is certain: weights, gradients and optimiser state."""
    sharded: bool = False

    def __str__(self) -> str:
        sharding = ["the weights sharded over all GPUs (FSDP2)"] if self.sharded else []
        return ", ".join([*filter(None, [format_settings(self.changes)]), *sharding])


def fits(needed: int, there: int) -> bool:
    return needed * (1 + ROOM) <= there


def find_model_memory(machine: Machine) -> int:
    """Return the bytes of a device that the libraries leave to models."""
    return machine.memory - LIBRARIES * (machine.device == "cpu")


def add_headroom(needed: int, machine: Machine) -> int:
    """Return the bytes of the smallest such machine that `needed` fits."""
    return math.ceil(needed * (1 + ROOM)) + machine.memory - find_model_memory(machine)


def usable_memory(job: TrainJob, machine: Machine) -> int:
    """Return the bytes of a device that vLLM's engines leave to training."""
    share = colocated_vllm_share(job.params) if not _vllm_sleeps(job.params) else 0.0
    teacher = job.teacher_server
    if teacher and teacher.backend == "vllm" and teacher.device in ("auto", "cuda", "cuda:0"):
        share += declared_share(teacher) or TEACHER_SHARE
    return int(machine.memory * (1 - share)) if machine.device == "cuda" else find_model_memory(machine)


def colocated_vllm_share(params: Any) -> float:
    """Return the share of the GPU that vLLM takes to sample rollouts inside the training process; 0 if it does not."""
    if getattr(params, "rollout_engine", None) == "vllm":
        return params.vllm.gpu_memory
    return params.vllm.gpu_memory_utilization if getattr(getattr(params, "vllm", None), "mode", "") == "colocate" else 0


def _vllm_sleeps(params: Any) -> bool:
    return any(getattr(getattr(params, "vllm", None), name, False) for name in ("sleep", "enable_sleep_mode"))


def choose_settings(
    workload: Workload, machine: Machine, *, below: int | None = None, sharded: bool | None = None
) -> Fitting | None:
    """Return the fastest settings with the same results that fit, or else the smallest. `below`: an estimate that ran
    out of memory all the same; None is returned if no settings need less. `sharded`: what a launcher has decided."""
    smallest, usable = None, usable_memory(workload.job, machine)
    for option in _same_results(workload, machine, sharded):
        if below is not None and option.memory >= below:
            continue
        if fits(option.memory, usable):
            return option
        smallest = option if smallest is None or option.memory < smallest.memory else smallest
    return smallest


def _same_results(workload: Workload, machine: Machine, sharded: bool | None) -> Iterator[Fitting]:
    """Yield smaller micro-batches, then each with gradient checkpointing, with an EMA teacher on the CPU, and with
    sharded weights."""
    params, savers = workload.job.params, [dict[str, Any]()]
    if not params.gradient_checkpointing and workload.model.supports_gradient_checkpointing:
        savers.append({"gradient_checkpointing": True})
    if getattr(params, "teacher", None) == "ema" and not params.teacher_offload and machine.device == "cuda":
        savers.append({**savers[-1], "teacher_offload": True})
    can_shard = machine.count > 1 and machine.device == "cuda" and not params.bits
    for shards in [False, True][: 1 + can_shard] if sharded is None else [sharded]:
        for changes in ({**saver, **size} for saver in savers for size in params.smaller_passes(machine.count)):
            job = workload.changed(changes).job
            estimate = estimate_training(job, workload.course, workload.model, machine, sharded=shards)
            yield Fitting(changes, estimate.total, estimate.resident, shards)


def propose(workloads: Sequence[Workload], machine: Machine) -> Fitting | None:
    """Return the mildest change of results with which all these runs fit, and the largest estimate; None if there is
    none. It never names a setting that is already set."""
    options = (changes for workload in workloads for changes in _other_results(workload, machine))
    for changes in options:
        try:
            changed = [workload.changed(changes) for workload in workloads]
        except ValidationError:
            continue
        needed = []
        for workload in changed:
            chosen = choose_settings(workload, machine)
            if chosen is None or not fits(chosen.memory, usable_memory(workload.job, machine)):
                break
            needed.append(chosen.memory)
        else:
            return Fitting(changes, max(needed))
    return None


def _other_results(workload: Workload, machine: Machine) -> Iterator[dict[str, Any]]:
    """Yield 8-bit optimiser moments, LoRA, its base in 16 bits, and in fewer; bitsandbytes only for CUDA."""
    params, cuda = workload.job.params, machine.device == "cuda"
    fast_dtype = machine.resolve_dtype(machine.choose_fast_dtype(workload.model.config))
    if params.lora is None:
        yield from [{"optimizer": "adamw_8bit"}] if cuda and params.optimizer == "adamw" else []
        yield {"lora": True}
    elif machine.resolve_dtype(params.dtype) == "float32" != fast_dtype:
        yield {"dtype": fast_dtype}
    lora = {} if params.lora is None else params.lora.model_dump(exclude_unset=True)
    yield from ({"lora": {**lora, "bits": bits}} for bits in (8, 4) if cuda and bits < (params.bits or 16))


def advise(workloads: Sequence[Workload], machine: Machine) -> str:
    """Say what to change when no automatic choice is enough."""
    if (proposal := propose(workloads, machine)) is None:
        return "no setting makes it fit: take a smaller model, shorter rows, or more or larger GPUs"
    return f"set `{proposal}` in train.defaults or in the method, which needs {format_bytes(proposal.memory)}"


def format_settings(values: dict[str, Any]) -> str:
    """Format values as in a spec, on one line."""
    return yaml.safe_dump(values, default_flow_style=True, sort_keys=False, width=1000).strip()[1:-1]
