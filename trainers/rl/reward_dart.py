"""The reward of a mapper that adapts demonstrations to the model that will learn from them (DART, arXiv:2605.26924).

We have no access to the paper's formula; its abstract names a distribution-alignment reward and an anti-cheating
penalty. This is our own formulation of those, with RLT's learnability (arXiv:2506.08388) as an option. x is the
question, y the original demonstration, y' the rewrite, a the answer, π₀ the frozen target that sees only the question,
and ℓ(y|x) = (1/|y|) Σ_t log π₀(y_t | x, y_<t):

    R = g · (1 + w_A · A + w_L · L) - Σ_j c_j · P_j
    A = z / (1 + |z|),  z = (ℓ(y'|x) - ℓ(y|x)) / s       s: robust_scale of ℓ(y|x) over the training rows
    L = clip( log π₀(a | x, reasoning of y') - log π₀(a | x), -5, 5 ) / 5        means over the answer's tokens

g is 1 if y' gives the required answer, else 0, which leaves only the penalties. A measures the gain over the original,
so an unchanged text scores exactly 0. The penalties P_j in [0, 1] (trainers/rl/penalties.py and `easy` below) punish
changes that raise the likelihood without improving the demonstration.

A is not clipped: uniform demonstrations have a small s, and a clip would give nearly every rewrite -1 and rank none.
"""

import math
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

PENALTIES = ("leak", "length", "repetition", "copy", "meta", "skip", "easy")


@dataclass(frozen=True)
class Weights:
    """w_A, w_L and the costs c_j by the penalty's name."""

    alignment: float
    learnability: float
    costs: Mapping[str, float]


def robust_scale(values: Sequence[float], floor: float = 0.05) -> float:
    """Return 1.4826 times the median absolute deviation, at least `floor`: an outlier-robust estimate of the standard
    deviation of normal values."""
    middle = statistics.median(values)
    return max(floor, 1.4826 * statistics.median(abs(value - middle) for value in values))


def alignment(rewritten: float, original: float, scale: float) -> float:
    """A, from the mean log-likelihoods of y' and y."""
    gain = (rewritten - original) / scale
    return gain / (1 + abs(gain))


def learnability(after: float, before: float, most: float = 5.0) -> float:
    """L, from the answer's mean log-likelihood after the reasoning of y' and right after the question."""
    return min(most, max(-most, after - before)) / most


def easy(rewritten: float, bound: float | None) -> float:
    """Return 1 if y' is suspiciously likely: likelier per token than `bound`, the 95th percentile of the target's own
    correct answers. Returns 0 without a bound."""
    return float(bound is not None and rewritten > bound)


def percentile(values: Sequence[float], share: float) -> float:
    """The smallest value that at least `share` of the values do not exceed (nearest rank)."""
    return sorted(values)[max(1, math.ceil(share * len(values))) - 1]


def reward(gate: bool, a: float, learn: float, penalties: Mapping[str, float], weights: Weights) -> float:
    """Return R. `a` and `learn` are ignored if `gate` is false."""
    value = 1.0 + weights.alignment * a + weights.learnability * learn if gate else 0.0
    return value - sum(weights.costs[name] * penalty for name, penalty in penalties.items())
