"""L2-SP (arXiv 1802.01483): cross-entropy, and a pull towards the weights before training.

    L = L_SFT + (μ/2) ‖θ - θ0‖²

θ are the trained weights or, with LoRA, the merged weights of the adapted layers. The penalty replaces weight decay,
which is 0 here. Needs memory for one more copy of the weights (none with LoRA). Sharded weights (FSDP, ZeRO) are
refused.
"""

from typing import Any

from pydantic import Field

from trainers.job import Run
from trainers.params import TrainParams

VERSION = 1
COPIES = 1
"""Extra copies of the trained weights kept in memory."""


class Params(TrainParams):
    mu: float = Field(1e-2, ge=0)
    """μ; 1e-3 to 1e-1 are usual."""
    weight_decay: float = Field(0.0, ge=0)


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from trainers.sft.anchors import Anchor, AnchoredTrainer
    from trainers.sft.trainer import supervised

    trainer: Any = supervised(run, AnchoredTrainer)
    trainer.check()
    trainer.anchor = Anchor(trainer.model, run.job.params.mu)
    return trainer
