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

from dataclasses import replace
from typing import Any, ClassVar, Literal

from pydantic import Field

from refinery.params import Template
from trainers.distill.build import build, prepare
from trainers.distill.params import BalancedParams
from trainers.setup import Conditions, Setup

__all__ = ["Params", "build", "prepare"]

VERSION = 1

TEACHER_PROMPT = """\
Here is reference knowledge for the question below: {{ response }}
Answer the question on the basis of that knowledge: {{ question }}"""
MIN_COSINE = 0.8
"""The paper's τ."""
FEW_ROWS = 200
"""Up to here a CPU has the time for several rewrites of a row, too."""


class Params(BalancedParams):
    """The defaults of the divergence are the paper's, where it states them."""

    PRESETS: ClassVar[dict[str, dict[str, Any]]] = {"paper": {"learning_rate": 5e-6, "batch_size": 16, "epochs": 3}}
    BUDGET_FACTOR: ClassVar[int] = 2  # the divergence slows it down

    preset: Literal["paper"] | None = None
    """paper: its learning rate, batch size and epochs, in place of `auto`."""
    top_k: int | None = Field(512, ge=1)
    """K: the teacher's top tokens at each position, capped at the vocabulary size. None uses the full vocabulary."""
    temperature: float = Field(1.5, gt=0)
    """T of both distributions in the divergence, applied before the top K are chosen. Does not affect rollouts."""
    teacher_prompt: Template | None = TEACHER_PROMPT
    """The teacher's user turn, over an example's fields: `response`, and `answer` for the reference."""

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        setup = super().set_up(conditions).add(**conditions.replace_prompt("teacher", "teacher_prompt"))
        second = "SFT, and along its own rollouts the divergence from the base model, which sees the answer."
        if conditions.fixed_form:
            lacking = f"it is distillation alone: the first stage rewords answers, and {conditions.fixed_form}"
            return replace(setup, reason=f"RAFT without its first stage: {second}").warn({lacking: True})
        reason = f"RAFT: the answers are rewritten, filtered by cosine and fused. Then {second}"
        alone = "the model fuses its own rewrites, where the paper has a stronger one (--writer)"
        setup = replace(setup, steps=_outline_first_stage(conditions), reason=reason)
        return setup.warn({alone: conditions.writer == "self" and conditions.tier != "lab"})


def _outline_first_stage(conditions: Conditions) -> dict[str, dict[str, Any]]:
    """The paper's prompts are not public. Under `preset: raft` a model pads a short answer, which then misses the
    cosine; the default prompts show it examples."""
    limit, samples = conditions.answer_tokens, 4 if conditions.tier != "cpu" or conditions.rows <= FEW_ROWS else 1
    rewrite = {"op": "rewrite", "samples": samples, "max_tokens": limit, **conditions.replace_prompt("rewrite")}
    fuse: dict[str, Any] = {"op": "fuse", "model": conditions.writer, "rounds": 3, "max_tokens": limit}
    if conditions.rule and conditions.tier == "lab":  # no cross-encoder knows the lab's words
        fuse["verify"] = None
    elif conditions.verify and not conditions.are_worked:
        fuse["verify"] = dict(conditions.verify)
    steps = {"written": rewrite}
    if conditions.rule:  # any text with the right answer will do, so the model's likelihood chooses
        steps["right"] = {"op": "check_answer", "kind": conditions.rule}
        fuse |= {"preset": "raft", "check": conditions.rule, "judge_model": "self"}
        if "prompt" not in rewrite:
            rewrite |= {"preset": "raft", "only_prose": True, "keep_form": True}
    steps["close"] = {"op": "semantic_filter", "min_cosine": MIN_COSINE}
    return steps | {"fused": fuse | conditions.replace_prompt("fuse")}
