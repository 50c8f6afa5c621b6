"""Old signatures for models in training."""

import copy
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from refinery.errors import UserError
from refinery.models.loading import with_adapter
from refinery.models.local import packing
from refinery.models.local.devices import Machine
from refinery.models.local.head import Head
from trainers import processes
from trainers.data import Chat, Ending
from trainers.distill import teacher_check
from trainers.job import Course, Run, TrainJob
from trainers.losses.chunked import by_chunks
from trainers.losses.targets import token_kl
from trainers.memory.fitting import Fitting, Workload, choose_settings, fits, propose
from trainers.teachers import Teacher
from trainers.watch import trackers
from trainers.watch.base_model import original


class Before:
    """A frozen copy of the weights; under LoRA the same weights with the adapter off."""

    def __init__(self, run: Run):
        self._teacher = original(run)
        self.copy = self._teacher.frozen

    def of(self, model: Any) -> AbstractContextManager[Any]:
        return self._teacher.active(model)

    active = of  # the name that a Probe calls


def forward_kl(hidden: Tensor, head: Head, before: Tensor, head_before: Head) -> Tensor:
    """(N,) KL(before || now) of the next token, over the full vocabulary; gradients go to `hidden` and `head`."""
    frozen = head_before.frozen(before.dtype)

    def per_chunk(logits: Tensor, rows: slice) -> tuple[Tensor, ...]:
        with torch.no_grad():
            reference = frozen.cap(frozen.project(before[rows]))
        return (token_kl(logits, reference)[0],)

    return by_chunks(hidden, head, per_chunk)[0]


@contextmanager
def teaching(model: Any, adapter_off: bool = False) -> Iterator[None]:
    with Teacher("adapter" if adapter_off else "live").active(model):
        yield


def frozen_copy(run: Run) -> Any:
    """Return a frozen copy of the initial weights; in bfloat16 if training uses it, since they never change."""
    teacher = copy.deepcopy(run.model).requires_grad_(False).eval()
    return teacher.to(torch.bfloat16) if run.arguments["bf16"] else teacher


def ending(tokenizer: Any) -> Ending:
    if not getattr(tokenizer, "chat_template", None):  # Chat would supply a default template
        raise UserError(
            "the model's tokenizer has no chat template; use an instruct model, or save one with a template"
        )
    return Chat(tokenizer).ending


def gathered(trainer: Any) -> dict[str, Any] | None:
    return trainer.accelerator.get_state_dict(trainer.model) if processes.split(trainer.accelerator) else None


def put_on(model: Any, adapter: str) -> Any:
    return with_adapter(model, adapter, merged=False).eval()


def forget_columns(cache: Any, spare: int) -> None:
    """Drop the first `spare` positions of every layer's KV cache, which are padding in all rows."""
    for layer in cache.layers:
        layer.keys, layer.values = layer.keys[..., spare:, :], layer.values[..., spare:, :]


def applies(job: TrainJob) -> bool:
    return teacher_check.applies(job.method, job.params)


def lay(
    prompts: Sequence[packing.Tokens],
    continuations: Sequence[packing.Tokens],
    skips: Sequence[int],
    together: bool,
    hidden: int,
) -> packing.Layout:
    return packing.lay(prompts, continuations, skips, hidden if together else 0)


def tracking(job: TrainJob, folder: Path) -> dict[str, Any]:
    return trackers.tracking(job.params.report_to, f"{job.name}-seed{job.seed}-{folder.name[:8]}")


def tracked(job: TrainJob, folder: Path) -> AbstractContextManager[None]:
    return trackers.tracked(job.params.report_to, folder)


def fitting(job: TrainJob, course: Course, model: Any, there: int) -> Fitting | None:
    """Return the least invasive changes that make the run fit a GPU with `there` bytes, or None if none does."""
    workload, machine = Workload(job, course, model), Machine("cuda", there)
    chosen = choose_settings(workload, machine)
    if chosen and fits(chosen.memory, there):
        return chosen
    proposed = propose([workload], machine)
    chosen = proposed and choose_settings(workload.changed(proposed.changes), machine)
    return Fitting(proposed.changes | chosen.changes, chosen.memory) if proposed and chosen else None


def gpu_memory() -> int | None:
    """Return the bytes of the smallest GPU that this process may use, or None if there is no GPU."""
    count = torch.cuda.device_count() if torch.cuda.is_available() else 0
    return min((torch.cuda.get_device_properties(number).total_memory for number in range(count)), default=None)
