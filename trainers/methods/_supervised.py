"""The supervised trainer as the public API offers it."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from trainers.job import Run

if TYPE_CHECKING:
    from torch import Tensor


def build_sft_trainer(run: Run, loss: "Callable[[Tensor, Tensor], Tensor] | None" = None) -> Any:
    """Return TRL's SFTTrainer for the run's rows, with cross-entropy or another loss on the answer tokens.

    `loss` maps logits (n, vocabulary) and target ids (n,) to each token's loss (n,). It gets a few tokens at a time, so
    a batch's logits are never all in memory; the trainer takes the mean over a step's tokens.
    """
    from trainers.losses.chunked import by_chunks
    from trainers.sft.trainer import TokenLossTrainer, supervised

    if loss is None:
        return supervised(run)

    def token_loss(hidden: "Tensor", head: Any, targets: "Tensor") -> "Tensor":
        return by_chunks(hidden, head, lambda logits, rows: (loss(logits, targets[rows]),))[0]

    trainer = supervised(run, TokenLossTrainer)
    trainer.token_loss = token_loss
    return trainer
