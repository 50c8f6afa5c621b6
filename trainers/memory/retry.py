"""The settings with which a training run starts on this machine, and the next smaller ones if memory runs out.

Outside training, generation, evaluation and encoders halve their batch, and an encoder that does not fit the GPU at all
runs on the CPU. The teacher check and the distance from the base, which keeps the base in CPU memory, are skipped with
a note.
"""

import contextlib
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import cast

from refinery.errors import UserError
from refinery.models.local.devices import Machine, find_machine, format_bytes, free_memory
from trainers import processes
from trainers.folder import OUT_OF_MEMORY, STATE, read_json, write_json
from trainers.memory.fitting import Fitting, Workload, advise, choose_settings, find_model_memory


class Restart(UserError):
    """Several processes cannot go on together, but new ones can resume their work."""


def find_training_machine() -> Machine:
    """The devices of this training run; of a single GPU, the memory that other programs leave."""
    machine = replace(find_machine(), count=processes.count())
    free = free_memory(machine.device) if machine.count == 1 else None
    return machine if free is None else replace(machine, memory=min(free, machine.memory))


def choose_attempt(workload: Workload, machine: Machine, folder: Path, sharded: bool | None) -> Fitting:
    """Choose settings once for all processes, below those that have run out of memory. `sharded`: what a launcher has
    decided."""

    def choose() -> Fitting:
        failed = read_json(folder / STATE / OUT_OF_MEMORY) or {}
        fit = partial(choose_settings, workload, machine, sharded=sharded)
        return cast(Fitting, fit(below=failed.get("estimate")) or fit())

    return processes.shared(choose)


def note_out_of_memory(
    workload: Workload, machine: Machine, chosen: Fitting, folder: Path, sharded: bool | None
) -> None:
    """Keep the estimate that was too much, for the next attempt. Raises UserError if no settings with the same results
    can help, and Restart if there are other processes, which wait for this one."""
    job, note = workload.job, folder / STATE / OUT_OF_MEMORY
    smaller = choose_settings(workload, machine, below=chosen.memory, sharded=sharded)
    if smaller is None or smaller.resident > machine.memory:
        note.unlink(missing_ok=True)
        taken = find_machine().memory - machine.memory
        others = (
            f"other programs hold {format_bytes(taken)} of the GPU: end them, or " if taken > machine.memory / 5 else ""
        )
        too_little = chosen.memory + machine.memory - find_model_memory(machine)
        advice = advise([workload], replace(machine, memory=min(machine.memory, too_little)))
        raise UserError(f"{job.name} seed {job.seed}: out of memory on {machine}; {others}{advice}")
    with contextlib.suppress(FileNotFoundError):  # another process may be writing it too
        note.parent.mkdir(exist_ok=True)
        write_json(note, {"estimate": chosen.memory})
    if machine.count > 1:
        raise Restart(f"{job.name} seed {job.seed}: out of memory; the next start goes on with {smaller}")
