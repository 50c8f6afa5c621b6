"""How far the responses lie from the references in the space of a sentence encoder.

At most 2,000 rows are drawn, by id. An answer that is identical on both sides is not embedded: its cosine is 1, and the
distances between the two sets are over the answers that differ. `diagnose` and `diff` store the embeddings that they
compute. The viewer computes those that the store lacks in memory, so its cosines appear after the rest.
"""

import math
from typing import Any

import numpy as np

from refinery.diagnostics._numbers import (
    PERMUTATIONS,
    Meanings,
    Row,
    exchanges,
    histogram,
    mean_row,
    p_value,
    quantiles,
    row,
)
from refinery.diagnostics._pairs import Pair, Pairs
from refinery.diagnostics._progress import encode_texts

VERSION = 4
NEEDS, USES, LIBRARIES = ("encoder",), ("own",), ()

MEANINGS: Meanings = {
    "cosine_mean": ("cosine of reference and response, mean", "1 same meaning; blind to a flipped number or negation."),
    "cosine_p05": ("cosine, 5th percentile", "The rows to read first: one in twenty lies below."),
    "cosine_median": ("cosine, median", "Half of the rows lie above."),
    "cosine_p95": ("cosine, 95th percentile", "Near 1: the step left these answers almost alone."),
    "centroid_shift": ("cosine distance of the two mean vectors", "A small p: the whole set moved, not just rows."),
    "mmd2": ("squared maximum mean discrepancy (MMD²)", "0 same distribution; p says if more than chance."),
    "frechet": ("Fréchet distance of the embeddings", "It is above 0 by chance alone; see its scale."),
    "map": ("the two sets on their first two axes, share shown", "Of all spread, what the map of the two sets shows."),
    "own_mmd2_raw": ("MMD² of references and the model's own", "How far references are from the model's own."),
    "own_mmd2_refined": ("MMD² of responses and the model's own", "Smaller than the references': closer to its style."),
    "own_cosine_raw": ("cosine of reference and the model's own", "How near the model is to the reference unaided."),
    "own_cosine_refined": ("cosine of response and its own", "Above the references': nearer to its words."),
    "own_cosine_change": ("cosine to the model's own answer, change", "Above 0: refining moved towards the model."),
}

LIMIT = 2000
"""Maximum pairs encoded and compared, sampled at random: two cores encode 46 to 78 100-word answers per second."""

FRECHET_EXCHANGES = 5
MIN_HALF = 4
"""Rows in each half of the references, for a scale."""

POINTS = 300
"""Pairs on the map."""


def measure(pairs: Pairs, *, encoder: Any, own: Any = None, seed: int = 0) -> list[Row]:
    """Rows of the family "embedding".

    cosine_* of each pair (mean with t interval, quantiles, histogram); centroid_shift, the cosine distance of the two
    mean vectors; mmd2, the unbiased squared maximum mean discrepancy; frechet, the Fréchet distance of two Gaussians;
    map, the share of variance on the first two principal axes, with the pairs' coordinates in its detail. With the base
    model's `own` answers (example id -> text): mmd2 and cosine of each side with them (own_*).
    A pair of identical texts is not encoded: its cosine is 1, and the measures of the two sets (centroid_shift to map)
    are over the pairs that differ, as their n says. If none differs, those distances are 0.
    A pair with an empty text has no cosine: it is left out of every measure and counted in `detail["empty"]`.
    `encoder` is a refinery.models.encoder.Encoder, or anything whose encode(texts) gives one unit vector per text.
    """
    chosen = pairs.sample(LIMIT, seed)
    differing = [pair for pair in chosen if pair.raw != pair.refined]
    same = sum(pair.raw == pair.refined and bool(pair.raw.strip()) for pair in chosen)
    x, y, _ = _vectors([p.raw for p in differing], [p.refined for p in differing], encoder=encoder)
    rows = _cosines(np.concatenate([np.sum(x * y, axis=1), np.ones(same)]), empty=len(chosen) - len(x) - same)
    if differing or not same:
        rows += [_centroid_shift(x, y, seed), _mmd2(x, y, seed), _frechet(x, y, seed), _map(x, y)]
        _add_scales(rows, x, y, seed)
    else:
        note = "every answer is identical on both sides"
        rows += [row("embedding", name, 0.0, same, p=1.0, note=note) for name in ("centroid_shift", "mmd2")]
        rows += [row("embedding", "frechet", 0.0, same, note=note), row("embedding", "map", None, 0, note=note)]
    return rows if own is None else [*rows, *_own(chosen, own, encoder, seed)]


def _add_scales(rows: list[Row], x: np.ndarray, y: np.ndarray, seed: int) -> None:
    """Add to each measure's detail what it gives for sets whose difference is known: `halves`, two random halves of
    the references; `subjects`, their halves along the axis on which they differ most; and for a cosine `unrelated`,
    answers to different questions."""
    half = len(x) // 2
    if half < MIN_HALF:
        return
    shuffled = np.random.default_rng(seed).permutation(len(x))
    centred = x - x.mean(0)
    by_subject = np.argsort(centred @ np.linalg.eigh(centred.T @ centred)[1][:, -1], kind="stable")
    details = {each["name"]: each["detail"] for each in rows}
    details["cosine_mean"]["unrelated"] = float(np.sum(x[shuffled] * y[np.roll(shuffled, 1)], axis=1).mean())
    for scale, order in (("halves", shuffled), ("subjects", by_subject)):
        one, other = x[order[:half]], x[order[half : 2 * half]]
        details["centroid_shift"][scale] = _centroid_shift(one, other, seed)["value"]
        details["mmd2"][scale] = _mmd2(one, other, seed)["value"]
        if "exchanged" in details["frechet"]:
            details["frechet"][scale] = _frechet_distance(one, other)


def _own(chosen: list[Pair], own: Any, encoder: Any, seed: int) -> list[Row]:
    asked = [pair for pair in chosen if pair.id in own.texts]
    texts = [own.texts[pair.id] for pair in asked]
    x, y, z, empty = _vectors([p.raw for p in asked], [p.refined for p in asked], texts, encoder=encoder)
    rows = []
    for side, vectors in (("raw", x), ("refined", y)):
        rows.append({**_mmd2(vectors, z, seed), "name": f"own_mmd2_{side}"})
        rows.append(mean_row("embedding", f"own_cosine_{side}", np.sum(vectors * z, axis=1), empty=empty))
    change = np.sum((y - x) * z, axis=1)
    return [*rows, mean_row("embedding", "own_cosine_change", change, model=own.model, cut=own.cut)]


def _map(x: np.ndarray, y: np.ndarray) -> Row:
    """Project both sets onto their two joint principal axes: [[raw x, raw y, refined x, refined y], ...]."""
    x, y = x[:POINTS], y[:POINTS]
    n = len(x)
    if n < 3 or x.shape[1] < 2:
        return row("embedding", "map", None, n, note="needs three pairs")
    both = np.vstack([x, y])
    both -= both.mean(0)
    left, size, _ = np.linalg.svd(both, full_matrices=False)
    left *= np.sign(left[np.abs(left).argmax(0), range(left.shape[1])])  # an axis's sign is arbitrary: fix it
    at = np.round(left[:, :2] * size[:2], 4)
    share = float(np.sum(size[:2] ** 2) / max(np.sum(size**2), 1e-300))
    return row("embedding", "map", share, n, points=np.hstack([at[:n], at[n:]]).tolist())


def _vectors(*sides: list[str], encoder: Any) -> Any:
    """Return (n, d) float64 for each side, without rows that have a zero vector, and the number of such rows."""
    if not sides[0]:
        return *(np.zeros((0, 1)) for _ in sides), 0
    vectors = encode_texts(encoder, [text for side in sides for text in side])
    found = [np.array([vectors[text] for text in side]) for side in sides]
    full = np.logical_and.reduce([v.any(axis=1) for v in found])
    return *(v[full] for v in found), int((~full).sum())


def _cosines(cosine: np.ndarray, empty: int) -> list[Row]:
    spread = quantiles(cosine)
    low = max(-1.0, math.floor(10 * cosine.min() - 0.5) / 10) if len(cosine) else 0.0
    detail = {"quantiles": spread, "histogram": histogram(cosine, low, 1.0), "empty": empty}
    names = {"cosine_p05": "p05", "cosine_median": "p50", "cosine_p95": "p95"}
    rest = [row("embedding", name, spread.get(q), len(cosine)) for name, q in names.items()]
    return [mean_row("embedding", "cosine_mean", cosine, **detail), *rest]


def _centroid_shift(x: np.ndarray, y: np.ndarray, seed: int) -> Row:
    """1 - cos(mean of raw, mean of refined), with a p value from swapping raw and refined within pairs."""
    n = len(x)
    if n < 2:
        return row("embedding", "centroid_shift", None, n, note="needs two pairs")
    middle, half = (x.mean(0) + y.mean(0)) / 2, (x - y) / 2
    moved = np.vstack([half.mean(0), exchanges(n, seed) @ half / n])
    a, b = middle + moved, middle - moved
    shift = 1 - np.sum(a * b, axis=1) / (np.linalg.norm(a, axis=1) * np.linalg.norm(b, axis=1))
    return row("embedding", "centroid_shift", shift[0], n, p=p_value(shift[0], shift[1:]), exchanges=PERMUTATIONS)


def _mmd2(x: np.ndarray, y: np.ndarray, seed: int) -> Row:
    """Unbiased MMD² (Gretton et al. 2012, eq. 4) under k(a, b) = exp(-|a - b|² / (2 σ²)), σ the median distance
    of all 2n texts.

    The mean over i ≠ j of k(x_i, x_j) + k(y_i, y_j) - k(x_i, y_j) - k(x_j, y_i): without the terms i = j, so that a
    pair's likeness does not count as likeness of the two distributions. It can be slightly negative. Swapping pair i
    flips the sign of its row and column, so the exchanges are quadratic forms of one matrix.
    """
    n = len(x)
    if n < 2:
        return row("embedding", "mmd2", None, n, note="needs two pairs")
    both = np.vstack([x, y])
    squared = both @ both.T
    np.maximum(2 - 2 * squared, 0, out=squared)  # unit vectors
    sigma2 = float(np.median(squared[np.triu(np.ones(squared.shape, dtype=bool), 1)]))
    if sigma2 == 0:
        return row("embedding", "mmd2", 0.0, n, p=1.0, note="at least half of all texts share one vector")
    kernel = np.exp(squared / (-2 * sigma2))
    pairs = kernel[:n, :n] + kernel[n:, n:] - kernel[:n, n:] - kernel[n:, :n]
    np.fill_diagonal(pairs, 0)
    signs = exchanges(n, seed)
    exchanged = np.sum((signs @ pairs) * signs, axis=1) / (n * (n - 1))
    value = float(pairs.sum()) / (n * (n - 1))
    detail = {"p": p_value(value, exchanged), "exchanges": PERMUTATIONS, "bandwidth": sigma2**0.5}
    return row("embedding", "mmd2", value, n, **detail)


def _frechet(x: np.ndarray, y: np.ndarray, seed: int) -> Row:
    """|mean difference|² + tr(A + B - 2 (A B)^½) of the two covariances A and B.

    A covariance of d dimensions from few rows is mostly noise, so the distance is not given for fewer than 2 d pairs.
    Above that it is still biased upwards; compare it with `detail["exchanged"]`, its mean when raw and refined are
    swapped at random.
    """
    n, d = x.shape
    if n < 2 * d:
        return row("embedding", "frechet", None, n, note=f"{n} pairs are fewer than twice the {d} dimensions")
    exchanged = []
    for signs in exchanges(n, seed, FRECHET_EXCHANGES):
        swap = (signs < 0)[:, None]
        exchanged.append(_frechet_distance(np.where(swap, y, x), np.where(swap, x, y)))
    return row("embedding", "frechet", _frechet_distance(x, y), n, exchanged=float(np.mean(exchanged)))


def _frechet_distance(x: np.ndarray, y: np.ndarray) -> float:
    a, b = np.cov(x, rowvar=False), np.cov(y, rowvar=False)
    values, basis = np.linalg.eigh(a)
    root = (basis * np.sqrt(np.clip(values, 0, None))) @ basis.T
    cross = np.sqrt(np.clip(np.linalg.eigvalsh(root @ b @ root), 0, None)).sum()
    return max(0.0, float(np.sum((x.mean(0) - y.mean(0)) ** 2) + np.trace(a) + np.trace(b) - 2 * cross))
