"""Does a cheap measure predict forgetting? Regress and rank-correlate each trained checkpoint's forgetting against
measures of the checkpoint or its data.

Two questions are kept apart. Measures of the trained model (forward KL) may explain forgetting; measures of the refined
data, taken before training, may forecast it. For both, a method's runs count as one observation: otherwise anything
that distinguishes methods would "explain" their forgetting once per seed. So all statistics use per-method means, and n
is the number of methods.
"""

import itertools
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from statistics import fmean

import numpy as np
from scipy import optimize
from scipy import stats as distributions

from evals.compare.items import BASE, arm, read
from refinery.records import SOURCE
from refinery.spec.spec import Spec
from refinery.store.history import latest
from refinery.store.store import Row, Store

ON_MODEL = ("forward_kl", "reverse_kl", "forward_kl_sequence", "reverse_kl_sequence")
"""Measured on the trained model (trainers/watch/probes.py), at the last probe."""

ON_DATA = ("nll", "nll_change", "length_shift", "embedding_to_own", "embedding_moved")
"""Measured on what it was trained on (refinery/diagnostics), before training:

    nll               the base's NLL of the answers, in nats per token
    nll_change        its change from the raw answers
    length_shift      |log of the ratio of mean lengths|, in words, against the raw answers
    embedding_to_own  MMD² between the answers and the base's own
    embedding_moved   1 - mean cosine of raw and refined answers
"""


@dataclass(frozen=True, slots=True)
class Observation:
    """One trained checkpoint."""

    method: str
    seed: int
    forgotten: float
    """General mean of the base minus its own, as a fraction: above 0 is forgetting."""
    measures: dict[str, float]
    """Name (of ON_MODEL and ON_DATA) to value, where it is known."""


@dataclass(frozen=True, slots=True)
class Fit:
    """forgotten = intercept + slopes · measures, by least squares over the means of methods."""

    measures: tuple[str, ...]
    n: int
    """Methods."""
    values: int
    """Number of distinct points in the measures; a line fits any two."""
    intercept: float
    slopes: tuple[float, ...]
    r2: float
    low: float
    high: float
    """95% interval of R² (noncentral F, measures taken as given)."""
    p: float
    """p value of all slopes being zero."""
    r2_left_out: float
    """Leave-one-out R² over methods: below 0 is worse than predicting the others' mean. NaN if the others do not
    determine the line."""


@dataclass(frozen=True, slots=True)
class Ranked:
    """Agreement of two rankings."""

    n: int
    spearman: float
    kendall: float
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


def regress(measures: Mapping[str, Sequence[float]], outcome: Sequence[float]) -> Fit | None:
    """Fit by least squares. `measures` maps a name to one value per method. None if there are too few methods (two more
    than the number of coefficients are needed), or a measure or the outcome is constant."""
    names = tuple(measures)
    y = np.asarray(outcome, dtype=float)
    x = np.column_stack([np.ones(len(y)), *(np.asarray(measures[name], dtype=float) for name in names)])
    n, k = x.shape
    if n < k + 2 or np.linalg.matrix_rank(x) < k or np.ptp(y) == 0:
        return None
    weights = np.linalg.lstsq(x, y, rcond=None)[0]
    left = y - x @ weights
    r2 = 1 - float((left**2).sum() / ((y - y.mean()) ** 2).sum())
    f = r2 / (k - 1) / ((1 - r2) / (n - k)) if r2 < 1 else math.inf
    return Fit(
        names,
        n,
        len(np.unique(x.round(9), axis=0)),
        float(weights[0]),
        tuple(map(float, weights[1:])),
        r2,
        *r2_interval(r2, n, k - 1),
        float(distributions.f.sf(f, k - 1, n - k)),
        _left_out(x, y, left),
    )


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


def _left_out(x: np.ndarray, y: np.ndarray, left: np.ndarray) -> float:
    """1 - (squared leave-one-out errors of the fit) / (the same for the others' mean). Needs only the full fit: a
    case's leave-one-out error is its residual (`left`) divided by one minus its leverage."""
    own = 1 - np.einsum("ij,ji->i", x, np.linalg.pinv(x))
    if own.min() < 1e-9:
        return math.nan
    n = len(y)
    return 1 - float(((left / own) ** 2).sum() / (((y - y.mean()) * n / (n - 1)) ** 2).sum())


def ranked(forecast: Sequence[float], outcome: Sequence[float], draws: int = 20_000, seed: int = 0) -> Ranked | None:
    """Return rank correlations; None for fewer than three pairs, or if one side is all ties."""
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
    return Ranked(len(x), rho, float(distributions.kendalltau(x, y).statistic), p)


@dataclass(frozen=True)
class Predictions:
    observations: list[Observation]
    explained: dict[str, Fit]
    """Measure to its fit, over all methods that have it; "all of the model" and "all of the data" take several."""
    forecast: dict[str, Ranked]
    """Measure of ON_DATA to its rank correlation over methods with what they then forgot."""
    notes: list[str] = field(default_factory=list)


def predictions(observations: Sequence[Observation]) -> Predictions:
    """Compute every fit and rank correlation that the observations allow, with notes on the others."""
    explained, forecast, notes = {}, {}, []
    for name in (*ON_MODEL, *ON_DATA):
        known = [each for each in observations if name in each.measures]
        if not known:
            continue
        fit = _fit((name,), known)
        if fit is None:
            notes.append(f"{name}: a line needs four methods or more that differ in it")
        else:
            explained[name] = fit
        if name in ON_DATA:
            measures, forgotten = _by_method([name], known)
            found = ranked(measures[name], forgotten)
            if found is None:
                notes.append(f"{name}: a forecast needs three methods whose data differ in it")
            else:
                forecast[name] = found
    for label, names in (("all of the model", ON_MODEL[:2]), ("all of the data", ON_DATA)):
        there = tuple(name for name in names if name in explained)
        known = [each for each in observations if all(name in each.measures for name in there)]
        fit = _fit(there, known) if len(there) > 1 else None
        if fit is not None:
            explained[label] = fit
    return Predictions(list(observations), explained, forecast, notes)


def _fit(names: Sequence[str], known: Sequence[Observation]) -> Fit | None:
    return regress(*_by_method(names, known))


def _by_method(names: Sequence[str], known: Sequence[Observation]) -> tuple[dict[str, list[float]], list[float]]:
    """Return the measures and the forgetting, each averaged over a method's runs."""
    own: dict[str, list[Observation]] = {}
    for each in known:
        own.setdefault(each.method, []).append(each)
    measures = {name: [fmean(each.measures[name] for each in some) for some in own.values()] for name in names}
    return measures, [fmean(each.forgotten for each in some) for some in own.values()]


# ---- from the store


def collect(store: Store, spec: Spec) -> tuple[list[Observation], list[str]]:
    """An observation for every final checkpoint with a comparable score on every general benchmark; and notes."""
    if spec.train is None or spec.evaluate is None or not spec.evaluate.general:
        return [], ["the spec trains nothing or names no general benchmarks"]
    complete = [row for row in store.checkpoints() if row["status"] == "complete"]
    if spec.point.keys:  # other matrix points reuse the same method names and seeds
        own = {cell["checkpoint"] for cell in store.cells(spec.point.id)}
        complete = [row for row in complete if row["role"] == "base" or row["fingerprint"] in own]
    finals = [row for row in complete if row["role"] == "final" and row["name"] in spec.train.methods]
    bases = [row for row in complete if row["role"] == "base"]
    if not finals or not bases:
        return [], ["nothing is trained, or the base is not evaluated"]
    names = {f"{row['name']}\t{row['seed']}": row for row in finals}
    arms = [arm(store, BASE, bases[-1:]), *(arm(store, name, [row]) for name, row in names.items())]
    loaded = read(arms, dict.fromkeys(spec.evaluate.general, "general")).rising()
    on_data = _data_measures(store, spec)
    found, notes = [], [note.replace("\t", " seed ") for note in loaded.notes]
    for name, row in names.items():
        if loaded.found and all(name in panel.values for panel in loaded.found):
            lost = [float(panel.values[BASE].mean() - panel.values[name].mean()) for panel in loaded.found]
            data = spec.train.methods[row["name"]].data or spec.train.data
            measures = {**_model_measures(store, row), **on_data.get(data, {})}
            found.append(Observation(row["name"], row["seed"], float(np.mean(lost)), measures))
    return found, notes


def _model_measures(store: Store, row: Row) -> dict[str, float]:
    last = {each["name"]: each["value"] for each in store.training_metrics(row["fingerprint"])}  # in order of steps
    return {name: float(last[name]) for name in ON_MODEL if last.get(name) is not None}


def _data_measures(store: Store, spec: Spec) -> dict[str, dict[str, float]]:
    """Step name to the measures of its rows against the raw answers; the source's are those of the raw side."""
    found: dict[str, dict[str, float]] = {}
    for step in latest(store, [SOURCE, *spec.graph]):
        rows = {row["name"]: row["value"] for row in store.diagnostics(step["fingerprint"]) if row["value"] is not None}
        if not rows:
            continue
        ratio = rows.get("words_ratio")
        sides = {
            "nll": (rows.get("nll_raw"), rows.get("nll_refined")),
            "nll_change": (0.0, rows.get("nll_change")),
            "length_shift": (0.0, abs(math.log(ratio)) if ratio else None),
            "embedding_to_own": (rows.get("own_mmd2_raw"), rows.get("own_mmd2_refined")),
            "embedding_moved": (0.0, 1 - rows["cosine_mean"] if "cosine_mean" in rows else None),
        }
        for name, (raw, refined) in sides.items():
            if refined is not None:
                found.setdefault(step["name"], {})[name] = float(refined)
                if raw is not None:
                    found.setdefault(SOURCE, {}).setdefault(name, float(raw))
    return found
