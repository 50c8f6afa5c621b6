"""Topics of rows: k-means clusters of their embeddings, each named by the words that set it apart."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from refinery.diagnostics._pairs import Pair
from refinery.diagnostics._progress import encode_texts
from refinery.text.stems import stem_word
from refinery.text.words import words

MAX_TOPICS = 16
MIN_ROWS = 24
"""Fewer rows have no topics."""
NAMING_WORDS = 3


@dataclass(frozen=True)
class Embedded:
    """Unit vectors of shape (n, d), each of a question together with an answer: "Yes." alone has no topic."""

    raw: np.ndarray
    refined: np.ndarray
    cosines: np.ndarray
    """Of the two answers alone; NaN where the encoder cannot read one."""


def embed_pairs(pairs: Sequence[Pair], encoder: Any) -> Embedded:
    answers = encode_texts(encoder, [text for pair in pairs for text in (pair.raw, pair.refined)])
    questions = encode_texts(encoder, [pair.question for pair in pairs], "embedding questions")
    asked = np.array([questions[pair.question] for pair in pairs])
    raw = np.array([answers[pair.raw] for pair in pairs])
    refined = np.array([answers[pair.refined] for pair in pairs])
    cosines = np.where(raw.any(axis=1) & refined.any(axis=1), np.sum(raw * refined, axis=1), np.nan)
    return Embedded(_to_unit(asked + raw), _to_unit(asked + refined), cosines)


def _to_unit(vectors: np.ndarray) -> np.ndarray:
    return vectors / np.maximum(np.linalg.norm(vectors, axis=1, keepdims=True), 1e-12)


def find_topics(pairs: Sequence[Pair], embedded: Embedded) -> list[str]:
    """Return each pair's topic; none if they are too few. Only the references count, so every version of a step has
    the same topics."""
    from sklearn.cluster import KMeans

    distinct = len(np.unique(embedded.raw, axis=0))
    if distinct < MIN_ROWS:
        return []
    count = int(np.clip(round((distinct / 8) ** 0.5), 2, MAX_TOPICS))
    clusters = KMeans(count, n_init=4, random_state=0).fit_predict(embedded.raw)
    names = _name_clusters([f"{pair.question}\n{pair.raw}" for pair in pairs], clusters)
    return [names[cluster] for cluster in clusters]


def _name_clusters(texts: Sequence[str], clusters: np.ndarray) -> dict[int, str]:
    from sklearn.feature_extraction.text import ENGLISH_STOP_WORDS, CountVectorizer

    def list_terms(text: str) -> list[str]:
        terms = (word for word in words(text) if word.isalpha() and word not in ENGLISH_STOP_WORDS)
        return [word for word in terms if len(word) > 2 or not word.isascii()] or [""]

    counter = CountVectorizer(analyzer=list_terms, binary=True)
    has_term = counter.fit_transform(texts)
    terms, overall = counter.get_feature_names_out(), np.asarray(has_term.mean(axis=0)).ravel()
    names: dict[int, str] = {}
    for cluster in np.unique(clusters):
        share = np.asarray(has_term[clusters == cluster].mean(axis=0)).ravel()
        weight = share * np.log(np.maximum(share, 1e-9) / overall)  # common here, and rare elsewhere
        by_stem: dict[str, str] = {}
        for index in np.argsort(-weight, kind="stable")[: 3 * NAMING_WORDS]:
            if weight[index] > 0 and terms[index]:
                by_stem.setdefault(stem_word(terms[index]), terms[index])
        name = ", ".join(list(by_stem.values())[:NAMING_WORDS])
        names[cluster] = name if name and name not in names.values() else f"{name} (topic {cluster + 1})".strip()
    return names
