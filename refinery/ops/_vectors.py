"""Nearest-neighbour search with FAISS: exact for tens of thousands of vectors, by an inverted file for millions.

Vectors are unit vectors, so that an inner product is a cosine. The inverted file (Johnson et al., arXiv:1702.08734)
sorts vectors into cells around k-means centroids and searches only the cells nearest to the query: near-duplicates
share a cell or lie in adjacent ones. tests/bench/near_duplicates.py measures speed and recall.
"""

from dataclasses import dataclass
from typing import Any

import numpy as np

from refinery.ops._draw import in_proportion
from refinery.versions import needed_by

EXACT_UP_TO = 50_000
"""Up to this many vectors the search is exact; above it, by cells."""
PROBES = 8
"""Cells searched per query."""
TRAINED_ON = 48
"""k-means training vectors per centroid."""
ROUNDS = 6
"""k-means iterations: rough cells are good enough."""
BLOCK = 2048
"""Rows processed per block."""
SLACK = 5e-7
"""float32 gives 0.99999994 for a vector and itself; cosines are compared to six decimals."""


def faiss() -> Any:
    """Import faiss. Raises UserError if it is not installed."""
    with needed_by("comparing vectors"):
        import faiss as library
    return library


def index_for(vectors: np.ndarray, *, seed: int = 0) -> Any:
    """Return an empty inner-product index suited to this many vectors, trained on a sample of them.

    `vectors`: (n, d) float32.
    """
    library = faiss()
    count, size = vectors.shape
    if count <= EXACT_UP_TO:
        return library.IndexFlatIP(size)
    cells = int(4 * count**0.5 / 2) or 1
    index = library.IndexIVFFlat(library.IndexFlatIP(size), size, cells, library.METRIC_INNER_PRODUCT)
    index.cp.niter, index.cp.seed, index.cp.max_points_per_centroid = ROUNDS, seed + 1, TRAINED_ON
    chosen = np.random.default_rng(seed).permutation(count)[: cells * TRAINED_ON]
    index.train(np.ascontiguousarray(vectors[np.sort(chosen)]))
    index.nprobe = PROBES
    return index


def nearest(queries: np.ndarray, among: np.ndarray, *, seed: int = 0) -> tuple[np.ndarray, np.ndarray]:
    """Return (indices, cosines) of the nearest of (m, d) `among` to each of (n, d) `queries`; -1 and nan if m is 0."""
    if not len(among):
        return np.full(len(queries), -1), np.full(len(queries), np.nan)
    index = index_for(among, seed=seed)
    index.add(among)
    cosines, found = index.search(queries, 1)
    return found[:, 0], cosines[:, 0]


@dataclass(frozen=True, slots=True)
class Leaders:
    """Which kept row represents each row. The arrays are over the rows, in rank order."""

    leader: np.ndarray
    """The kept row that represents this one; its own index if it is kept."""
    nearest: np.ndarray
    """The nearest earlier kept row, or -1 if there is none. For a dropped row this is its leader; for a kept row it
    shows why it was kept."""
    cosine: np.ndarray
    """Cosine to `nearest`, or nan if there is none."""


def leaders(vectors: np.ndarray, min_cosine: float, *, seed: int = 0) -> Leaders:
    """Scan unit `vectors` (n, d; float32) in order and keep a row unless its cosine to a kept row reaches `min_cosine`,
    so every dropped row is near a kept one. Matches do not chain: of three rows in a line whose ends are far apart,
    both ends are kept.

    Needs twice the vectors' memory; if all n rows are kept, time grows as n^1.5.
    """
    count, enough = len(vectors), min_cosine - SLACK
    nearest_row, cosine = np.full(count, -1, dtype=np.int64), np.full(count, np.nan, dtype=np.float32)
    leader = np.arange(count, dtype=np.int64)
    index = index_for(vectors, seed=seed)
    staying = np.empty(count, dtype=np.int64)
    known = 0
    for start in range(0, count, BLOCK):
        block = vectors[start : start + BLOCK]
        best = np.full(len(block), -np.inf, dtype=np.float32)
        who = np.full(len(block), -1, dtype=np.int64)
        if known:
            cosines, found = index.search(block, 1)
            there = found[:, 0] >= 0
            best[there], who[there] = cosines[there, 0], staying[found[there, 0]]
        _within(block, start, best, who, enough)
        stays = best < enough
        has = who >= 0
        nearest_row[start : start + len(block)] = who
        cosine[start : start + len(block)][has] = best[has]
        leader[start : start + len(block)][~stays] = who[~stays]
        new = np.flatnonzero(stays)
        index.add(np.ascontiguousarray(block[new]))
        staying[known : known + len(new)] = start + new
        known += len(new)
    return Leaders(leader, nearest_row, cosine)


def _within(block: np.ndarray, start: int, best: np.ndarray, who: np.ndarray, enough: float) -> None:
    """The same search among the rows of one block. Updates `best` and `who`."""
    candidates = np.flatnonzero(best < enough)
    cosines = block[candidates] @ block.T
    for row, values in zip(candidates, cosines, strict=True):
        if best[row] >= enough:
            continue
        nearer = row + 1 + np.flatnonzero(values[row + 1 :] > best[row + 1 :])
        best[nearer], who[nearer] = values[nearer], start + row


# --- clusters


def by_clusters(vectors: np.ndarray, clusters: int, wanted: int, seed: int) -> list[tuple[int, int, float]]:
    """Return (index, cluster, distance to its centre) for each of (n, d) float32 `vectors`, in selection order. The
    first `wanted` take from each cluster in proportion to its size, nearest to its centre first; any other prefix does
    so approximately."""
    found, distances = cluster(vectors, clusters, seed)
    members: dict[int, list[int]] = {}
    for place in np.argsort(distances, kind="stable").tolist():
        members.setdefault(int(found[place]), []).append(place)
    turns = [
        ((rank + 0.5) / len(places), each, place)
        for each, places in members.items()
        for rank, place in enumerate(places)
    ]
    taken = in_proportion(wanted, {each: len(places) for each, places in members.items()})
    first = {place for each, places in members.items() for place in places[: taken[each]]}
    order = sorted(turns, key=lambda turn: (turn[2] not in first, turn))
    return [(place, each, float(distances[place])) for _, each, place in order]


def cluster(vectors: np.ndarray, clusters: int, seed: int) -> tuple[np.ndarray, np.ndarray]:
    """(cluster of each row, distance to its centre) by k-means, for (n, d) float32 `vectors`."""
    library = faiss()
    count = min(clusters, len(vectors))
    kmeans = library.Kmeans(
        vectors.shape[1],
        count,
        niter=25,
        nredo=3,
        seed=seed + 1,
        min_points_per_centroid=1,
        max_points_per_centroid=10**6,
    )
    kmeans.train(vectors)
    squares, found = kmeans.index.search(vectors, 1)
    return found[:, 0], np.sqrt(np.maximum(squares[:, 0], 0))
