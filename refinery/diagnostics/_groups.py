"""Where the data moved: embedding distance, length and doubt for each topic, and for each value of a column."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from refinery.diagnostics import embedding, faithfulness
from refinery.diagnostics._numbers import Row, mean_row, share_row
from refinery.diagnostics._pairs import Pair, Pairs
from refinery.diagnostics._topics import embed_pairs, find_topics
from refinery.diagnostics._verdicts import Verdicts
from refinery.diagnostics.length import measure_word_ratio
from refinery.errors import check_known
from refinery.ops._review.rows import read_examples
from refinery.records import OWN_PREFIX
from refinery.store.store import Store

FAMILY, TOPIC, EMPTY = "groups", "topic", "(empty)"
MAX_VALUES = 50
"""A column with more different texts is only used if it is asked for; one with more numbers is cut into quarters."""
MAX_NAME = 60


@dataclass(frozen=True)
class Group:
    name: str
    ids: list[str]
    distance: Row
    """One minus the cosine of reference and response, as a mean over the rows."""
    length: Row
    """The words of the responses over those of the references."""
    doubt: Row
    """The share of the changed answers in doubt."""


@dataclass(frozen=True)
class Grouping:
    by: str
    """TOPIC, or a column."""
    groups: list[Group]
    """The worst first."""


def group_pairs(
    store: Store, step: str, pairs: Pairs, encoder: Any, verdicts: Verdicts | None, by: str = ""
) -> list[Grouping]:
    """Return the groupings of a sample of the rows that did not fall back: the one named, or else by topic and by each
    column with a few values. Without an encoder there are no topics or distances. Raises UserError for an unknown
    name."""
    sample = pairs.sample(embedding.LIMIT)
    rows = read_examples(store, [step], [pair.id for pair in sample])
    columns = _list_columns([rows[pair.id].meta for pair in sample])
    if by:
        check_known("column", by, [TOPIC, *columns])
    labels = {name: _label_values(values) for name, values in columns.items() if by in ("", name)}
    labels = {name: values for name, values in labels.items() if by or _has_few_values(values)}
    cosines = np.full(len(sample), np.nan)
    if encoder is not None and sample:
        embedded = embed_pairs(sample, encoder)
        cosines = embedded.cosines
        if by in ("", TOPIC) and (topics := find_topics(sample, embedded)):
            labels = {TOPIC if TOPIC not in labels else "topic by embeddings": topics} | labels
    verdicts = verdicts or Verdicts()
    doubts = {pair.id: verdicts.is_doubtful(pair) for pair in faithfulness.sample_changed(pairs)}
    groupings = []
    for name, values in labels.items():
        members = defaultdict(list)
        for index, pair in enumerate(sample):
            if not pair.fell_back:
                members[values[index]].append(index)
        groups = [_measure(each, [sample[i] for i in found], cosines[found], doubts) for each, found in members.items()]
        if groups:
            groupings.append(Grouping(name, sorted(groups, key=_rank)))
    return groupings


def _list_columns(rows: Sequence[Mapping[str, Any]]) -> dict[str, list[Any]]:
    names = dict.fromkeys(name for each in rows for name in each if not name.startswith(OWN_PREFIX))
    return {name: [each.get(name) for each in rows] for name in names}


def _label_values(values: Sequence[Any]) -> list[str]:
    numbers = [value for value in values if type(value) in (int, float)]
    if len(set(numbers)) > MAX_VALUES:
        edges = np.quantile(numbers, [0, 0.25, 0.5, 0.75, 1])

        def name_quarter(value: float) -> str:
            quarter = int(np.searchsorted(edges[1:-1], value))
            return f"{edges[quarter]:g} to {edges[quarter + 1]:g}"

        values = [name_quarter(value) if type(value) in (int, float) else value for value in values]
    return [EMPTY if value is None else " ".join(str(value).split())[:MAX_NAME] or EMPTY for value in values]


def _has_few_values(labels: Sequence[str]) -> bool:
    """A column of texts or ids has about one value for each row."""
    return 2 <= len(set(labels)) <= min(MAX_VALUES, len(labels) / 3)


def _measure(name: str, pairs: Sequence[Pair], cosines: np.ndarray, doubts: Mapping[str, bool]) -> Group:
    return Group(
        name,
        [pairs[index].id for index in np.argsort(cosines, kind="stable")],
        mean_row(FAMILY, "distance", np.maximum(1 - cosines, 0)),
        measure_word_ratio(pairs),
        share_row(FAMILY, "doubt", np.array([doubts[pair.id] for pair in pairs if pair.id in doubts], dtype=bool)),
    )


def _rank(group: Group) -> tuple[float, float, str]:
    """By the low ends of the intervals, so that a small group does not lead by chance."""
    distance, doubt = group.distance["low"], group.doubt["low"]
    return -(-1.0 if distance is None else distance), -(doubt or 0.0), group.name
