"""The Map: a sample of a step's rows by topic, each where its delivered text lies and where its reference does."""

from collections import Counter
from typing import Any

import numpy as np

from refinery.diagnostics import embedding
from refinery.diagnostics._pairs import read_pairs
from refinery.diagnostics._topics import embed_pairs, find_topics
from refinery.store import costs
from refinery.store.outcomes import ACTION, REASON
from refinery.store.store import Row, Store
from reports.blocks import clean, shorten
from reports.view.rows import GLIMPSE

TOPIC_PULL = 0.5
"""The share of its topic's centre that is added to each row, since the clusters of real text overlap."""
AXES = 30
"""Principal axes that t-SNE starts from."""


def map_rows(store: Store, step: str, encoder: Any) -> dict[str, Any]:
    """Return {rows, points, topics}: the number of rows that the step delivers, the sample that `diagnose` measures,
    and its topics, the largest first.

    Each point has an id, action, reason, question and topic, the coordinates `raw` and `refined`, and unless it fell
    back the `cosine` of its two answers. If `refinery attribute` analysed a training run (`trained` names the last), a
    point also has `place`, its cost rank from 0 to 1, and `lost`, the benchmark of the lost item that it resembles
    most.
    """
    pairs = read_pairs(store, step)
    sample = pairs.sample(embedding.LIMIT)
    if len(sample) < 3:
        return {"rows": len(pairs), "points": [], "topics": []}
    embedded = embed_pairs(sample, encoder)
    topics = find_topics(sample, embedded) or [""] * len(sample)
    labels = np.array(topics)
    centres = {topic: embedded.raw[labels == topic].mean(axis=0) for topic in set(topics)}
    pull = TOPIC_PULL * np.array([centres[topic] for topic in topics])
    refined, raw = np.split(project(np.vstack([embedded.refined + pull, embedded.raw + pull])), 2)
    sql = f"SELECT example_id, {ACTION} AS action, {REASON} AS reason FROM outcomes o WHERE step = ?"
    outcomes = {row.pop("example_id"): row for row in store.query(sql, [step])}
    trained, cost = _costs(store, step)
    points = []
    for index, pair in enumerate(sample):
        point = {"id": pair.id, **outcomes[pair.id], "question": clean(shorten(pair.question, GLIMPSE)[0])}
        point |= {"topic": clean(topics[index]), "refined": refined[index].tolist(), "raw": raw[index].tolist()}
        if not pair.fell_back and not np.isnan(embedded.cosines[index]):
            point["cosine"] = round(float(embedded.cosines[index]), 4)
        points.append(point | cost.get(pair.id, {}))
    largest = [clean(topic) for topic, _ in Counter(filter(None, topics)).most_common()]
    return {"rows": len(pairs), "points": points, "topics": largest, "trained": trained}


def project(vectors: np.ndarray) -> np.ndarray:
    """Return (n, 2) coordinates by t-SNE, which keeps neighbours together; equal vectors get the same."""
    from sklearn.decomposition import PCA
    from sklearn.manifold import TSNE

    distinct, index = np.unique(vectors, axis=0, return_inverse=True)
    if len(distinct) < 3:
        return np.column_stack([index, index]).astype(float)
    reduced = PCA(min(AXES, *distinct.shape), random_state=0).fit_transform(distinct)
    perplexity = min(30.0, max(1.0, (len(distinct) - 1) / 3))
    places = TSNE(perplexity=perplexity, max_iter=400, angle=0.8, random_state=0).fit_transform(reduced)
    return np.round(places.astype(float), 3)[index]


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
