"""The benches' correlations against scipy and simulation."""

import numpy as np
import pytest
from scipy import stats as scipy_stats

from tests.bench.correlations import r2_interval, ranked

pytestmark = pytest.mark.slow


def test_the_interval_of_r2_holds_it() -> None:
    """Measures as given, noise drawn anew: the population's share is lambda / (lambda + n)."""
    rng = np.random.default_rng(2)
    x = rng.normal(0, 1, 15)
    x -= x.mean()
    held, noise = 0, 0.8
    signal = float((x**2).sum()) / noise**2
    truth = signal / (signal + 15)
    for _ in range(400):
        low, high = r2_interval(np.corrcoef(x, x + rng.normal(0, noise, 15))[0, 1] ** 2, 15, 1)
        held += low <= truth <= high
    assert 0.92 <= held / 400 <= 0.98


def test_the_interval_of_nothing_begins_at_zero() -> None:
    low, high = r2_interval(0.01, 12, 1)
    assert low == 0.0 and 0.1 < high < 0.6
    assert r2_interval(0.97, 30, 1)[0] > 0.9


@pytest.mark.parametrize("n", [5, 6, 30])
def test_a_ranking_is_scipys(n: int) -> None:
    rng = np.random.default_rng(n)
    x = rng.integers(0, 6, n).astype(float)
    y = x + rng.normal(0, 2, n)
    found = ranked(x, y)
    assert found is not None
    assert found.spearman == pytest.approx(scipy_stats.spearmanr(x, y).statistic)
    oracle = scipy_stats.permutation_test(
        (x,), lambda s: abs(scipy_stats.spearmanr(s, y).statistic), permutation_type="pairings",
        alternative="greater", n_resamples=np.inf if n <= 7 else 3000, rng=0,
    )  # fmt: skip
    assert found.p == pytest.approx(oracle.pvalue, abs=1e-9 if n <= 7 else 0.02)


@pytest.mark.parametrize(("n", "pearson"), [(5, 0.0), (6, 0.8), (18, 0.5)])
def test_the_interval_of_a_ranking_holds_the_truth(n: int, pearson: float) -> None:
    truth = 6 / np.pi * np.arcsin(pearson / 2)  # Spearman's of a bivariate normal
    worlds = np.random.default_rng(n).multivariate_normal([0, 0], [[1, pearson], [pearson, 1]], (300, n))
    ends = [ranked(*world.T, draws=1).interval for world in worlds]
    assert 0.92 <= np.mean([low <= truth <= high for low, high in ends]) < 1


def test_no_ranking_of_two_or_of_ties() -> None:
    assert ranked([1, 2], [1, 2]) is None and ranked([1, 1, 1], [1, 2, 3]) is None
