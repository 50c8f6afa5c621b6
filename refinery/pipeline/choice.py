"""Choose a grid point or a method: by its domain score and, with `train.select.keep`, by the general skill it keeps."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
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


def choose(
    found: Sequence[Tried], select: SelectSpec, *, by_interval: bool = False
) -> tuple[dict[str, Any] | None, str]:
    """Return the settings that `select` prefers (the first on a tie) and any warning. The settings are None if nothing
    was trained. `by_interval`: a score inside the best one's interval is near enough, unless `select.within` is set."""
    if not found:
        return None, ""
    allowed = [each for each in found if select.floor is None or each.general >= select.floor - 1e-9]
    left = allowed or found
    near = left
    if scores := [_rising(each.domain) for each in left if each.domain is not None]:
        best = max(scores, key=lambda score: score.value)
        by_interval = (by_interval or bool(select.keep)) and not select.within
        least = min(best.value, best.low) if by_interval else best.value - select.within
        near = [each for each, score in zip(left, scores, strict=True) if score.value >= least - 1e-9]  # 0.93 + 0.03
    chosen = max(near, key=lambda each: each.general)
    told = (
        "" if allowed else f"every point is below select.floor; the one that is taken changes by {chosen.general:+.3f}"
    )
    return chosen.point, told


def _rising(score: Score) -> Score:
    """Return a loss negated, so that higher is better for every score."""
    return score if score.higher_is_better else replace(score, value=-score.value, low=-score.high, high=-score.low)


def general_mean(scores: Sequence[Score]) -> float:
    """Return the mean score over the general benchmarks, each on the items set aside for selection. Raises UserError
    for a benchmark where lower is better."""
    own = [score for score in scores if score.benchmark != whole(score.benchmark)]
    primary = [score for score in own if score.metric == score.settings["primary_metric"]]
    if falling := [whole(score.benchmark) for score in primary if not score.higher_is_better]:
        raise UserError(f"train.select.keep: lower is better for {falling[0]}, so it has no mean with the others")
    return fmean(score.value for score in primary)
