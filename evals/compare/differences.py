"""One model minus another, on a benchmark or on a mean. Tables, gates and the verdict all read this one record."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean

import numpy as np

from evals import stats
from evals.compare import estimates
from evals.compare.changes import changed_items
from evals.compare.items import Panel, align_items
from evals.stats.means import around


@dataclass(frozen=True)
class Difference:
    before: float
    after: float
    change: stats.Mean
    n_items: int
    flips: stats.Changes | None = None
    """Only where McNemar's test is exact: one pair of runs, on independent items that pass or fail."""

    def find_p(self, *, of_gain: bool = False) -> float:
        """Return the one-sided p value of a loss, or of a gain; 1 if the scores moved the other way."""
        if not (self.change.value > 0 if of_gain else self.change.value < 0):
            return 1.0
        return (self.flips.mcnemar if self.flips else self.change.p) / 2

    @property
    def largest_loss(self) -> float:
        """By the lower end of the 95% interval."""
        return min(self.before, max(0.0, -self.change.low))

    def shows_drop(self, margin: float) -> bool:
        return self.before - self.after > margin / 2


class Differences:
    """Measures each difference once, however many tables and verdicts ask for it."""

    def __init__(self, seed: int = 0, draws: int = stats.DRAWS):
        self.seed, self._draws = seed, draws
        self._cached: dict[tuple[object, ...], tuple[Difference, Sequence[Panel]]] = {}
        """It holds the panels too, so that their ids stay theirs."""

    def measure(self, panels: Sequence[Panel], model: str, reference: str) -> Difference:
        """Benchmarks weigh equally. Of a staged skill, the items count that both models were asked."""
        key = (model, reference, *map(id, panels))
        if key not in self._cached:
            self._cached[key] = self._compute(align_items(panels, [model, reference]), model, reference), tuple(panels)
        return self._cached[key][0]

    def _compute(self, panels: Sequence[Panel], model: str, reference: str) -> Difference:
        blocks = estimates.blocks(panels, [model, reference], estimates.difference)
        change = stats.crossed(blocks, seed=self.seed, draws=self._draws)
        before, after = (estimates.level(panels, name) for name in (reference, model))
        return Difference(before, after, change, estimates.count_items(panels), _count_flips(panels, model, reference))


def _count_flips(panels: Sequence[Panel], model: str, reference: str) -> stats.Changes | None:
    if len(panels) > 1 or panels[0].clusters is not None:
        return None
    runs = np.concatenate([panels[0].values[name] for name in (reference, model)])
    if len(runs) > 2 or not np.isin(runs, (0.0, 1.0)).all():
        return None
    return stats.Changes(*changed_items(runs[0], runs[1]).counts)


def subtract_means(before: float, after: float, se: float, n_items: int, df: float = math.inf) -> Difference:
    """For scores without items. `se`: of the difference; if it is not finite, nothing can be decided."""
    if math.isfinite(se):
        return Difference(before, after, around(after - before, se, df, 0.95), n_items)
    return Difference(before, after, stats.Mean(after - before, -math.inf, math.inf, math.inf, 1.0, 1.0), n_items)


def average_differences(parts: Sequence[Difference]) -> Difference:
    """Return the mean of benchmarks that cannot be resampled together, taken as independent samples."""
    before, after = fmean(part.before for part in parts), fmean(part.after for part in parts)
    se = math.hypot(*(part.change.se for part in parts)) / len(parts)
    return subtract_means(before, after, se, sum(part.n_items for part in parts), min(p.change.df for p in parts))
