"""Measures of single rows, so that a summary leads back to its rows and two versions of a step can be paired.

The definitions and samples are those of the families length, ngram and embedding. Rows that fell back equal their
reference and would flatter the version that falls back more, so texts are measured without them.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np

from refinery.diagnostics import embedding, faithfulness, ngram
from refinery.diagnostics._numbers import Row, fraction_row, mean_row
from refinery.diagnostics._pairs import Pairs
from refinery.diagnostics._progress import encode_texts
from refinery.diagnostics._verdicts import Verdicts
from refinery.text.words import count, overlap, rouge_l, words

FAMILY = "rows"
LABELS = {
    "fell_back": "fell back",
    "words": "words",
    "cosine": "cosine",
    "rouge_l": "ROUGE-L",
    "overlap_2": "shared 2-grams",
    "doubtful": "in doubt",
    "grade": "judges' grade",
}
"""The measures of a step's rows. All but the first two compare a response with the other side."""
LEADING = ("doubtful", "grade")
"""Tables begin with them: a spoilt answer can score well on the others."""
SHARES = ("doubtful", "fell_back")
"""Of rows."""
FRACTIONS = (*SHARES, "grade", "rouge_l", "overlap_2")

Values = dict[str, float]
"""A row's id to its value; rows for which the measure is undefined are left out."""


@dataclass(frozen=True)
class RowMeasures:
    values: Mapping[str, Values]
    """By measure: those of LABELS, and `raw_words`, the length of the other side. No cosine without an encoder, and no
    grade without a judge."""
    texts: Mapping[str, int]
    """A hash of each row's response, in the step's order."""

    def summarize(self, name: str) -> Row:
        """Return the measure's mean with its n and 95% interval."""
        values = np.fromiter(self.values.get(name, {}).values(), dtype=np.float64)
        return (fraction_row if name in FRACTIONS else mean_row)(FAMILY, name, values)


def measure_rows(pairs: Pairs, encoder: Any = None, verdicts: Verdicts | None = None) -> RowMeasures:
    """Measure every row's fall-back, and the texts of a sample of the others."""
    refined = pairs.refined_only()
    values: dict[str, Values] = {name: {} for name in ("fell_back", "raw_words", "words", "rouge_l", "overlap_2")}
    texts = {}
    for pair in pairs:
        values["fell_back"][pair.id], texts[pair.id] = float(pair.fell_back), hash(pair.refined)
    for pair in refined.sample(ngram.LIMIT):
        x, y = words(pair.raw), words(pair.refined)
        measured = {"raw_words": count(pair.raw), "words": count(pair.refined)}
        for name, value in {**measured, "rouge_l": rouge_l(x, y), "overlap_2": overlap(x, y, 2)}.items():
            if not np.isnan(value):
                values[name][pair.id] = float(value)
    verdicts, changed = verdicts or Verdicts(), faithfulness.sample_changed(pairs)
    values["doubtful"] = {pair.id: float(verdicts.is_doubtful(pair)) for pair in changed}
    if grades := {pair.id: verdicts.grades[pair.id] for pair in changed if pair.id in verdicts.grades}:
        values["grade"] = grades
    if encoder is not None:
        values["cosine"] = measure_cosines(pairs, encoder)
    return RowMeasures(values, texts)


def measure_cosines(whole: Pairs, encoder: Any) -> Values:
    pairs = whole.refined_only().sample(embedding.LIMIT)
    differing = [pair for pair in pairs if pair.raw != pair.refined]
    vectors = encode_texts(encoder, [text for pair in differing for text in (pair.raw, pair.refined)])
    cosines: Values = {}
    for pair in pairs:
        if pair.raw == pair.refined:
            cosines |= {pair.id: 1.0} if pair.raw.strip() else {}
        elif vectors[pair.raw].any() and vectors[pair.refined].any():  # a text that cannot be read has a zero vector
            cosines[pair.id] = float(vectors[pair.raw] @ vectors[pair.refined])
    return cosines


def measure_change(old: RowMeasures, new: RowMeasures, name: str) -> Row:
    """Return the mean of new minus old over the rows that have the measure in both, with its paired t interval."""
    before, after = old.values.get(name, {}), new.values.get(name, {})
    changes = [value - before[row_id] for row_id, value in after.items() if row_id in before]
    change = mean_row(FAMILY, name, np.array(changes, dtype=np.float64))
    if name in FRACTIONS and change["low"] is not None:  # a share cannot change by more than all of it
        return change | {"low": max(-1.0, change["low"]), "high": min(1.0, change["high"])}
    return change


KINDS = {
    "fell_back_now": "falls back now",
    "refined_now": "no longer falls back",
    "reworded": "other text",
    "added": "only in the new",
    "removed": "only in the old",
    "same": "same",
}
"""How a row can differ between two versions."""


def classify_rows(old: RowMeasures, new: RowMeasures) -> dict[str, list[str]]:
    """Return the ids of each of KINDS. Every row of either version is in exactly one."""
    kinds: dict[str, list[str]] = {kind: [] for kind in KINDS}
    before, after = old.values["fell_back"], new.values["fell_back"]
    for row_id, text in new.texts.items():
        if row_id not in before:
            kind = "added"
        elif before[row_id] != after[row_id]:
            kind = "fell_back_now" if after[row_id] else "refined_now"
        else:
            kind = "same" if old.texts[row_id] == text else "reworded"
        kinds[kind].append(row_id)
    kinds["removed"] = [row_id for row_id in before if row_id not in after]
    return kinds


def list_new_doubts(old: RowMeasures, new: RowMeasures) -> list[str]:
    """Return the ids of the rows that are in doubt in the new version alone."""
    return [row_id for row_id, flag in new.values["doubtful"].items() if flag > old.values["doubtful"].get(row_id, 0)]
