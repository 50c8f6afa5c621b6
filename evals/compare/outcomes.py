"""The record that evals/compare/verdict.py returns. Display code imports it without SciPy. Scores are fractions."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

SkillOutcome = Literal["kept", "lost", "undecided", "not testable"]
TaskOutcome = Literal["learnt", "improved", "commonest", "mixed", "worse", "no gain shown"] | SkillOutcome

RECALL, REWORDED, MANNER, OUTSIDE, INSIDE = "recall", "reworded", "manner", "outside", "inside"
"""Domain benchmarks whose names say what they measure (docs/verdict.md)."""


@dataclass(frozen=True, slots=True)
class SkillResult:
    """One general benchmark, or all testable ones together."""

    name: str
    outcome: SkillOutcome
    before: float
    """The score of the model that is compared with."""
    after: float = math.nan
    """NaN if the model was not asked, like `largest_loss`."""
    largest_loss: float = math.nan
    """The largest true loss that the items leave possible: by its interval, or for the mean one-sided at 95%."""
    n_items: int = 0
    shows_drop: bool = False
    """The scores themselves fell by more than half the margin, so nobody may say that no loss is seen."""
    fell: tuple[str, ...] = ()
    """Of all skills together: the undecided ones whose scores fell too far for the mean to be called kept."""
    low: float = math.nan
    high: float = math.nan
    """The 95% interval of `after` minus `before`."""
    cut_at: int = 0
    """Of a skill that is not testable: its token limit, if that has ended most of the reference's answers."""


@dataclass(frozen=True, slots=True)
class TaskResult:
    """The mean of `benchmarks`. A repaired model has the outcomes of a skill, against the tuned model."""

    outcome: TaskOutcome
    benchmarks: tuple[str, ...]
    before: float
    after: float
    n_items: int
    measure: Literal["accuracy", "similarity", "loss"] = "accuracy"
    """By cosines, or by the references' bits per byte, no answer is known to be right."""
    commonest: float = math.nan
    """The score of always giving the commonest reference; NaN where that is no way to answer."""
    tuned: float = math.nan
    largest_loss: float = math.nan
    """Against the tuned model."""
    fell: tuple[str, ...] = ()
    """The benchmarks with a loss that the mean hides."""
    shows_drop: bool = False
    """As for a skill, against the tuned model."""
    low: float = math.nan
    high: float = math.nan
    """The 95% interval of `after` minus `before`, or minus `tuned` for a repaired model."""
    parts: tuple[TaskResult, ...] = ()
    """Each domain benchmark alone, if there are several; also those that are not among `benchmarks`."""


@dataclass(frozen=True, slots=True)
class SpillOver:
    """Wrong answers to everyday questions that have the task's form."""

    form: str
    """Such as "a label"."""
    count: int
    n_items: int


@dataclass(frozen=True, slots=True)
class CutOff:
    """Of the `n_items` that a model newly fails in a skill, `count` were cut off at `max_tokens`."""

    skill: str
    count: int
    n_items: int
    max_tokens: int


@dataclass(frozen=True, slots=True)
class DoubtfulGain:
    """Of the reference model's `n_answers` in a domain benchmark, `count` failed at the limit of `max_tokens`: enough
    to account for much of the gain over it."""

    benchmark: str
    count: int
    n_answers: int
    max_tokens: int


@dataclass(frozen=True, slots=True)
class Setting:
    """How a benchmark was asked, as far as that can make its score differ from a published one."""

    metric: str
    is_limited: bool
    """Only its first items were asked."""
    shots: int | None
    max_tokens: int | None
    """None if choices were ranked."""
    prompts_cut: int
    """Prompts that were truncated to fit the model's context."""
    cut_before: float = math.nan
    cut_after: float = math.nan
    """The shares of the reference's and of the model's answers that `max_tokens` ended."""


@dataclass(frozen=True, slots=True)
class ModelVerdict:
    """What a model learnt and what it forgot. The terminal, the report, the card and `compare` word this record."""

    model: str
    reference: str
    """The model that it is compared with, usually the base."""
    margin: float
    """A loss below this is no forgetting."""
    task: TaskResult | None
    """None if no domain benchmark was compared."""
    skills: tuple[SkillResult, ...]
    general: SkillResult | None
    """Lost if any skill is; otherwise decided by the testable skills' mean. None if no skill was asked for."""
    tuned: str = ""
    """The model that this one repairs."""
    not_compared: tuple[str, ...] = ()
    """General benchmarks without comparable scores."""
    spill_over: SpillOver | None = None
    refusals: Mapping[str, float] = field(default_factory=dict)
    """For "safe" and "unsafe" prompts, a significant change in the share that is refused."""
    cut_off: tuple[CutOff, ...] = ()
    doubtful_gains: tuple[DoubtfulGain, ...] = ()
    doubtful_loss: DoubtfulGain | None = None
    """The same for the reference's lead on the task, by this model's answers that were cut off."""
    beside: tuple[TaskResult, ...] = ()
    """The benchmarks that belong to no mean, each alone: losses, and those of `evaluate.other`."""
    risen_losses: tuple[TaskResult, ...] = ()
    """Of those, the general benchmarks that got worse. General skill is then not called kept."""
    settings: Mapping[str, Setting] = field(default_factory=dict)
    """By benchmark. The suite's skills have none, since nobody has published their scores."""

    def skills_that_are(self, outcome: SkillOutcome) -> list[SkillResult]:
        return [skill for skill in self.skills if skill.outcome == outcome]

    def find_skill(self, name: str) -> SkillResult | None:
        """The name "" is that of all skills together."""
        return next((skill for skill in (*self.skills, self.general) if skill and skill.name == name), None)

    @property
    def has_lost(self) -> bool:
        return self.general is not None and self.general.outcome == "lost"
