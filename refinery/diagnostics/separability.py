"""Can a classifier tell the sides apart? A two-sample test for any kind of difference (Lopez-Paz, Oquab 2017).

Cross-validated area under the ROC curve of a logistic regression on words and word pairs: 0.5 means that it cannot.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np

from refinery.diagnostics._numbers import Meanings, Row, missing_extra, row, t_975, wilson
from refinery.diagnostics._pairs import Pairs
from refinery.text.words import is_unspaced, words

VERSION = 1
NEEDS, USES, LIBRARIES = (), ("own",), ("sklearn",)

LIMIT = 1000
FOLDS = 5
LEAST = 20
"""Minimum number of pairs for training the classifier."""

MEANINGS: Meanings = {
    "raw_refined": ("AUC, references against responses", "0.5 cannot tell them apart, 1 always can."),
    "own_raw": ("AUC, references against the model's own", "0.5: references read like the model's own."),
    "own_refined": (
        "AUC, responses against the model's own",
        "Nearer to 0.5 than the references': closer to its own style.",
    ),
}


def measure(pairs: Pairs, *, own: Any = None, seed: int = 0) -> list[Row]:
    """Rows of the family "separability": raw_refined and, with the base model's `own` answers, own_raw, own_refined.

    Both texts of a pair are in the same fold, so that their shared subject gives no clue. The value is the mean AUC
    over folds; its interval treats pairs as the independent units (the AUC's influence function, DeLong et al. 1988,
    summed within pairs). The detail lists the highest-weighted words for each side.
    """
    chosen = pairs.sample(LIMIT, seed)
    rows = [_row("raw_refined", [p.raw for p in chosen], [p.refined for p in chosen], seed)]
    if own is not None:
        asked = [p for p in chosen if p.id in own.texts]
        texts = [own.texts[p.id] for p in asked]
        rows.append(_row("own_raw", texts, [p.raw for p in asked], seed))
        rows.append(_row("own_refined", texts, [p.refined for p in asked], seed))
    return rows


def _row(name: str, zeros: list[str], ones: list[str], seed: int) -> Row:
    n = len(zeros)
    if missing := missing_extra("sklearn"):
        return row("separability", name, None, n, note=missing)
    if n < LEAST:
        return row("separability", name, None, n, note=f"needs {LEAST} pairs")
    fold = np.random.default_rng(seed).permutation(n) % FOLDS
    try:
        scores = _scores(zeros, ones, fold)
        words = _telling(zeros, ones)
    except ValueError as error:  # no word left in any text
        return row("separability", name, None, n, note=f"no words to learn from ({error})")
    value, influence = areas(*scores, fold)
    half = t_975(n - 1) * float(np.std(influence, ddof=1)) / n**0.5
    interval = (max(0.0, value - half), min(1.0, value + half))
    if half < 1e-9:  # perfect separation: zero variance, but not certainty
        interval = wilson(value * n, n)
    return row("separability", name, value, n, interval, words=words)


def areas(zeros: np.ndarray, ones: np.ndarray, fold: np.ndarray) -> tuple[float, np.ndarray]:
    """Return (mean AUC over folds, each pair's influence on it) from both sides' scores (n,) and their folds (n,).

    Within a fold the AUC is the share of correctly ordered (zero, one) combinations, with ties counted half. A pair's
    influence is the sum of those shares for its own two scores, centred.
    """
    influence, total = np.zeros(len(zeros)), 0.0
    for each in np.unique(fold):
        at = np.flatnonzero(fold == each)
        a, b = zeros[at], ones[at]
        above = (_share_below(np.sort(a), b), 1 - _share_below(np.sort(b), a))
        area = float(above[0].mean())
        total += area * len(at) / len(zeros)
        influence[at] = (above[0] - area) + (above[1] - area)
    return total, influence


def _share_below(ordered: np.ndarray, values: np.ndarray) -> np.ndarray:
    both = np.searchsorted(ordered, values, "left") + np.searchsorted(ordered, values, "right")
    return both / (2 * len(ordered))


def _features(texts: Sequence[str]) -> tuple[Any, Any]:
    from sklearn.feature_extraction.text import TfidfVectorizer

    vectorizer = TfidfVectorizer(
        tokenizer=_tokens, token_pattern=None, ngram_range=(1, 2), min_df=2, max_features=20_000, sublinear_tf=True
    )
    return vectorizer, vectorizer.fit_transform(texts)


def _tokens(text: str) -> list[str]:
    """Return words of two letters or more, and single characters of languages written without spaces."""
    return [word for word in words(text) if len(word) > 1 or is_unspaced(word)]


def _scores(zeros: list[str], ones: list[str], fold: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    """Decision values of each text by a classifier that saw neither it nor the other text of its pair."""
    from sklearn.linear_model import LogisticRegression

    found = np.zeros(len(zeros)), np.zeros(len(ones))
    for each in np.unique(fold):
        out, rest = np.flatnonzero(fold == each), np.flatnonzero(fold != each)
        vectorizer, features = _features([zeros[i] for i in rest] + [ones[i] for i in rest])
        model = LogisticRegression(max_iter=1000).fit(features, np.repeat([0, 1], len(rest)))
        for side, texts in zip(found, (zeros, ones), strict=True):
            side[out] = model.decision_function(vectorizer.transform([texts[i] for i in out]))
    return found


def _telling(zeros: list[str], ones: list[str]) -> list[list[str]]:
    """Return the eight highest-weighted words or word pairs for each side."""
    from sklearn.linear_model import LogisticRegression

    vectorizer, features = _features([*zeros, *ones])
    model = LogisticRegression(max_iter=1000).fit(features, np.repeat([0, 1], len(zeros)))
    names, order = vectorizer.get_feature_names_out(), np.argsort(model.coef_[0], kind="stable")
    sides = [i for i in order[:8] if model.coef_[0][i] < 0], [i for i in order[::-1][:8] if model.coef_[0][i] > 0]
    return [[str(names[i]) for i in side] for side in sides]
