"""Self-distillation fine-tuning (Shenfeld et al., arXiv 2601.19897): the model with a demonstration in its prompt
teaches the model without.

    L = (1/R) Σ_rollouts (1/L) Σ_t D( p(· | x, z_<t), q_φ(· | x, demonstration, z_<t) ),  φ ← αθ + (1-α)φ

z is a rollout of the student, φ a moving average of its weights. The paper writes D = KL(p || q), the reverse
divergence; its authors say that the published numbers used the forward one (their repository's issue 5). `preset`
chooses: `released` follows their code, `paper` the text. On the shipped small model, `paper` learns only after a warm
start (specs/tables/warm.yaml). The text also masks the first few tokens of a rollout and warms up for 10 steps, which
`paper` does not: set skip_tokens (theirs is 3) and warmup_ratio (10 / steps).

Not to be confused with the answer-rewriting method of the same name (2024), which is an op's preset.
"""

from dataclasses import replace
from typing import Any, ClassVar, Literal

from pydantic import Field

from refinery.params import Template
from trainers.distill.build import build, prepare
from trainers.distill.params import DistillParams, Kind, Teaching
from trainers.params import LearningRate
from trainers.setup import Conditions, Setup

__all__ = ["Params", "build", "prepare"]

VERSION = 1

TEACHER_PROMPT = """\
{{ question }}

Here is a demonstration of a response to this question:
{{ response }}

Now respond in your own words, with all of your reasoning."""
BRIEF = """\
Here is a correct response to the question below:
{{ response }}

Now respond yourself, with the same facts and no others: {{ question }}"""
SAME_FORM = BRIEF.replace("with the same facts and no others", "in exactly that form")
"""Where the answers have no working. Asked for reasoning, the teacher would teach answers that outrun every limit; and
a small model heeds a demonstration more if the question comes last."""

RATE_MULTIPLE = 4
"""Of plain SFT's measured rate: the released code's 2e-5 over the 5e-6 with which RAFT's paper fine-tunes."""
LAB_RATE_MULTIPLE = 1
"""Validation on the lab chooses about plain SFT's measured rate, and four times that wrecks its model."""
BATCH_SIZES = {2000: 32, 200: 16, 0: 8}
"""From so many rows on. The paper has 16 to 64, on thousands of prompts."""
SMALLEST_TEACHER = 7e9


class Params(DistillParams):
    PRESETS: ClassVar[dict[str, dict[str, Any]]] = {
        "paper": {},
        "released": {
            "divergence": "forward",
            "teacher_ema": 0.01,
            "skip_tokens": 3,
            "importance_cap": 2.0,
            "learning_rate": 2e-5,
            "epochs": 1,
            "warmup_ratio": 0.1,
        },
    }

    preset: Literal["paper", "released"] = "released"
    """Defaults for the parameters that are not given."""
    learning_rate: LearningRate = 1e-5
    epochs: float = Field(2, gt=0)
    batch_size: int = Field(32, ge=1)
    weight_decay: float = Field(0.0, ge=0)
    teacher: Teaching = "ema"
    teacher_ema: float = Field(0.02, gt=0, le=1)
    teacher_prompt: Template | None = TEACHER_PROMPT
    """`response` is the demonstration; for new facts show `{{ text }}` (a column), the answer, or both."""
    divergence: Kind = "reverse"
    max_completion_length: int = Field(1024, ge=1)

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        batch_size = conditions.batch_size or next(
            size for rows, size in BATCH_SIZES.items() if conditions.rows >= rows
        )
        multiple = LAB_RATE_MULTIPLE if conditions.tier == "lab" else RATE_MULTIPLE
        keys: dict[str, Any] = {"preset": "released", "rate_multiple": multiple, "batch_size": batch_size}
        keys["epochs"] = 2 * conditions.epochs  # it sees an answer only through its own rollouts
        keys["skip_tokens"] = 0 if conditions.fixed_form or conditions.are_short else 3
        if not conditions.are_worked:
            keys["teacher_prompt"] = SAME_FORM if conditions.fixed_form else BRIEF
        setup = super().set_up(conditions).add(**keys | conditions.replace_prompt("teacher", "teacher_prompt"))
        reason = "SDFT: along its own rollouts, the model learns from a moving average of itself that sees the answer."
        weak_points = {
            "in its paper, a model under 7B learns less by it than by SFT": conditions.parameters < SMALLEST_TEACHER,
            "it learns no answer token for token, so it must find the rows' form by itself": bool(
                conditions.fixed_form
            ),
        }
        return replace(setup, reason=reason).warn(weak_points)
