"""Self-distillation policy optimisation (arXiv 2601.20802): the student teaches itself along each attempt. As the
teacher, it sees another of its attempts that was correct, or feedback on this one.

    L = (1/R) Σ_attempts (1/L) Σ_t JSD( q_φ(· | x, solution, feedback, z_<t), p(· | x, z_<t) ),  φ ← αθ + (1-α)φ

A rule checks several attempts at each prompt against the row's `answer`; an attempt that passes is the solution for the
others (never for itself). Attempts with neither a solution nor feedback are dropped and do not count in R. The
divergence is taken on the student's top K tokens plus one outcome for all others. Of the paper's two ways to regularise
the teacher, this uses the moving average, not the trust region. Feedback is a template over the row and the attempt,
not a running program.
"""

from typing import TYPE_CHECKING, Any, ClassVar, Literal

from pydantic import Field, model_validator

from refinery.checks import Check
from refinery.checks import Kind as CheckKind
from refinery.errors import UserError
from refinery.models.tokens import context_of
from refinery.ops._auto import choose_check
from refinery.params import Template, auto
from trainers import data
from trainers.distill import build as conditioned
from trainers.distill.params import DistillParams, Kind, Support, Tail, Teaching
from trainers.job import Run, TrainJob
from trainers.setup import Conditions, Setup

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

__all__ = ["Params", "build", "prepare"]

VERSION = 1
VARIABLES = ("solution", "feedback", "attempt", "correct")

TEACHER_PROMPT = """\
{{ question }}
{% if solution %}

A correct solution:

{{ solution }}
{% endif %}
{% if feedback %}

What was said of an unsuccessful attempt:

{{ feedback }}
{% endif %}

Now solve the question above correctly."""


class Params(DistillParams):
    PRESETS: ClassVar[dict[str, dict[str, Any]]] = {"paper": {"learning_rate": 1e-5, "batch_size": 32}}

    preset: Literal["paper"] | None = None
    """paper: its learning rate and batch size, in place of `auto`."""
    rollouts: int = Field(8, ge=1)
    teacher: Teaching = "ema"
    teacher_ema: float = Field(0.05, gt=0, le=1)
    check: CheckKind = auto("contains")
    """How an attempt is checked against the row's answer. auto: by the rule that suits the rows."""
    feedback: Template | None = None
    """Template for feedback, over the row's fields, `attempt` and `correct`: "{{ '' if correct else hint }}"."""
    teacher_prompt: Template | None = TEACHER_PROMPT
    divergence: Kind = "jsd"
    beta: float = Field(0.5, gt=0, lt=1)
    top_k: int | None = Field(100, ge=1)
    support: Support = "student"
    tail: Tail = "bucket"
    importance_cap: float | None = Field(2.0, gt=0)

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        return super().choose_auto(rows) | choose_check(self, rows) | {"turns": "last"}

    @model_validator(mode="after")
    def _unshuffled(self) -> Params:
        self.refuse_unused(True, "on a method that learns from its own answers", "turns")
        if self.teacher_shuffle:
            raise ValueError("teacher_shuffle: this teacher is shown attempts at a prompt, not another row's fields")
        return self

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        if conditions.rule is None:
            return Setup(refusal="it needs a rule that tells its right attempts, and prose has none")
        return super().set_up(conditions)


def prepare(job: TrainJob, tokenizer: Any) -> data.Prepared:
    """Return rows without teacher prompts; those are built from the attempts."""
    params = job.params
    if params.feedback is None and (params.rollouts < 2 or not any(e.answer for e in job.examples)):
        raise UserError(
            f"{job.name}: with nothing to check attempts by there is no solution to show: rows need an answer and "
            "rollouts must be 2 or more, or give feedback"
        )
    conditioned.check_teacher(job, tokenizer)
    answered = conditioned.follows_responses(params)
    return data.prepare(job.examples, tokenizer, max_length=params.max_length, answered=answered)


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from trainers.distill.reprompt import Reprompt

    params = run.job.params
    trainer = conditioned.build(run)
    examples = {example.id: example for example in run.job.examples}
    trainer.reprompt = Reprompt(
        run.tokenizer,
        [examples[row.id] for row in run.prepared.rows],
        params.teacher_prompt or "{{ question }}",
        params.feedback,
        Check(params.check),
        context_of(run.model.config),
        run.prepared.ending.thinks_first,
    )
    return trainer
