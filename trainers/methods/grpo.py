"""Reinforcement learning of the model itself: group relative policy optimisation (arXiv:2402.03300) on its answers.

    r = w_answer · [the rollout gives the row's answer] + w_format · [it has the format] - w_overlong · overlong

A rule from refinery/checks compares the answer. If the rule cannot decide (it timed out), the reward is unknown and the
rollout is excluded from all means. Rows whose reference has nothing to compare are dropped and counted. The objective
is in trainers/rl/trainer.py. Compared with SFT on the same rows, this is the on-policy extreme (arXiv:2510.18874): the
model imitates no one else's answers.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from pydantic import Field, field_validator

from refinery.checks import Check, compare, formats, reference_value
from refinery.checks import Kind as CheckKind
from refinery.errors import RowError, UserError
from refinery.models.replies import without_thinking
from refinery.ops._auto import choose_check
from refinery.params import Template, auto
from refinery.records import Example
from refinery.templates import render
from trainers import data
from trainers.job import Run, TrainJob
from trainers.rl.params import RlParams, plan
from trainers.rl.references import Unpassable, find_unpassable

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

__all__ = ["Params", "build", "plan", "prepare"]

VERSION = 1


class Params(RlParams):
    check: CheckKind = auto("contains")
    """The rule that compares a rollout with the reference. auto: the one that suits `of` in the rows."""
    of: Template = "{{ answer }}"
    """The reference: a column that holds the bare answer, or the whole reference text."""
    answer_weight: float = 1.0
    """w_answer: the reward for giving the row's answer."""
    format: str | None = None
    """A regular expression that a rollout must match somewhere for w_format; begin with \\A and end with \\Z for all of
    it."""
    format_weight: float = 0.5
    """w_format, if a format is given."""
    overlong_tokens: int | None = Field(None, ge=1)
    """DAPO's length penalty (arXiv:2503.14476, Eq 13) rises from 0 to 1 over this many tokens before
    `max_completion_length`. Default: no penalty."""
    overlong_weight: float = Field(1.0, ge=0)
    """w_overlong: the weight of the penalty for an overlong rollout."""

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        chosen = super().choose_auto(rows)
        return chosen | choose_check(self, rows, self.of) if self.answer_weight else chosen

    @field_validator("format")
    @classmethod
    def _is_a_pattern(cls, value: str | None) -> str | None:
        if value is not None and (mistake := formats.pattern_mistake(value)):
            raise ValueError(mistake)
        return value

    def find_unpassable(self, examples: Sequence[Example]) -> Unpassable | None:
        return find_unpassable(self.check, self.of, examples) if self.answer_weight else None


def libraries(params: Params) -> list[str]:
    """Return the libraries needed beyond those for all training."""
    return ["regex"] if params.format else []


def prepare(job: TrainJob, tokenizer: Any) -> data.Prepared:
    """Return the rows that have a reference to check against; they need no response. Raises UserError if no
    rollout could earn a reward."""
    if not job.params.format and (unpassable := job.params.find_unpassable(job.examples)) and unpassable.are_all:
        raise UserError(f"{job.name}: {unpassable}")
    readable = [example for example in job.examples if _reference(example, job.params) is not None]
    found = data.prepare(readable, tokenizer, max_length=job.params.max_length, answered=False)
    lost = len(job.examples) - len(readable)
    return replace(found, dropped=found.dropped + Counter(unreadable_reference=lost)) if lost else found


def _reference(example: Example, params: Any) -> str | None:
    """Return the reference text, or None if it has nothing to compare."""
    try:
        text = render(params.of, example.fields())
        return text if reference_value(params.check, text) is not None else None
    except RowError, TimeoutError:
        return None


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from trainers.rl import trainer as rl
    from trainers.rl.penalties import overlong

    params = run.job.params
    examples = {example.id: example for example in run.job.examples}
    references = [_reference(examples[row.id], params) for row in run.prepared.rows]
    check, thinks_first = Check(params.check), run.prepared.ending.thinks_first

    def judge(groups: list[rl.Group]) -> rl.Judgement:
        made = rl.Judgement([], {"answer": [], "format": [], "overlong": []})
        limit = run.notes["rollout_limit"]
        for group in groups:
            reference = references[group.place]
            assert reference is not None
            rewards: list[float | None] = []
            for text, ids in zip(group.texts, group.ids, strict=True):
                right, shaped = (
                    compare(check, without_thinking(text, thinks_first), reference).agrees,
                    _has_format(text, params.format),
                )
                room = min(params.overlong_tokens or 0, limit)
                cost = overlong(len(ids), limit, room) if room else 0.0
                found = {
                    "answer": right,
                    "format": shaped if params.format else None,
                    "overlong": cost if room else None,
                }
                for name, value in found.items():
                    made.told[name] += [] if value is None else [float(value)]
                known = right is not None and shaped is not None
                gained = params.answer_weight * bool(right) + params.format_weight * bool(shaped)
                rewards.append(gained - params.overlong_weight * cost if known else None)
            made.rewards.append(rewards)
        return made

    return rl.build(run, judge)


def _has_format(text: str, pattern: str | None) -> bool | None:
    """Whether the text matches the pattern; None on a timeout."""
    if pattern is None:
        return False
    try:
        return formats.last_match(pattern, text) is not None
    except TimeoutError:
        return None
