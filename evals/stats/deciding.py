"""From intervals to decisions: families of tests, claims of "no worse", and the smallest detectable difference."""

import math
from collections.abc import Sequence

from scipy import stats as distributions
from statsmodels.stats.multitest import multipletests

from evals.stats.means import Mean
from refinery.graph.garbage import few_collections


def holm(p_values: Sequence[float]) -> list[float]:
    """Holm's adjusted p values, in the order given: reject where one is at most the family's level."""
    if not len(p_values):
        return []
    with few_collections():  # statsmodels collects garbage in each call
        return multipletests(p_values, method="holm")[1].tolist()


def noninferiority(difference: Mean, margin: float) -> float:
    """One-sided p value of "worse by `margin` or more": small means not worse by that much. This is only the lower of
    the two one-sided tests of equivalence (TOST, Schuirmann 1987): a model that became better has not forgotten
    either."""
    return difference.tail(difference.value + margin)


def detectable(se: float, df: float = math.inf, power: float = 0.8, confidence: float = 0.95) -> float:
    """The smallest true difference that a comparison with this standard error finds with this power."""
    return se * float(distributions.t.ppf((1 + confidence) / 2, df) + distributions.t.ppf(power, df))


def detectable_by(difference: Mean, power: float = 0.8, confidence: float = 0.95) -> float:
    """`detectable` for a finished comparison; printed next to a non-significant difference."""
    if math.isnan(difference.se):
        return math.nan
    half = (difference.high - difference.low) / 2
    return max(difference.reach((1 + confidence) / 2), half) + difference.reach(power)
