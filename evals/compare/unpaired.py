"""Compare scores that came without their items, as lm-eval's do by default: by their means and standard errors."""

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from statistics import fmean, variance

from evals.compare.comparable import alike, counting, judge
from evals.compare.differences import Difference, subtract_means
from evals.compare.items import Arm, Scores
from refinery.errors import UserError
from refinery.records import Score

UNPAIRED = "unpaired, as there are no per-item scores"
NO_ERROR = "no interval, as no standard error was recorded"


@dataclass(frozen=True)
class UnpairedDifference:
    difference: Difference
    like: Score
    warnings: tuple[str, ...]


def compare_unpaired(
    benchmark: str, first: Arm, second: Arm, scores: Scores, accept: Collection[str]
) -> UnpairedDifference:
    """Raises UserError if a run lacks the score, or was measured otherwise."""
    for arm in (first, second):
        if not all(benchmark in scores[run] for run in arm.runs):
            raise UserError(f"{arm.name} has no score on it")
    like, _ = counting(scores[first.runs[0]][benchmark], [scores[run][benchmark] for run in second.runs])
    assert like is not None
    sides = {arm.name: [alike(scores[run][benchmark], like) for run in arm.runs] for arm in (first, second)}
    warnings = [UNPAIRED]
    for name, score in ((name, score) for name, side in sides.items() for score in side):
        verdict = judge(score, like, same_questions=_has_same_task(score, like)).without(accept)
        if verdict.refused:
            raise UserError(f"not comparable: {name} has {verdict.words} ({first.name})")
        if not math.isfinite(score.value):
            raise UserError(f"{name} has no number for {score.metric}")
        warnings += verdict.warnings.values()
        warnings += [f"{name} has {score.n:,} items, {first.name} {like.n:,}"] if score.n != like.n else []
    before, after = (fmean(score.value for score in side) for side in sides.values())
    se, df = _estimate_error(list(sides.values()))
    warnings += [] if math.isfinite(se) else [NO_ERROR]
    return UnpairedDifference(subtract_means(before, after, se, like.n, df), like, tuple(dict.fromkeys(warnings)))


def _has_same_task(score: Score, like: Score) -> bool:
    return "task_config" in like.settings and score.settings.get("task_config") == like.settings["task_config"]


def _estimate_error(sides: Sequence[Sequence[Score]]) -> tuple[float, float]:
    """Return the standard error and Satterthwaite's degrees of freedom. A side's seeds share their items, so more seeds
    do not shrink the items' part."""
    by_items = sum(fmean(((score.high - score.low) / (2 * 1.96)) ** 2 for score in side) for side in sides)
    by_seeds = [(variance(s.value for s in side) / len(side), len(side) - 1) for side in sides if len(side) > 1]
    total = by_items + sum(part for part, _ in by_seeds)
    doubt = sum(part**2 / df for part, df in by_seeds)
    return math.sqrt(total), total**2 / doubt if doubt else math.inf
