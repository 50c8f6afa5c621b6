"""GEM (arXiv 2408.16673), entropy-preserving fine-tuning: prefer the answer to the model's top tokens, not to all
others.

    L = (1/N) Σ_t [ -log p(y_t) + Σ_v q_t(v) log p_t(v) ]        q_t = sg softmax(z_t / β)

with z the logits and h, the paper's link function, the identity. The gradient with respect to the logits is q -
onehot(y): a sharper q (β < 1) pushes down the few tokens that compete with y and leaves the tail alone, so the output
stays diverse. β = 1 gives the gradient of cross-entropy. The logged loss is not a likelihood and may fall below 0.
"""

from typing import Any

from pydantic import Field

from trainers.job import Run
from trainers.params import TrainParams

VERSION = 1


class Params(TrainParams):
    """β is the paper's."""

    beta: float = Field(0.7, gt=0, le=1)
    """β: the temperature of q; lower values concentrate it on the model's top tokens."""


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from functools import partial

    from trainers.losses.targets import gem
    from trainers.sft.trainer import TokenLossTrainer, supervised

    trainer = supervised(run, TokenLossTrainer)
    trainer.token_loss = partial(gem, beta=run.job.params.beta)
    return trainer
