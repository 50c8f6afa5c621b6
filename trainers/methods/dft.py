"""Dynamic fine-tuning (arXiv 2508.05629): cross-entropy with each token weighted by its probability under the model.

    L = -(1/N) Σ_t sg(p(y_t)) log p(y_t)

over the N answer tokens of a step; sg stops the gradient. Cross-entropy's gradient has a factor 1/p, so it is largest
on the tokens that the model finds least likely; the weight cancels that factor. The paper trains on mathematics and
code (learning rate 5e-5, batches of 256, one pass) and reports tasks on which it is worse than cross-entropy.
"""

from typing import Any, ClassVar, Literal

from trainers.job import Run
from trainers.params import TrainParams

VERSION = 1


class Params(TrainParams):
    PRESETS: ClassVar[dict[str, dict[str, Any]]] = {"paper": {"learning_rate": 5e-5, "batch_size": 256, "epochs": 1}}

    preset: Literal["paper"] | None = None
    """paper: its learning rate, batch size and epochs, in place of `auto`."""


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from trainers.sft.trainer import supervised

    trainer: Any = supervised(run, loss_type="dft")
    trainer.cross_entropy = False
    return trainer
