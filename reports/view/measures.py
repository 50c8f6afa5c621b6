"""The viewer's measures: histograms of two steps with the rows behind each bar, and versions of a step side by side.

Each is requested twice: at once without cosines, and then with `embed`, which may have to encode texts.
"""

import threading
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import lru_cache
from pathlib import Path
from typing import Any

import numpy as np

from refinery.diagnostics import describe_scale, embedding, preference
from refinery.diagnostics._groups import Grouping, group_pairs
from refinery.diagnostics._pairs import RAW, read_pairs
from refinery.diagnostics._rows import KINDS, RowMeasures, list_new_doubts, measure_rows
from refinery.diagnostics._verdicts import read_doubt, read_verdicts
from refinery.errors import UserError
from refinery.graph.points import PointSteps
from refinery.models.encoder import Encoder, StoredEncoder
from refinery.store import costs, history
from refinery.store.store import Row, Store
from reports import numbers, versions
from reports.blocks import clean, shorten
from reports.versions import StepVersion
from reports.view import rows, space

BINS = 20
CACHED = 16
"""Measured pairs of steps that stay in memory."""
CHARTS = {
    "doubtful": "Changed answers that a rule doubts or their judges failed",
    "grade": "Judges' grade",
    "raw_words": "Length in words: {a}",
    "words": "Length in words: {b}",
    "cosine": "Cosine of the two embeddings",
    "rouge_l": "ROUGE-L",
    "overlap_2": "Shared 2-grams (F1)",
}
DIVERGENCES = {"mmd2": "MMD²", "centroid_shift": "cosine distance of the mean vectors"}


class _VectorsInMemory(Store):
    """A read-only store that keeps new embeddings in this process."""

    def __init__(self, path: Path):
        super().__init__(path, read_only=True)
        self._vectors: dict[tuple[str, str], np.ndarray] = {}

    def add_embeddings(self, encoder: str, texts: Sequence[str], vectors: np.ndarray) -> None:
        self._vectors |= {(encoder, text): vector for text, vector in zip(texts, vectors, strict=True)}

    def embeddings(self, encoder: str, texts: Sequence[str]) -> dict[str, np.ndarray]:
        added = {text: self._vectors[encoder, text] for text in texts if (encoder, text) in self._vectors}
        return added | super().embeddings(encoder, [text for text in texts if text not in added])


@dataclass(frozen=True)
class _Measured:
    rows: RowMeasures
    sets: list[Row]
    """The measures of the two sets of embeddings."""
    groupings: list[Grouping]
    notes: Sequence[str] = ()


def _read_state(store: Store, step: str) -> str:
    return str([store.funnel(step), (store.step(step) or {}).get("finished_at")])


class Measurer:
    """Measures pairs of steps on request, and remembers the last few."""

    def __init__(self) -> None:
        self._encoders = lru_cache(None)(Encoder)
        self._vectors = lru_cache(None)(_VectorsInMemory)
        self._measured = lru_cache(CACHED)(self._measure_anew)
        self._mapped = lru_cache(CACHED)(self._map_anew)
        self._encoding = threading.Lock()

    def _open_encoder(self, store: Store, name: str) -> StoredEncoder:
        return StoredEncoder(self._encoders(name), self._vectors(store.path))

    def _map_anew(self, store: Store, step: str, encoder: str, state: str) -> dict[str, Any]:
        return space.map_rows(store, step, self._open_encoder(store, encoder))

    def map_step(self, version: StepVersion) -> dict[str, Any]:
        store, step = version.store, version.step["fingerprint"]
        state = f"{_read_state(store, step)} {costs.count(store)}"
        with self._encoding:
            return self._mapped(store, step, versions.name_encoder(version.steps), state)

    def _measure_anew(self, store: Store, step: str, against: str, encoder: str, state: str) -> _Measured:
        """`state` only keys the cache: the rows of a step change while it runs and when some are retried."""
        pairs = read_pairs(store, step, against)
        verdicts = read_verdicts(store, step, pairs) if against == RAW else None
        stored = self._open_encoder(store, encoder) if encoder else None
        sets = embedding.measure(pairs.refined_only(), encoder=stored) if stored else []
        return _Measured(measure_rows(pairs, stored, verdicts), sets, group_pairs(store, step, pairs, stored, verdicts))

    def _measure(self, version: StepVersion, against: str, encoder: str) -> _Measured:
        store, step = version.store, version.step["fingerprint"]
        state = f"{_read_state(store, step)} {_read_state(store, against)}"
        if encoder:
            try:
                with self._encoding:  # a repeated request waits for the first one's result
                    return self._measured(store, step, against, encoder, state)
            except UserError as error:
                return replace(self._measured(store, step, against, "", state), notes=[f"Without cosines: {error}"])
        return self._measured(store, step, against, "", state)

    def describe_steps(self, version: StepVersion, asked: Mapping[str, str], *, embed: bool) -> dict[str, Any]:
        """Return the histograms of a step against another (`against`; default: the references), and the groups of one
        topic or column (`by`), and a page of the rows in one `bar` of a `measure`, in one `group`, or of all."""
        name = asked.get("against", "")
        against = history.named(version.steps, name)["fingerprint"] if name else RAW
        found = self._measure(version, against, versions.name_encoder(version.steps) * embed)
        measured = found.rows
        groupings = {each.by: each.groups for each in found.groupings}
        by = asked["by"] if asked.get("by") in groupings else next(iter(groupings), "")
        groups = groupings.get(by, [])
        charts, members = [], {}
        for measure in (each for each in CHARTS if measured.values.get(each)):
            edges, members[measure] = bin_rows(measured, measure)
            summary = measured.summarize(measure)
            title = CHARTS[measure].format(a=name or "reference", b=version.name)
            chart = {"measure": measure, "title": title, "edges": edges, "counts": list(map(len, members[measure]))}
            charts.append(chart | {"mean": f"mean {versions.word_measure(summary)}, n {summary['n']:,}"})
        measure, bar = asked.get("measure", ""), _index(asked, "bar")
        if measure in members and bar < len(members[measure]):
            values = measured.values[measure]
            ids = sorted(members[measure][bar], key=values.__getitem__)
        elif "group" in asked:
            values = measured.values.get("cosine", {})
            ids = next((each.ids for each in groups if clean(each.name) == asked["group"]), [])
        else:
            values, ids = {}, [] if measure else list(measured.values["words"])
            ids.sort(key=lambda row_id: -measured.values["doubtful"].get(row_id, 0))
        fell_back, total = int(sum(measured.values["fell_back"].values())), len(measured.texts)
        counts = f"{numbers.counted(total, 'row')} in both; {fell_back:,} fell back and are left out."
        page = _list_rows(version, ids, _index(asked, "first"))
        page["rows"] = [
            {**row, "value": values.get(row["id"]), "doubtful": bool(measured.values["doubtful"].get(row["id"]))}
            for row in page["rows"]
        ]
        table = [list(map(clean, line)) for line in versions.tabulate_groups(groups)]
        notes = [counts, *_word_preferences(version, against), *_word_divergences(found.sets), *found.notes]
        return {"charts": charts, "notes": notes, "by": by, "groupings": list(groupings), "groups": table, **page}

    def compare_versions(
        self, old: StepVersion, new: StepVersion, asked: Mapping[str, str], *, embed: bool
    ) -> dict[str, Any]:
        """Return the edits, the table of measures, the rows' counts by kind of difference, and a page of the rows of
        one `kind`, or of all that differ."""
        encoder = versions.name_encoder(new.steps) * embed
        sides = [self._measure(side, RAW, encoder) for side in (old, new)]
        before, after, notes = sides[0].rows, sides[1].rows, sides[0].notes
        found = versions.compare_versions(before, after)
        kinds = [asked["kind"]] if asked.get("kind") in KINDS else [kind for kind in KINDS if kind != "same"]
        kind_of = {row_id: kind for kind in kinds for row_id in found.rows[kind]}
        first = _index(asked, "first")
        doubted = set(list_new_doubts(before, after))
        page = _list_rows(new, sorted(kind_of, key=lambda row_id: row_id not in doubted), first, old)
        page["rows"] = [{**row, "kind": kind_of[row["id"]], "words": KINDS[kind_of[row["id"]]]} for row in page["rows"]]
        page["rows"] = [row | {"words": "in doubt now"} if row["id"] in doubted else row for row in page["rows"]]
        return {
            "edits": [_word_edit(each.key, each.old, each.new) for each in versions.find_edits(old, new)],
            "table": versions.tabulate_change(found.measures, ["old", "new"]),
            "kinds": [[kind, KINDS[kind], len(ids)] for kind, ids in found.rows.items() if ids],
            "notes": [f"{versions.MEASURED} {versions.PAIRED}", *notes],
            **page,
        }

    def compare_points(self, store: Store, points: Sequence[PointSteps], *, embed: bool) -> dict[str, Any]:
        name, notes = versions.find_last_step(points), [versions.MEASURED]

        def measure(steps: list[StepVersion]) -> list[RowMeasures]:
            found = [self._measure(each, RAW, versions.name_encoder(steps[-1].steps) * embed) for each in steps]
            notes.extend(dict.fromkeys(note for each in found for note in each.notes))
            return [each.rows for each in found]

        table = versions.tabulate_points(versions.compare_points(store, points, name, measure))
        return {"step": name, "table": table, "notes": notes}


def bin_rows(measured: RowMeasures, measure: str) -> tuple[list[float], list[list[str]]]:
    """Return the edges of the bars, and the ids in each. A bar includes its lower edge, and the last its upper too.
    Both lengths have the same bars, of whole words."""
    values = measured.values[measure]
    if measure == "doubtful":
        edges: list[float] = [0, 0.5, 1]
    elif measure.endswith("words"):
        longest = max(max(measured.values[side].values()) for side in ("raw_words", "words"))
        width = longest // BINS + 1
        edges = [bar * width for bar in range(int(longest // width) + 2)]
    else:
        low = min(0.9, np.floor(10 * min(values.values())) / 10) if measure == "cosine" else 0.0
        edges = np.round(np.linspace(low, 1, BINS + 1), 6).tolist()
    members: list[list[str]] = [[] for _ in edges[1:]]
    for row_id, bar in zip(values, np.digitize(list(values.values()), edges[1:-1]), strict=True):
        members[bar].append(row_id)
    return edges, members


def _word_divergences(sets: Sequence[Row]) -> list[str]:
    return [
        f"Embedding divergence, {DIVERGENCES[row['name']]}: {numbers.decimal(row['value'])} "
        f"({numbers.p_said(row['detail']['p'])}, n {row['n']:,}). {describe_scale(row)}".rstrip()
        for row in sets
        if row["name"] in DIVERGENCES and row["value"] is not None
    ]


def _word_preferences(version: StepVersion, against: str) -> list[str]:
    labels = [each for step in version.lineage for each in version.store.preferences(step["fingerprint"], against)]
    if not labels:
        return []
    pairs = read_pairs(version.store, version.step["fingerprint"], against)
    return [
        f"Blind labels, {preference.MEANINGS[row['name']][0]}: {versions.word_measure(row)}, n {row['n']:,}."
        for row in preference.measure(pairs, labels=preference.Labels(labels))
        if row["name"].endswith("_wins")
    ]


def _word_edit(key: str, old: Any, new: Any) -> dict[str, Any]:
    texts = [rows.whole("(none)" if value is None else str(value)) for value in (old, new)]
    return {"key": clean(key), **asdict(rows.marked(*texts))}


def _index(asked: Mapping[str, str], name: str) -> int:
    if not (text := asked.get(name) or "0").isdecimal():
        raise UserError(f'"{text}" is not a number')
    return int(text)


def _list_rows(version: StepVersion, ids: Sequence[str], first: int, other: StepVersion | None = None) -> Row:
    """Return {total, first, rows}: a page of the rows, with the texts of `other` for those that `version` lacks."""
    page, texts = ids[first : first + rows.PAGE], {}
    for side in filter(None, (other, version)):
        found = side.store.picked(
            "outcomes", "example_id", page, "step = ? AND body IS NOT NULL", side.step["fingerprint"]
        )
        for row in history.shown(side.store, [side.step], found):
            short = (clean(shorten(text or "", rows.GLIMPSE)[0]) for text in (row.question, row.response))
            texts[row.id] = dict(zip(("question", "text"), short, strict=True))
    return {"total": len(ids), "first": first, "rows": [{"id": each, **texts.get(each, {})} for each in page]}


def read_pair(store: Store, steps: Sequence[Row], against: str, name: str, row_id: str) -> dict[str, Any]:
    """Return a row's question, and its texts at two steps with their differences marked."""
    both = [history.named(steps, each) for each in (against, name) if each]
    at = {each.step: each for step in both for each in history.way(store, [step], row_id)}
    if name not in at or (against and against not in at):
        raise UserError(f"no row {row_id} in these steps")
    before = at[against].response if against else at[name].reference
    beside = rows.marked(rows.whole(before), rows.whole(at[name].response))
    doubt = None if against else read_doubt(store, both[-1]["fingerprint"], history.way(store, steps, row_id))
    return {"id": row_id, "question": rows.whole(at[name].question), "beside": beside, "doubt": rows.word_doubt(doubt)}


def read_versions(old: StepVersion, new: StepVersion, row_id: str) -> dict[str, Any]:
    """Return a row's question and reference, and what each version made of it."""
    row = versions.read_row_versions(old, new, row_id)
    beside = rows.marked(*(rows.whole(side.response if side else None) for side in (row.old, row.new)))
    sides: list[dict[str, Any]] = [
        {"what": side.what if side else "not in this version", "text": text}
        | {"rejected": rows.whole(side.rejected) if side and side.rejected else None}
        for side, text in ((row.old, beside.raw), (row.new, beside.refined))
    ]
    for shown, side in zip(sides, (row.old, row.new), strict=True):
        shown["doubt"] = rows.word_doubt(side.doubt if side else None)
    return {"id": row_id, "question": rows.whole(row.question), "reference": rows.whole(row.reference), "sides": sides}
