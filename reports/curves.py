"""A method's curve of task against general skill, from the points of its tuning grid.

One setting for each method says little: a method may forget less only because it has learnt less. So methods are
compared at the same score on the validation rows.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean

from evals.compare.results import Estimate
from evals.harness.parts import choosing
from evals.skills import is_near_floor
from refinery.records import Score
from reports import numbers
from reports.data import VALIDATION, ReportData, Trial, is_primary


@dataclass(frozen=True)
class Point:
    trial: Trial
    task: Score
    general: Estimate | None
    """None unless the whole grid was asked some general benchmark."""


def list_points(data: ReportData) -> list[Point]:
    averaged = _list_averaged(data)
    return [Point(trial, trial.scores[VALIDATION], _average(trial.scores, averaged)) for trial in data.trials]


def read_base(data: ReportData) -> Estimate | None:
    """Return the base's general mean on the items of the points."""
    return _average(_read_base_scores(data), _list_averaged(data))


def _read_base_scores(data: ReportData) -> dict[str, Score]:
    scores = data.store.scores(checkpoint=data.base["fingerprint"]) if data.base else []
    return {score.benchmark: score for score in scores if is_primary(score)}


def _list_averaged(data: ReportData) -> list[str]:
    """Return the general benchmarks that every point has. As in the verdict, one that the base lacks is left out."""
    names = data.spec.evaluate.general if data.spec.evaluate else []
    if data.spec.train and data.spec.train.select.keep:
        names = [choosing(name) for name in names]
    shared = [name for name in names if all(name in trial.scores for trial in data.trials)]
    base = _read_base_scores(data)
    lacking = [name for name, score in base.items() if is_near_floor(score.value, score.settings.get("chance"))]
    return [name for name in shared if name not in lacking] or shared


def _average(scores: Mapping[str, Score], names: Sequence[str]) -> Estimate | None:
    """The benchmarks are independent samples, so the distances to the ends of their intervals add in quadrature."""
    if not names or any(name not in scores for name in names):
        return None
    own = [scores[name] for name in names]
    value = fmean(score.value for score in own)
    below = math.hypot(*(score.value - score.low for score in own)) / len(own)
    above = math.hypot(*(score.high - score.value for score in own)) / len(own)
    return Estimate(value, value - below, value + above, sum(score.n for score in own), 1)


def _read_general(point: Point) -> float:
    return point.general.value if point.general else math.nan


def is_on_front(point: Point, points: Sequence[Point]) -> bool:
    """Whether no other point of its method is as good on both axes and better on one."""
    own = point.task.value, _read_general(point)
    others = [(each.task.value, _read_general(each)) for each in points if each.trial.method == point.trial.method]
    return not any(other != own and other[0] >= own[0] and other[1] >= own[1] for other in others)


def find_best_scores(points: Sequence[Point]) -> dict[str, float]:
    """Return each method's highest validation score."""
    best: dict[str, float] = {}
    for point in points:
        best[point.trial.method] = max(best.get(point.trial.method, 0.0), point.task.value)
    return best


def find_keeping_most(points: Sequence[Point], method: str, level: float) -> Point | None:
    """Return the method's point with most general skill among those that reach a validation score, if any does."""
    reaching = [point for point in points if point.trial.method == method and point.task.value >= level - 1e-9]
    return max(reaching, key=_read_general, default=None)


def describe_same_score(data: ReportData) -> str:
    """Say what each method keeps at the highest score that the baseline and another method reach; "" without curves."""
    points, baseline = list_points(data), data.comparison.baseline if data.comparison else ""
    if not all(point.general and point.task.higher_is_better for point in points):
        return ""
    best = find_best_scores(points)
    if baseline not in best or len(best) < 2:
        return ""
    level = min(best[baseline], max(score for method, score in best.items() if method != baseline))
    clauses = []
    for method in best:
        point = find_keeping_most(points, method, level)
        clauses.append(f"{method} {numbers.score_interval(point.general) if point else 'never gets there'}")
    if base := read_base(data):
        clauses.append(f"the base has {numbers.score_interval(base)}")
    task, general = points[0].task, points[0].general
    assert general is not None
    among = f"Among the settings that reach {numbers.percent(level, 0)} on {numbers.counted(task.n, 'validation row')}"
    return f"{among}, the best general mean (n {numbers.count(general.n_items)}) is: {'; '.join(clauses)}."
