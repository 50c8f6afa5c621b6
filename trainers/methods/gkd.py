"""Generalised knowledge distillation (Agarwal et al., arXiv 2306.13649). The teacher is the model before
training, or with `teacher: {model: ...}` a larger one, as in the paper.

    L = (1-λ) E_data[D] + λ E_rollouts[D],  D = β KL(q||m) + (1-β) KL(p||m),  m = βq + (1-β)p

Each optimiser step is on rollouts of the student with probability λ (`on_policy`), else on the data's responses. No
gradient flows through the sampling.
"""

from typing import Any, ClassVar, Literal

from pydantic import Field

from trainers.distill.build import build, prepare
from trainers.distill.params import DistillParams, Kind

__all__ = ["Params", "build", "prepare"]

VERSION = 1


class Params(DistillParams):
    """Defaults from the paper's summarisation runs; it finds λ = 1 best in most others."""

    PRESETS: ClassVar[dict[str, dict[str, Any]]] = {"paper": {"learning_rate": 3e-4, "batch_size": 32, "epochs": 3}}

    preset: Literal["paper"] | None = None
    """paper: its learning rate, batch size and epochs, in place of `auto`."""
    divergence: Kind = "jsd"
    beta: float = Field(0.5, gt=0, lt=1)
    on_policy: float = Field(0.5, ge=0, le=1)
