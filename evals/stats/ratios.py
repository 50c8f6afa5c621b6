"""Ratios of two estimates that are both uncertain, by Fieller's theorem."""

import math
from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from evals.stats.crossing import Block, moments
from evals.stats.means import Ratio, quantile_z, too_few


def fieller(numerator: float, denominator: float, covariance: np.ndarray, errors: float) -> Ratio:
    """All r for which numerator - r * denominator lies within `errors` standard errors of zero.

    `covariance` (2, 2) is that of the two estimates. If the denominator is indistinguishable from zero the set is
    unbounded: no interval is given then, because any end would be made up.
    """
    q = errors**2
    a = denominator**2 - q * covariance[1, 1]
    b = numerator * denominator - q * covariance[0, 1]
    c = numerator**2 - q * covariance[0, 0]
    value = numerator / denominator if denominator else math.nan
    if a <= 0:
        return Ratio(value, math.nan, math.nan, False)
    root = math.sqrt(max(0.0, b * b - a * c))
    return Ratio(value, (b - root) / a, (b + root) / a, True)


def crossed_ratio(blocks: Sequence[Block], confidence: float = 0.95) -> Ratio:
    """Ratio of the two quantities in blocks of shape (seeds, items, 2), summed over blocks, by Fieller.

    Pooling is a ratio of sums, never a mean of ratios: with little damage on one benchmark its own ratio is noise. The
    covariance is that of `moments`, over seeds and items, and the critical value comes from the t-type interval of the
    crossed mean, so that few seeds widen the interval.
    """
    m = moments(blocks)
    numerator, denominator = (float(x) for x in m.estimate)
    if denominator == 0 or any(too_few(b.clusters) for b in blocks):
        return Ratio(numerator / denominator if denominator else math.nan, math.nan, math.nan, False)
    axes = np.array([[1.0, -numerator / denominator], [0.0, 1.0]])  # numerator - ratio * denominator; denominator
    turned = moments([replace(b, values=np.asarray(b.values, dtype=float) @ axes.T) for b in blocks])
    spreads = [spread for spread in (turned.spread(0), turned.spread(1)) if spread.se > 0]
    errors = max((s.reach((1 + confidence) / 2) / s.se for s in spreads), default=quantile_z(confidence))
    unseen = np.diag([float(turned.unseen[0]), 0.0])  # other items may differ even if none of these do
    return fieller(numerator, denominator, m.covariance + unseen, errors)
