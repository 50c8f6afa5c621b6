"""RAFT (arXiv 2606.00147): cross-entropy on the refined answer plus distillation from the original model, which is
shown that answer, along the student's own rollouts.

    L = L_SFT + λ · T² · (1/N) Σ_i (1/L_i) Σ_t KL( teacher(· | answer, x, z_<t) || student(· | x, z_<t) )

z is sampled from the student at every step; the divergence is taken on the teacher's top K tokens. The teacher is the
model before training, frozen. The paper does not state how rollouts are sampled; here they are sampled at temperature 1
without top-k or top-p. λ keeps the two terms equally large. At step s it depends on `balance` (β is balance_decay, W
the weights of the last layer):

    ema       m_k(s) = β·m_k(s-1) + (1-β)·L_k(s),  λ = m_SFT(s) / m_KL(s)       the paper's Eqs 11 and 12
    gradient  the same with ‖∂L_k/∂W‖: equal losses need not have equal gradients
    initial   λ = L_SFT(1) / L_KL(1) from then on
    1.0       that number
"""

from pydantic import Field

from refinery.params import Template
from trainers.distill.build import build, prepare
from trainers.distill.params import BalancedParams

__all__ = ["Params", "build", "prepare"]

VERSION = 1

TEACHER_PROMPT = """\
Here is reference knowledge for the question below: {{ response }}
Answer the question on the basis of that knowledge: {{ question }}"""


class Params(BalancedParams):
    """Defaults are the paper's where it states them."""

    top_k: int | None = Field(512, ge=1)
    """K: the teacher's top tokens at each position, capped at the vocabulary size. None uses the full vocabulary."""
    temperature: float = Field(1.5, gt=0)
    """T of both distributions in the divergence, applied before the top K are chosen. Does not affect rollouts."""
    teacher_prompt: Template | None = TEACHER_PROMPT
    """The teacher's user turn, over an example's fields: `response`, and `answer` for the reference."""
