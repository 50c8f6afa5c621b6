"""Intervals of R² and of a rank correlation, for the pages of the benches."""

import itertools
import math
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from scipy import optimize
from scipy import stats as distributions


@dataclass(frozen=True, slots=True)
class Ranked:
    """Agreement of two rankings."""

    n: int
    spearman: float
    p: float
    """Two-sided p value of the Spearman correlation: exact for n up to 8, else from random permutations."""

    @property
    def interval(self) -> tuple[float, float]:
        """95% interval of the Spearman correlation, by Fisher's z with the variance of Bonett and Wright (2000). A
        perfect ranking is reduced by half an adjacent swap, to keep z finite."""
        if self.n <= 3:
            return -1.0, 1.0
        most = 1 - 6 / (self.n**3 - self.n)
        z = math.atanh(max(-most, min(most, self.spearman)))
        half = float(distributions.norm.ppf(0.975)) * math.sqrt((1 + self.spearman**2 / 2) / (self.n - 3))
        return min(self.spearman, math.tanh(z - half)), max(self.spearman, math.tanh(z + half))


def ranked(forecast: Sequence[float], outcome: Sequence[float], draws: int = 20_000, seed: int = 0) -> Ranked | None:
    """Return the rank correlation; None for fewer than three pairs, or if one side is all ties."""
    x, y = (distributions.rankdata(np.asarray(side, dtype=float)) for side in (forecast, outcome))
    if len(x) < 3 or np.ptp(x) == 0 or np.ptp(y) == 0:
        return None
    a, b = ((side - side.mean()) / side.std() / math.sqrt(len(side)) for side in (x, y))
    rho = float(a @ b)
    if len(x) <= 8:
        orders = np.array(list(itertools.permutations(range(len(x)))))
        extreme = np.abs(a[orders] @ b) >= abs(rho) - 1e-12
        p = float(extreme.mean())
    else:
        rng = np.random.default_rng(seed)
        extreme = np.abs(rng.permuted(np.tile(a, (draws, 1)), axis=1) @ b) >= abs(rho) - 1e-12
        p = (1 + float(extreme.sum())) / (1 + draws)
    return Ranked(len(x), rho, p)


def r2_interval(r2: float, n: int, slopes: int, confidence: float = 0.95) -> tuple[float, float]:
    """Confidence interval of R²: all noncentralities under which the observed F is not too extreme (Steiger & Fouladi
    1992)."""
    if r2 >= 1:
        return 1.0, 1.0
    df, half = n - slopes - 1, (1 - confidence) / 2
    f = r2 / slopes / ((1 - r2) / df)

    def end(share: float) -> float:
        def gap(noncentrality: float) -> float:
            return float(distributions.ncf.cdf(f, slopes, df, noncentrality)) - share

        if float(distributions.f.cdf(f, slopes, df)) <= share:
            return 0.0
        high = 1.0
        while gap(high) > 0 and high < 1e7:
            high *= 2
        noncentrality = optimize.brentq(gap, 1e-12, high)
        return float(noncentrality / (noncentrality + n))

    return end(1 - half), end(half)
