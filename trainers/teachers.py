"""The teacher: the weights before training, a moving average of the trained ones, or the student itself."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Literal

import torch

from refinery.anchors.divergence import in_mode
from refinery.models.loading import load
from refinery.models.local.head import Head, causal_model, check_head, head_of, whole_head
from trainers.distill.average import AVERAGE, CopiedAverage, WeightAverage
from trainers.distill.balance import last_layer
from trainers.distill.params import OtherModel
from trainers.job import Run, get_compute_dtype
from trainers.losses.likeliest import Likeliest
from trainers.weights import casting

__all__ = ["AVERAGE", "Teacher", "WeightAverage", "causal_model", "evaluating", "last_layer", "other_model"]

Kind = Literal["copy", "adapter", "ema", "live", "served"]


def other_model(named: OtherModel, student: Any, dtype: str) -> Any:
    """Load the named model in evaluation mode. Embeddings beyond the student's vocabulary are padding and are
    removed."""
    model, _ = load(named.model, dtype, revision=named.revision, fast_paths=getattr(student, "uses_fast_paths", True))
    if (words := student.config.get_text_config().vocab_size) < model.config.get_text_config().vocab_size:
        model.resize_token_embeddings(words)
    return model


class Teacher:
    """One of four ways to have a teacher in this process:

    copy       a frozen copy of the weights before training, for full fine-tuning; or another model
    adapter    the student with its LoRA adapter off: the same weights, at no cost
    ema        the student with the moving average of its weights
    live       the student itself
    """

    context: int | None = None
    """The teacher's context length, if no configuration gives it."""

    def __init__(self, kind: Kind, frozen: Any = None, alpha: float = 0.0):
        self.kind, self.frozen, self.alpha = kind, frozen, alpha
        self.average: WeightAverage | None = None

    @classmethod
    def before(cls, run: Run) -> Teacher:
        """Return the model before training. A copy never changes, so it is in the compute dtype."""
        if run.adapter is not None:
            return cls("adapter")
        return cls("copy", casting.frozen_copy(run.model, getattr(torch, get_compute_dtype(run))))

    @classmethod
    def other(cls, run: Run, named: OtherModel) -> Teacher:
        """Load another model as the teacher, and give it the student's end token."""
        frozen = other_model(named, run.model, get_compute_dtype(run))
        run.prepared.ending.teach(frozen)
        first = run.prepared.rows[0]
        check_head(frozen, first.prompt + first.answer)
        return cls("copy", frozen.requires_grad_(False))

    def follow(self, student: Any, *, split: bool = False, offload: bool = False, engine: Any = None) -> None:
        """Start the average from the student's weights; call it before the first step, and after any sharding
        (`split`). `offload` keeps it in CPU memory. `engine`: the DeepSpeed engine."""
        if self.kind == "ema" and (split or offload):
            self.average = CopiedAverage(student, self.alpha, "cpu" if offload else None, engine)
        elif self.kind == "ema":
            self.average = WeightAverage(student, self.alpha)

    def step(self) -> None:
        """Update the average; call after each optimiser step."""
        if self.average is not None:
            self.average.update()

    @contextlib.contextmanager
    def active(self, student: Any) -> Iterator[Any]:
        """Yield the teacher model, with the teacher's weights and no dropout. `student` is the unwrapped student."""
        model = self.frozen if self.kind == "copy" else student
        adapter = model.disable_adapter() if self.kind == "adapter" else contextlib.nullcontext()
        own = contextlib.nullcontext() if self.average is None else self.average.swapped_in()
        with evaluating(model), adapter, own:
            yield model

    def head(self, student: Any) -> Head:
        """The teacher's output head; `student` is the unwrapped student."""
        if self.kind == "copy":
            sharded = hasattr(self.frozen.get_output_embeddings().weight, "ds_id")
            return whole_head(self.frozen) if sharded else head_of(self.frozen)
        return head_of(student) if self.average is None else self.average.head()

    def along(self, prompts: list[list[int]], rollouts: list[list[int]], skip: int) -> list[Likeliest] | None:
        """Return a served teacher's top-k tokens along each rollout (trainers/distill/served_teacher.py). Returns None
        for a local teacher, whose hidden states carry more information."""
        return None

    def close(self) -> None:
        """Release the server, if there is one."""

    def save(self, folder: Path) -> None:
        """Save the state needed to resume into a checkpoint."""
        if self.average is not None:
            self.average.save(folder)

    def load(self, folder: Path) -> None:
        if self.average is not None:
            self.average.load(folder)


def evaluating(model: Any) -> contextlib.AbstractContextManager[None]:
    """Turn the model's dropout off within the block."""
    return in_mode(model, training=False)
