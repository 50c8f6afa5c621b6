"""Choose a grid point or a method: by its domain score and, with `train.select.keep`, by the general skill it keeps."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from statistics import fmean
from typing import Any

from evals.harness.parts import whole
from refinery.errors import UserError
from refinery.records import Score
from refinery.spec.sections import SelectSpec


@dataclass(frozen=True)
class Tried:
    """A grid point that was trained and scored."""

    point: dict[str, Any]
    domain: Score | None
    """On the validation rows; None if there are none."""
    general: float
    """Mean change of the general benchmarks against the base; 0 if it is not needed."""
    scores: Sequence[Score] = ()
    """All that was measured."""
    drift: float | None = None
    """At the end of its training; None if it was not watched."""
    raised_limits: Mapping[str, int] = field(default_factory=dict)
    """The token limits of the benchmarks that were asked again, since answers had been cut off."""


def choose(tried: Sequence[Tried], select: SelectSpec, *, by_interval: bool = False) -> dict[str, Any] | None:
    """Return the settings that `select` prefers (the first on a tie); None if none reaches `select.floor`.
    `by_interval`: a score inside the best one's interval is near enough, unless `select.within` is set."""
    allowed = [each for each in tried if select.floor is None or each.general >= select.floor - 1e-9]
    if not allowed:
        return None
    near = _list_near_best(allowed, select.within, by_interval=by_interval or bool(select.keep))
    return max(near, key=lambda each: each.general).point


def choose_grid_point(tried: Sequence[Tried], select: SelectSpec) -> dict[str, Any] | None:
    """Without `keep`, general skill is not measured, so the drift stands in for it. It tells a wrecked model from a
    sound one, and does not rank the sound ones."""
    limit = select.max_drift
    if select.keep or limit is None or not tried or any(each.drift is None for each in tried):
        return choose(tried, select)
    near = _list_near_best(tried, select.within, by_interval=True)
    if sound := [each for each in near if _read_drift(each) <= limit]:
        return choose(sound, select)
    return min(near, key=_read_drift).point


def _read_drift(tried: Tried) -> float:
    """One that overflowed is above all."""
    return math.inf if tried.drift is None or math.isnan(tried.drift) else tried.drift


def _list_near_best(tried: Sequence[Tried], within: float, *, by_interval: bool) -> list[Tried]:
    scores = [_rising(each.domain) for each in tried if each.domain is not None]
    if not scores:
        return list(tried)
    best = max(scores, key=lambda score: score.value)
    least = best.value - within
    if by_interval and not within:
        least = min(best.value, best.low)
    return [each for each, score in zip(tried, scores, strict=True) if score.value >= least - 1e-9]  # 0.93 + 0.03


def _rising(score: Score) -> Score:
    """Return a loss negated, so that higher is better for every score."""
    return score if score.higher_is_better else replace(score, value=-score.value, low=-score.high, high=-score.low)


def weigh(tried: Sequence[Tried], select: SelectSpec) -> dict[str, Any] | None:
    """Return the candidate with the best sum of its validation score and its weighted change of general skill, the
    first on a tie."""
    scores = [each.domain for each in tried if each.domain]

    def worth(each: Tried) -> float:
        task = _rate_task(each.domain, scores, select.tie_rows) if each.domain else 0.0
        return round(task + select.weigh * each.general, 9)

    return max(tried, key=worth).point if tried else None


def _rate_task(score: Score, among: Sequence[Score], tie_rows: int) -> float:
    values = [each.value for each in among]
    if score.higher_is_better:
        return min(max(values), score.value + tie_rows / score.n)
    return min(values) / score.value if score.value else 1.0  # a loss has no points: the best loss's share of it


def find_only_sound(drifts: Sequence[float | None], select: SelectSpec) -> int | None:
    """Return the index of the one candidate within `select.max_drift`; None unless all others are known to be above."""
    if not select.weigh or select.max_drift is None or None in drifts:
        return None
    sound = [index for index, drift in enumerate(drifts) if drift is not None and drift <= select.max_drift]
    return sound[0] if len(sound) == 1 else None


def leads(candidate: Tried, tried: Sequence[Tried], tie_rows: int) -> bool:
    """Whether none has a better validation score, beyond a lead that `weigh` takes for noise."""
    if candidate.domain is None:
        return False
    scores = [each.domain for each in tried if each.domain]
    best = max(_rate_task(score, scores, tie_rows) for score in scores)
    return _rate_task(candidate.domain, scores, tie_rows) >= best - 1e-9


def general_scores(scores: Sequence[Score]) -> dict[str, float]:
    """Map each general benchmark to its score on the items set aside for selection. Raises UserError for a benchmark
    where lower is better."""
    own = [score for score in scores if score.benchmark != whole(score.benchmark)]
    primary = [score for score in own if score.metric == score.settings["primary_metric"]]
    if falling := [whole(score.benchmark) for score in primary if not score.higher_is_better]:
        raise UserError(f"train.select.keep: lower is better for {falling[0]}, so it has no mean with the others")
    return {whole(score.benchmark): score.value for score in primary}


def general_mean(scores: Sequence[Score]) -> float:
    return fmean(general_scores(scores).values())


def general_change(scores: Mapping[str, float], base: Mapping[str, float], *, with_gains: bool) -> float:
    """Return the mean change on the benchmarks of `base`; 0 if it has none."""
    changes = [scores[name] - before for name, before in base.items()]
    return fmean(change if with_gains else min(0.0, change) for change in changes) if changes else 0.0
