"""What the keys that all methods share become: how many rows a step takes, and how long a run may go on.

The batch size is 8, 16 from 2,000 rows and 32 from 20,000. The budget is the epochs of BUDGET_STEPS steps, but 2 to 20.
Facts get at least 10 epochs, the kinds in MOST_EPOCHS at most 4, and rows that are learnt by heart at least
RECALL_STEPS steps. Where a step rewords each question many times, one or two epochs show each fact often enough.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from refinery.records import canonical
from refinery.spec.auto.resolver import Resolver
from refinery.spec.auto.survey import Survey
from refinery.spec.sections import MethodSpec, StepSpec
from refinery.spec.spec import list_steps_behind

BUDGET_STEPS, MAX_EPOCHS = 800, 20
RECALL_STEPS = 100
"""The least budget for rows that are all to be known, however few they are."""
FACT_EPOCHS = 5
"""A fact must be seen more often than a format."""
MOST_EPOCHS = dict.fromkeys(["prose", "numbers", "translations", "decisions"], 4)
"""Long answers are soon learnt by heart: on 150 rows of Dolly the validation loss is no lower after 2.5 epochs than
after half of them."""
SOLVED_EPOCHS = 2
"""For rewritten solutions. No validation row has one, and the training rows seldom end the run early."""
MOST_SEEN = 27
"""The budget without variants: how often a fact is trained on, in all its wordings."""
VARIED_BATCH_SIZE = 16
"""Over variants. Larger steps need fewer anchors in all."""
LENGTHS = (1024, 2048, 4096, 8192)
"""The values of `max_length`. They are few, so that added rows seldom change it."""
TEMPLATE_TOKENS = 512
"""Room for the chat template, a teacher's instruction, or a shipped prompt."""


@dataclass(frozen=True)
class TrainingRows:
    """The rows that one method learns."""

    survey: Survey
    steps: Sequence[StepSpec]
    """That they pass through, from the last back to the source."""

    @cached_property
    def count(self) -> int:
        """Answers in an epoch over the source."""
        rows = self.survey
        answers_per_row = rows.scan.answers / rows.count if rows.has_turns else 1
        return max(1, round(answers_per_row * rows.count_splits(rows.source.split)["train"]))

    @property
    def rewording(self) -> Any:
        """The parameters of the step `reword`, or None."""
        return next((step.params for step in self.steps if step.op == "reword"), None)

    @property
    def has_variants(self) -> bool:
        return bool(self.rewording and self.rewording.variants)

    @property
    def wordings(self) -> int:
        """Rows for each of the source's."""
        return 1 + self.rewording.n + self.rewording.variants if self.rewording else 1


def find_training_rows(resolver: Resolver, method: MethodSpec) -> TrainingRows | None:
    """None if the spec names rows that do not exist. Under `train.stages`, the first stage stands for all."""
    train = resolver.spec.train
    is_staged = train is not None and train.stages and method in train.methods.values()
    data = train.stages[0].data if train and is_staged else method.data
    survey = resolver.survey(data)
    return TrainingRows(survey, list_steps_behind(resolver.spec, data)) if survey else None


def choose_training(params: Any, rows: TrainingRows, max_length: int, tuned: Sequence[str]) -> dict[str, Any]:
    """`params`: a method's. `tuned`: the keys of the grid. What the method chooses itself goes first."""
    survey, open_keys = rows.survey, params.list_open_keys()
    own = params.choose_auto(survey)
    is_batch_size_open = "batch_size" in open_keys
    batch_size = own.get("batch_size", choose_batch_size(rows.count)) if is_batch_size_open else params.batch_size
    min_epochs, epochs = choose_epochs(survey, rows.count, batch_size)
    if rows.rewording:
        seen = epochs if rows.has_variants else max(MOST_SEEN, epochs)
        min_epochs, epochs = 1, math.ceil(seen / rows.wordings)
    if rows.has_variants and is_batch_size_open:
        batch_size = max(VARIED_BATCH_SIZE, batch_size)
    chosen = {
        "epochs": params.BUDGET_FACTOR * epochs,
        "schedule": _choose_schedule(params, survey, tuned),
        "max_length": max_length,
        "drift_prompts": "lab_prompts" if survey.is_lab_model else "general_prompts",
    }
    chosen |= own | {"batch_size": round_up(batch_size, params.micro_batch_size or 1)}
    if survey.has_turns:
        chosen.setdefault("turns", "all")
    if chosen["schedule"] != "until_learnt":
        chosen.pop("end_by", None)
        return chosen
    chosen["min_epochs"] = min_epochs
    if survey.kind == "numbers" and any(map(_writes_solutions, rows.steps)) and "end_by" not in chosen:
        chosen["rewritten_epochs"] = SOLVED_EPOCHS
    return chosen


def _writes_solutions(step: StepSpec) -> bool:
    return step.op == "self_first" or (step.op == "rewrite" and getattr(step.params, "preset", None) == "worked")


def choose_batch_size(rows: int) -> int:
    return 8 if rows < 2000 else 16 if rows < 20_000 else 32


def choose_epochs(rows: Survey, count: int, batch_size: int) -> tuple[int, int]:
    """Return the least and the most epochs. `count`: samples in one."""
    if rows.purpose != "answers":  # no reading tells when pairs or documents are learnt
        return (2, 2) if count < 10_000 else (1, 1)
    least = FACT_EPOCHS if rows.learns_by_heart or rows.kind == "facts" else 1
    most = MOST_EPOCHS.get(rows.kind, MAX_EPOCHS)
    if rows.learns_by_heart:  # to learn them by heart is the aim
        most = max(MAX_EPOCHS, round(RECALL_STEPS * batch_size / count))
    return least, max(2 * least, min(most, round(BUDGET_STEPS * batch_size / count)))


def _choose_schedule(params: Any, rows: Survey, tuned: Sequence[str]) -> str:
    """Whoever fixes both the rate and the length means a run as TRL would make it."""
    open_keys = params.list_open_keys()
    if "schedule" not in open_keys:
        return params.schedule
    has_rate = params.learning_rate != "auto" or "learning_rate" in tuned
    has_length = "epochs" not in open_keys or params.max_steps or {"epochs", "max_steps"} & set(tuned)
    return "cosine" if (has_rate and has_length) or rows.purpose != "answers" else "until_learnt"


def choose_max_length(sources: Sequence[Survey], steps: Sequence[StepSpec]) -> int:
    """Return a length that leaves no row out. No token is shorter than a byte, and a teacher may see every column."""
    rows = (row for source in sources for row in source.scan.longest)
    longest = max((len(canonical([row.prompt, row.answer, row.meta])) for row in rows), default=0)
    written = max((getattr(step.params, "max_tokens", None) or 0 for step in steps), default=0)
    return next((each for each in LENGTHS if each >= longest + 2 * written + TEMPLATE_TOKENS), LENGTHS[-1])


def round_up(value: float, step: int) -> int:
    return math.ceil(value / step) * step
