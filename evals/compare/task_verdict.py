"""Whether a model learnt its task, by each domain benchmark and by those that stand for the task."""

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace

import numpy as np

from evals.compare.differences import Difference, Differences
from evals.compare.items import Panel, group_by_benchmark
from evals.compare.outcomes import INSIDE, MANNER, OUTSIDE, REWORDED, TaskOutcome, TaskResult
from evals.compare.skill_verdict import decide_loss, find_significant
from evals.skills import is_near_floor

LEARNT = 0.5
"""A model that is wrong on most rows has improved at best."""
COMMONEST = "\0commonest"
"""The arm that always gives the commonest reference; no method can have this name."""
ACCURACY, SIMILARITY = "\0accuracy", "\0similarity"
PRECEDENCE = (REWORDED, OUTSIDE, ACCURACY, MANNER, SIMILARITY, INSIDE)
"""Of these kinds of domain benchmark, the first that was measured gives the task's figure."""


def select_task(domain: Sequence[Panel]) -> list[Panel]:
    """Return the panels whose mean is the task's figure. A cosine is never averaged with an accuracy."""
    first = min(map(_rank, domain), default=0)
    return [panel for panel in domain if _rank(panel) == first]


def _rank(panel: Panel) -> int:
    if panel.is_cosine:
        return PRECEDENCE.index(SIMILARITY)
    return PRECEDENCE.index(panel.benchmark if panel.benchmark in PRECEDENCE else ACCURACY)


@dataclass(frozen=True)
class TaskJudge:
    differences: Differences
    model: str
    reference: str
    tuned: str
    """The model that `model` repairs, or ""."""
    margin: float

    def judge_answers(self, domain: Sequence[Panel]) -> TaskResult:
        task, groups = self._judge_mean(select_task(domain)), group_by_benchmark(domain)
        if len(groups) == 1:
            return task
        held = {name: self._measure(panels, self.tuned or self.reference) for name, panels in groups.items()}
        fell = tuple(sorted(name for name in find_significant(held) if held[name].largest_loss >= self.margin))
        parts = [self._judge_mean(panels, may_have_fallen=name in fell) for name, panels in groups.items()]
        task = replace(task, fell=fell, parts=tuple(task if p.benchmarks == task.benchmarks else p for p in parts))
        if not fell or task.outcome == "worse":
            return task
        return replace(task, outcome="lost" if self.tuned else "mixed")

    def judge_loss(self, panels: Sequence[Panel]) -> TaskResult:
        """For documents, whose only measure is one where lower is better."""
        rise = self._measure(panels, self.reference)
        rules: dict[TaskOutcome, bool] = {"improved": rise.change.high < 0, "worse": rise.change.low > 0}
        return replace(_record_task(_find_first(rules, "no gain shown"), panels, rise), measure="loss")

    def judge_beside(self, panels: Sequence[Panel]) -> TaskResult:
        """For one benchmark that belongs to no mean."""
        if not panels[0].higher_is_better:
            return self.judge_loss(panels)
        gain = self._measure(panels, self.reference)
        rules: dict[TaskOutcome, bool] = {"improved": gain.change.low > 0, "worse": gain.change.high < 0}
        return _record_task(_find_first(rules, "no gain shown"), panels, gain)

    def _measure(self, panels: Sequence[Panel], against: str) -> Difference:
        return self.differences.measure(panels, self.model, against)

    def _judge_mean(self, panels: Sequence[Panel], *, may_have_fallen: bool = True) -> TaskResult:
        """`may_have_fallen`: false for one of several benchmarks whose loss did not survive the correction."""
        gain, with_constant = self._measure(panels, self.reference), _add_commonest(panels)
        over_constant = self._measure(with_constant, COMMONEST) if with_constant else None
        shortfalls: dict[TaskOutcome, bool] = {
            "worse": may_have_fallen and gain.change.high < 0,
            "no gain shown": not gain.change.low > 0,
            "commonest": over_constant is not None and not over_constant.change.low > 0,
            "improved": panels[0].is_cosine or gain.after < LEARNT,
        }
        task = _record_task(_find_first(shortfalls, "learnt"), panels, gain)
        task = replace(task, commonest=over_constant.before if over_constant else math.nan)
        if self.tuned or task.benchmarks == (INSIDE,):
            return self._judge_holding(task, panels, may_have_fallen=may_have_fallen)
        return task

    def _judge_holding(self, task: TaskResult, panels: Sequence[Panel], *, may_have_fallen: bool) -> TaskResult:
        """For a score that need only not fall."""
        held = self._measure(panels, self.tuned or self.reference)
        was_learnt = held.before > task.before and not held.before <= task.commonest
        is_testable = not is_near_floor(held.before) and (was_learnt or task.benchmarks == (INSIDE,))
        has_fallen = may_have_fallen and held.change.high < 0
        return replace(
            task,
            outcome=decide_loss(held.largest_loss, self.margin, is_significant=has_fallen, is_testable=is_testable),
            tuned=held.before if self.tuned else math.nan,
            largest_loss=held.largest_loss,
            shows_drop=held.shows_drop(self.margin),
            low=held.change.low,
            high=held.change.high,
        )


def _find_first(rules: dict[TaskOutcome, bool], otherwise: TaskOutcome) -> TaskOutcome:
    return next((outcome for outcome, holds in rules.items() if holds), otherwise)


def _record_task(outcome: TaskOutcome, panels: Sequence[Panel], gain: Difference) -> TaskResult:
    task = TaskResult(outcome, tuple(group_by_benchmark(panels)), gain.before, gain.after, gain.n_items)
    task = replace(task, low=gain.change.low, high=gain.change.high)
    return replace(task, measure="similarity") if panels[0].is_cosine else task


def _add_commonest(panels: Sequence[Panel]) -> list[Panel]:
    """Add the arm COMMONEST; empty unless answers are checked against references that differ and recur."""
    if panels[0].is_cosine or panels[0].benchmark in (MANNER, OUTSIDE, INSIDE):
        return []
    constant = []
    for panel in panels:
        counts = Counter(panel.targets)
        target, times = counts.most_common(1)[0] if len(counts) > 1 else ("", 0)
        constant.append([times > 1 and each == target for each in panel.targets or panel.items])
    return [
        replace(
            panel,
            values={**panel.values, COMMONEST: np.array([right], float)},
            seeds={**panel.seeds, COMMONEST: [None]},
            prefixes=None,
        )
        for panel, right in zip(panels, constant, strict=True)
        if any(map(any, constant))
    ]
