"""SFT, then on-policy distillation from the model before it (Thinking Machines, 2025; the re-invoke baseline of SDFT,
arXiv 2601.19897): on general prompts, the second phase recovers what the model forgot in the first.

    phase 1   cross-entropy on the rows' responses, as `sft`
    phase 2   the divergence of trainers/methods/opd.py along rollouts on `prompts`, without a teacher prompt

The second phase starts from phase 1's weights, with a fresh optimiser and a new learning rate schedule.
"""

from typing import Annotated, Any, ClassVar

from pydantic import Field, model_validator

from refinery.params import StepName, Template
from trainers import data
from trainers.distill import build as conditioned
from trainers.distill.build import prepare
from trainers.distill.params import DistillParams, Estimator, Kind
from trainers.job import Run, TrainJob
from trainers.params import FixedSchedule
from trainers.setup import Conditions, Setup

__all__ = ["Params", "build", "plan", "prepare"]

VERSION = 1


class Params(DistillParams):
    """`learning_rate`, `epochs` and `max_steps` are phase 1's."""

    SUPERVISED: ClassVar[bool] = True

    schedule: FixedSchedule = "cosine"
    """How the learning rate falls after the warm-up, in each phase."""
    epochs: float = Field(3, gt=0)
    prompts: StepName | None = None
    """The step or source with the prompts for phase 2. Default: the rows' own prompts."""
    second_learning_rate: float = Field(5e-5, gt=0)
    """The default is for full fine-tuning; with LoRA the authors use 1e-4."""
    second_epochs: float = Field(1, gt=0)
    """Epochs of phase 2, the distillation."""
    second_max_steps: Annotated[int | None, Field(ge=1)] = 100
    """Maximum optimiser steps of phase 2; the authors' model recovered in about 100."""
    divergence: Kind = "reverse"
    estimator: Estimator = "sampled"
    teacher_prompt: Template | None = None
    """Used in phase 2 on the rows' own prompts. Refused with `prompts`, where the teacher gets no extra context."""

    @model_validator(mode="after")
    def _blind(self) -> Params:
        if self.prompts is not None and self.teacher_prompt is not None:
            raise ValueError("teacher_prompt: the teacher is blind on `prompts`; leave out one of the two")
        return self

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        limit = super().set_up(conditions).params["max_completion_length"]
        return Setup({"prompts": conditions.general_answers, "max_completion_length": limit})


def plan(job: TrainJob, prepared: data.Prepared, tokenizer: Any) -> tuple[data.Plan, dict[str, Any]]:
    """The rows of phase 1, then the prompts of phase 2."""
    params = job.params
    first = data.plan(prepared.rows, params, job.seed)
    notes: dict[str, Any] = {"sft_steps": first.steps}
    general = prepared.rows
    if "prompts" in job.extra:
        answered = conditioned.follows_responses(params)
        asked = data.prepare(job.extra["prompts"], tokenizer, max_length=params.max_length, answered=answered)
        general, notes["prompts_dropped"] = asked.rows, dict(asked.dropped)
    steps = data.steps(len(general), params.second_epochs, params.batch_size, params.second_max_steps)
    places = data.order(len(general), steps * params.batch_size, job.seed)
    offset = len(prepared.rows)
    whole = data.Plan([*prepared.rows, *general], first.steps + steps, first.places + [offset + p for p in places])
    return whole, notes


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    params = run.job.params
    return conditioned.build(run, run.notes["sft_steps"], params.second_learning_rate / params.learning_rate)
