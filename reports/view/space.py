"""The embedding map: raw and refined answers, projected onto their first two principal axes.

It uses the sentence embeddings that filters and diagnostics left in the store, and computes none itself.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np

from refinery.errors import UserError
from refinery.models.encoder import text_key
from refinery.ops._vectors import cluster
from refinery.store import costs
from refinery.store.history import named
from refinery.store.outcomes import ACTION, REASON
from refinery.store.store import Row, Store
from reports.blocks import clean, shorten
from reports.view.rows import GLIMPSE

POINTS = 4000
"""Maximum rows on the map: those with a cost first, then those with the lowest id hash."""
CLUSTERS = 8


def space(store: Store, steps: Sequence[Row], name: str) -> dict[str, Any]:
    """Return {rows, shown, points}: the step's row count, the share of variance on the two axes, and up to POINTS rows
    whose texts have embeddings.

    Each point has an id, action, reason and question, the coordinates `raw` and `refined` (raw is null if the reference
    has no embedding), the `cosine` between them and a `cluster`. If `refinery attribute` analysed a training run
    (`trained` names the last), a point also has `place`, its cost rank from 0 to 1, and `lost`, the benchmark of the
    lost item that it resembles most.
    """
    step = named(steps, name)
    (all_rows,) = store.query("SELECT count(*) AS n FROM outcomes WHERE step = ?", [step["fingerprint"]])
    found: dict[str, Any] = {"rows": all_rows["n"], "shown": 0.0, "points": []}
    encoders = store.query("SELECT encoder, count(*) AS n FROM embeddings GROUP BY encoder ORDER BY n DESC, encoder")
    if not encoders:
        return found
    encoder = encoders[0]["encoder"]
    rows = store.with_examples(
        store.query(_WITH_VECTORS, [step["fingerprint"], encoder, next(iter(step["upstream"]), "")])
    )
    keys = [(text_key(row["answer"]), text_key(row["response"])) for row in rows]
    vectors = store.embeddings(encoder, list({key for pair in keys for key in pair}))
    refined = np.array([vectors[key] for _, key in keys], dtype=np.float32)
    known = [place for place, (key, _) in enumerate(keys) if key in vectors]
    if len(rows) < 3:
        return found
    raw = np.array([vectors[keys[place][0]] for place in known], dtype=np.float32).reshape(-1, refined.shape[1])
    places, found["shown"] = on_two_axes(np.vstack([refined, raw]))
    cosines = np.sum(refined[known] * raw, axis=1)
    beside = {place: number for number, place in enumerate(known)}
    clusters = _clusters(refined)
    found["trained"], cost = _costs(store, step["fingerprint"])
    for number, row in enumerate(rows):
        point = {name: row[name] for name in ("action", "reason")} | {"id": row["example_id"], "raw": None}
        point |= {"refined": places[number].tolist(), "question": _question(row)}
        if (own := beside.get(number)) is not None:
            point |= {"raw": places[len(rows) + own].tolist(), "cosine": round(float(cosines[own]), 4)}
        point |= cost.get(row["example_id"], {})
        found["points"].append(point | ({} if clusters is None else {"cluster": int(clusters[number])}))
    return found


def _costs(store: Store, step: str) -> tuple[str, dict[str, Row]]:
    """Return the last attributed run's name, and each row's cost rank and `lost` benchmark; empty if there is none."""
    asked = costs.attributed(store, step)
    if not asked:
        return "", {}
    sql = """SELECT example_id, place / count(*) OVER () AS place, json_extract_string(near, '$[0].benchmark') AS lost
             FROM costs WHERE checkpoint = ? AND learnt"""
    rows = store.query(sql, [asked[-1]["checkpoint"]])
    places = {row["example_id"]: {"place": round(row["place"], 4), "lost": row["lost"]} for row in rows}
    return f"{asked[-1]['method']} seed {asked[-1]['seed']}", places


_WITH_VECTORS = f"""
    WITH seen AS (
        SELECT o.example_id, {ACTION} AS action, {REASON} AS reason, coalesce(o.body, came.body) AS body,
               CASE WHEN o.action IN ('fell_back', 'dropped') THEN came.response ELSE o.response END AS response
        FROM outcomes o LEFT JOIN outcomes came ON came.step = $3 AND came.example_id = o.example_id
        WHERE o.step = $1
    )
    SELECT * FROM seen WHERE body IS NOT NULL AND left(sha256(response), 32) IN (
        SELECT text FROM embeddings WHERE encoder = $2
    ) ORDER BY example_id NOT IN (SELECT example_id FROM costs), hash(example_id), example_id LIMIT {POINTS}
"""
"""Rows that fell back or were dropped use their input text. Texts are keyed as in refinery/models/encoder.py."""


def on_two_axes(vectors: np.ndarray) -> tuple[np.ndarray, float]:
    """Return the (n, 2) coordinates on the two principal axes, and their share of the variance. Each axis is oriented
    so that its largest component is positive, which keeps the map from flipping between views."""
    centred = vectors.astype(np.float64) - vectors.mean(0)
    spread, axes = np.linalg.eigh(centred.T @ centred)
    axes = axes[:, ::-1][:, :2]
    axes = axes * np.sign(axes[np.abs(axes).argmax(0), [0, 1]])
    total = float(spread.sum())
    return np.round(centred @ axes, 4), float(spread[-2:].sum()) / total if total > 0 else 0.0


def _clusters(vectors: np.ndarray) -> np.ndarray | None:
    """None where faiss is not installed."""
    try:
        return cluster(vectors, CLUSTERS, 0)[0]
    except UserError:
        return None


def _question(row: Row) -> str:
    turns = [turn["content"] for turn in row["prompt"] if turn["role"] == "user"]
    return clean(shorten(turns[-1] if turns else "", GLIMPSE)[0])
