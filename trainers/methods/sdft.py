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

from refinery.lab import PROMPTS
from refinery.params import Template, auto
from trainers.distill.build import build, prepare
from trainers.distill.params import DistillParams, Teaching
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
"""Of plain SFT's measured rate, which taught a 135M model half as many facts (tests/bench/results/development.md)."""
LAB_RATE_MULTIPLE = 1
"""Validation on the lab chooses about plain SFT's measured rate, and four times that wrecks its model."""
BATCH_SIZES = {2000: 32, 200: 16, 0: 8}
"""From so many rows on. The paper has 16 to 64, on thousands of prompts."""
SMALLEST_TEACHER = 7e9
PUBLISHED = {"teacher_prompt": TEACHER_PROMPT, "batch_size": 32, "rate_multiple": 1.0}


class Params(DistillParams):
    PRESETS: ClassVar[dict[str, dict[str, Any]]] = {
        "paper": {
            **PUBLISHED,
            "divergence": "reverse",
            "teacher_ema": 0.02,
            "skip_tokens": 0,
            "importance_cap": None,
            "learning_rate": 1e-5,
            "epochs": 2,
            "warmup_ratio": 0.03,
        },
        "released": {**PUBLISHED, "skip_tokens": 3, "learning_rate": 2e-5, "epochs": 1},
    }
    BUDGET_FACTOR: ClassVar[int] = 2
    """It sees an answer only through its own rollouts."""

    preset: Literal["paper", "released"] | None = None
    """Defaults for the parameters that are not given. Without one it is the released code's method, with the rate, the
    length and the teacher's prompt fitted to the rows."""
    rate_multiple: float = auto(1.0, gt=0)
    """auto is 4, and 1 for a shipped model."""
    batch_size: int = auto(32, ge=1)
    """auto is 8, 16 from 200 rows, and 32 from 2,000."""
    warmup_ratio: float = Field(0.1, ge=0, lt=1)
    weight_decay: float = Field(0.0, ge=0)
    teacher: Teaching = "ema"
    teacher_ema: float = Field(0.01, gt=0, le=1)
    teacher_prompt: Template | None = auto(TEACHER_PROMPT)
    """`response` is the demonstration; for new facts show `{{ text }}` (a column), the answer, or both. auto asks for
    reasoning only if the answers have reasoning steps."""
    skip_tokens: int = auto(3, ge=0)
    """auto is 3, and 0 for answers that are short or have a fixed form."""
    importance_cap: float | None = Field(2.0, gt=0)
    max_completion_length: int = Field(1024, ge=1)

    def choose_auto(self, rows: Any) -> dict[str, Any]:
        chosen = super().choose_auto(rows)
        count = rows.count_splits(rows.source.split)["train"]
        chosen["batch_size"] = next(size for least, size in BATCH_SIZES.items() if count >= least)
        chosen["skip_tokens"] = 0 if rows.fixed_form or rows.are_short else 3
        if self.learning_rate == "auto":
            chosen["rate_multiple"] = LAB_RATE_MULTIPLE if rows.is_lab_model else RATE_MULTIPLE
        if rows.is_lab_model:
            chosen["teacher_prompt"] = PROMPTS["teacher"].replace("answer", "response")
        elif not (rows.is_worked_out or rows.reasons):
            chosen["teacher_prompt"] = SAME_FORM if rows.fixed_form else BRIEF
        return chosen

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        setup = super().set_up(conditions)
        reason = "SDFT: along its own rollouts, the model learns from a moving average of itself that sees the answer."
        weak_points = {
            "in its paper, a model under 7B learns less by it than by SFT": conditions.parameters < SMALLEST_TEACHER,
            "it learns no answer token for token, so it must find the rows' form by itself": bool(
                conditions.fixed_form
            ),
        }
        return replace(setup, reason=reason).warn(weak_points)
