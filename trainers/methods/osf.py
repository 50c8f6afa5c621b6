"""Orthogonal subspace fine-tuning (arXiv 2504.07097), by peft: each matrix keeps its top singular directions, and
cross-entropy trains the rest.

    W = U_high S_high V_high + U_low S_low V_low

Only the second term is trained, and its gradients lose their part along U_high and V_high. Embeddings, norms and the
head stay as they are. The checkpoint holds whole weights. Training needs more memory than full fine-tuning, and
`learning_rate: auto` tries its rates on these factors.
"""

from dataclasses import replace
from typing import Any, ClassVar, Self

from pydantic import Field, model_validator

from trainers.job import Run
from trainers.memory.use import MemoryUse, MicroBatch
from trainers.params import TrainParams
from trainers.setup import Conditions, Setup

VERSION = 1
ACTIVATIONS = 1.4
"""Of plain fine-tuning's: each layer also saves its product with the factors."""


class Params(TrainParams):
    PROBED_KEYS: ClassVar[frozenset[str]] = frozenset({"frozen_share"})

    frozen_share: float = Field(0.5, gt=0, lt=1)
    """Of each matrix's singular directions, from the largest on: peft's `effective_rank`, as a share."""
    weight_decay: float = Field(0.0, ge=0)
    """The factors are pretrained weights, which a decay would erode."""

    @model_validator(mode="after")
    def _has_whole_matrices(self) -> Self:
        self.refuse_unused(True, "on osf, which trains factors of its own", "lora", "freeze_layers")
        return self

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        if conditions.has_lora:
            return Setup(
                refusal="it takes more memory than full fine-tuning, and here that is too much or `lora` is set"
            )
        return Setup(reason="Plain SFT on all but the share `frozen_share` of each matrix's top directions.")

    def declare_memory(self, batch: MicroBatch) -> MemoryUse:
        """The first factors, the frozen ones, and both kinds joined for the backward pass."""
        use = super().declare_memory(batch)
        return replace(use, tokens=round(ACTIVATIONS * use.tokens), copies=3)


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from trainers.sft.subspace import build_subspace_trainer

    return build_subspace_trainer(run, run.job.params.frozen_share)
