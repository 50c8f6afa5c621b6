"""Compare versions of a step: before and after an edit, or at the points of a matrix. For terminal and viewer."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, islice, zip_longest
from typing import Any

from refinery.checks.faithfulness import Doubt
from refinery.diagnostics._groups import Group
from refinery.diagnostics._numbers import Row as Measure
from refinery.diagnostics._pairs import read_pairs
from refinery.diagnostics._rows import (
    KINDS,
    LABELS,
    LEADING,
    SHARES,
    RowMeasures,
    classify_rows,
    list_new_doubts,
    measure_change,
    measure_cosines,
    measure_rows,
)
from refinery.diagnostics._verdicts import read_doubt, read_verdicts
from refinery.errors import UserError
from refinery.graph.points import PointSteps
from refinery.graph.row_totals import final_steps
from refinery.models.encoder import DEFAULT, Encoder, StoredEncoder
from refinery.ops._review.applying import EDITED
from refinery.plan.changes import Change, list_changes
from refinery.records import JOINED, SOURCE
from refinery.store import history
from refinery.store.graphs import StoredPoint, list_versions
from refinery.store.store import Row, Store
from reports import numbers


@dataclass(frozen=True)
class StepVersion:
    """One version of a step, with the graph that it was part of."""

    label: str
    store: Store
    steps: list[Row]
    name: str

    @property
    def step(self) -> Row:
        return history.named(self.steps, self.name)

    @property
    def lineage(self) -> list[Row]:
        """The step and all that it reads, directly or not, in dependency order."""
        wanted = {self.step["fingerprint"]}
        for step in reversed(self.steps):
            wanted |= set(step["upstream"]) if step["fingerprint"] in wanted else set()
        return [step for step in self.steps if step["fingerprint"] in wanted]

    def measure(self, encoder: Any) -> RowMeasures:
        pairs = read_pairs(self.store, self.step["fingerprint"])
        return measure_rows(pairs, encoder, read_verdicts(self.store, self.step["fingerprint"], pairs))


def find_last_step(points: Sequence[PointSteps]) -> str:
    """Return the name of the step whose rows matter most: the one that is trained on, or else the last."""
    point = max(points, key=lambda each: len(each.steps))  # others may have failed
    names = [step["name"] for step in point.steps if step["op"] != SOURCE]
    final = [name for name in final_steps(point.spec) if name in names] if point.spec else []
    return str((final or names or [SOURCE])[-1])


def name_encoder(steps: Sequence[Row]) -> str:
    """Return the first encoder that a step names, or the default."""
    return str(next((step["params"]["encoder"] for step in steps if "encoder" in step["params"]), DEFAULT))


def measure_versions(versions: Sequence[StepVersion]) -> tuple[list[RowMeasures], list[str]]:
    """Measure all with one encoder, which keeps its vectors in their stores. Also returns a note if there is none."""
    try:
        encoder = Encoder(name_encoder(versions[-1].steps)) if versions else None
        return [each.measure(encoder and StoredEncoder(encoder, Store(each.store.path))) for each in versions], []
    except UserError as error:
        return [each.measure(None) for each in versions], [f"without cosines: {error}"]


def list_step_versions(store: Store, point: str, name: str) -> list[StepVersion]:
    """Return the complete versions of a step at a point, newest first, each under the last version number it had."""
    versions: dict[str, StepVersion] = {}
    for graph in list_versions(store, point):
        if step := graph.find_complete(name):
            versions.setdefault(step["fingerprint"], StepVersion(f"version {graph.number}", store, graph.steps, name))
    return list(versions.values())


def find_step_version(store: Store, point: str, name: str, number: int) -> StepVersion:
    """Raises UserError unless the step is complete in the point's version of that number."""
    graphs = {graph.number: graph for graph in list_versions(store, point) if graph.find_complete(name)}
    if number not in graphs:
        raise UserError(f"{name} has no version {number}; there are: {', '.join(map(str, sorted(graphs))) or 'none'}")
    return StepVersion(f"version {number}", store, graphs[number].steps, name)


def find_edits(old: StepVersion, new: StepVersion) -> list[Change]:
    """Return the settings that differ in the step and in those before it."""
    before, after = ({step["name"]: _settings(step, side) for step in side.lineage} for side in (old, new))
    return list_changes(before, after)


def _settings(step: Row, version: StepVersion) -> Row:
    names = {each["fingerprint"]: each["name"] for each in version.steps}
    if step["op"] == SOURCE:
        return {**step["params"], "rows": numbers.short(step["fingerprint"])}
    reads = [names.get(each) for each in step["upstream"]]
    return {"op": step["op"], "version": step["version"], "from": reads, **step["params"], "models": step["models"]}


# ---- two versions


@dataclass(frozen=True)
class MeasureChange:
    name: str
    old: Measure
    new: Measure
    change: Measure
    """New minus old, over the rows that have the measure in both."""


@dataclass(frozen=True)
class VersionChange:
    measures: list[MeasureChange]
    rows: dict[str, list[str]]
    """The ids of each kind of difference (refinery/diagnostics/_rows.py)."""


def compare_versions(old: RowMeasures, new: RowMeasures) -> VersionChange:
    names = [name for name in LABELS if name in old.values and name in new.values]
    measures = [
        MeasureChange(name, old.summarize(name), new.summarize(name), measure_change(old, new, name)) for name in names
    ]
    return VersionChange(measures, classify_rows(old, new))


@dataclass(frozen=True)
class RowVersions:
    """One row in two versions; a side is None if the row never entered that graph."""

    id: str
    question: str
    reference: str
    old: RowResult | None
    new: RowResult | None


@dataclass(frozen=True)
class RowResult:
    what: str
    """ "refined", "fell back at close: below_threshold"."""
    response: str | None
    """None if it was dropped."""
    rejected: str | None
    doubt: Doubt | None = None
    """About the rejected text if there is one, else about the response."""


def read_row_versions(old: StepVersion, new: StepVersion, row_id: str) -> RowVersions:
    paths = [history.way(side.store, side.lineage, row_id) for side in (old, new)]
    unedited = (each for path in reversed(paths) for each in reversed(path) if each.reason != EDITED)
    known = next((each for each in unedited if each.question is not None), None)
    question, reference = (known.question or "", known.reference or "") if known else ("", "")
    results = (
        replace(_result(path), doubt=read_doubt(side.store, side.step["fingerprint"], path)) if path else None
        for side, path in zip((old, new), paths, strict=True)
    )
    return RowVersions(row_id, question, reference, *results)


def _result(path: list[history.Shown]) -> RowResult:
    if path[-1].reason == JOINED:  # an earlier turn, which has gone back into its dialogue
        path = path[:-1]
    last = path[-1]
    if last.reason == EDITED:  # its text is its reference too
        return RowResult("edited in review", last.response, None)
    rejecting = next((each for each in reversed(path) if each.is_rejected), None)
    if rejecting is None or last.action not in ("fell_back", "dropped"):
        return RowResult("refined" if last.response != last.reference else "unchanged", last.response, None)
    what = f"{rejecting.action.replace('_', ' ')} at {rejecting.step}: {rejecting.reason}"
    return RowResult(what, last.response, rejecting.before if rejecting.before != last.reference else None)


@dataclass(frozen=True)
class RowsCompared:
    """All that `refinery diff` says about rows."""

    step: str
    old: str
    new: str
    edits: list[Change]
    measures: list[MeasureChange]
    counts: dict[str, int]
    """Rows by kind of difference."""
    shown: list[RowVersions]
    notes: list[str]


def compare_rows(old: StepVersion, new: StepVersion, limit: int) -> RowsCompared:
    """Compare two versions, and read up to `limit` rows that differ: those newly in doubt, then each kind in turn.
    Cosines take long, so `add_cosines` adds them."""
    measured = [old.measure(None), new.measure(None)]
    found = compare_versions(*measured)
    turns = zip_longest(*(ids[:limit] for kind, ids in found.rows.items() if kind != "same"))
    ids = dict.fromkeys(filter(None, chain(list_new_doubts(*measured), *turns)))
    shown = [read_row_versions(old, new, each) for each in islice(ids, limit)]
    counts = {kind: len(ids) for kind, ids in found.rows.items()}
    return RowsCompared(new.name, old.label, new.label, find_edits(old, new), found.measures, counts, shown, [])


def add_cosines(compared: RowsCompared, old: StepVersion, new: StepVersion) -> RowsCompared:
    sides = []
    try:
        encoder = Encoder(name_encoder(new.steps))
        for each in (old, new):
            pairs = read_pairs(each.store, each.step["fingerprint"])
            cosines = measure_cosines(pairs, StoredEncoder(encoder, Store(each.store.path)))
            sides.append(RowMeasures({"cosine": cosines}, {}))
    except UserError as error:
        return replace(compared, notes=[f"without cosines: {error}"])
    before, after = sides
    paired = measure_change(before, after, "cosine")
    change = MeasureChange("cosine", before.summarize("cosine"), after.summarize("cosine"), paired)
    order = list(LABELS)
    return replace(compared, measures=sorted([*compared.measures, change], key=lambda each: order.index(each.name)))


# ---- the points of a matrix


@dataclass(frozen=True)
class PointMeasures:
    point: StoredPoint
    is_complete: bool
    measures: list[Measure]


def compare_points(
    store: Store, points: Sequence[PointSteps], name: str, measure: Callable[[list[StepVersion]], list[RowMeasures]]
) -> list[PointMeasures]:
    """Summarize one step at each point. Points that share it are measured once."""
    complete = {
        each.point.id: StepVersion(each.title, store, each.steps, name)
        for each in points
        if any(step["name"] == name and step["status"] == "complete" for step in each.steps)
    }
    distinct = {each.step["fingerprint"]: each for each in complete.values()}
    summaries = {
        fingerprint: [rows.summarize(name) for name in LABELS if name in rows.values]
        for fingerprint, rows in zip(distinct, measure(list(distinct.values())), strict=True)
    }
    by_point = {point: summaries[version.step["fingerprint"]] for point, version in complete.items()}
    return [PointMeasures(each.point, each.point.id in by_point, by_point.get(each.point.id, [])) for each in points]


# ---- in words

MEASURED = (
    "Means with 95% intervals. Texts are measured without the rows that fell back; cosine, ROUGE-L and 2-grams compare "
    "each response with its reference. A changed answer is in doubt if its judges failed it, or a rule finds other "
    "numbers, names or negation; a changed fact may raise none of these."
)
PAIRED = "A change is over the rows that have the measure in both versions."


def word_measure(measure: Measure, *, signed: bool = False) -> str:
    """ "0.91 [0.90, 0.92]"; a share of rows in percent, and its change in points."""
    if measure["value"] is None:
        return numbers.ABSENT
    name = measure["name"]
    scale, places = (100, 1) if name in SHARES else (1, 1 if name.endswith("words") else 3)
    value, low, high = (
        None if measure[key] is None else numbers.fixed(scale * measure[key], places, signed)
        for key in ("value", "low", "high")
    )
    unit = "" if name not in SHARES else " pp" if signed else "%"
    return f"{value}{unit}" + (f" [{low}, {high}]" if low else "")


def word_kinds(counts: Mapping[str, int]) -> str:
    """ "120 rows: falls back now 4, other text 90, same 26"."""
    parts = ", ".join(f"{KINDS[kind]} {n:,}" for kind, n in counts.items() if n)
    return ": ".join(filter(None, [numbers.counted(sum(counts.values()), "row"), parts]))


def word_result(result: RowResult | None) -> str:
    if result is None:
        return "(not in this version)"
    return result.response if result.what == "refined" and result.response is not None else f"({result.what})"


def tabulate_change(measures: Sequence[MeasureChange], labels: Sequence[str]) -> list[list[str]]:
    """Return the titles, then a line for each measure."""
    lines = [["", labels[0], "n", labels[1], "n", "change", "n"]]
    for each in sorted(measures, key=lambda each: each.name not in LEADING):
        cells = [LABELS[each.name]]
        for measure in (each.old, each.new, each.change):
            cells += [word_measure(measure, signed=measure is each.change), f"{measure['n']:,}"]
        lines.append(cells)
    return lines


def tabulate_groups(groups: Sequence[Group]) -> list[list[str]]:
    """Return the titles, then a line for each group."""

    def word(measure: Measure, places: int, scale: int = 1, unit: str = "") -> str:
        if measure["value"] is None:
            return numbers.ABSENT
        value, low, high = (
            None if measure[key] is None else numbers.fixed(max(scale * measure[key], 0), places)
            for key in ("value", "low", "high")
        )
        return f"{value}{unit}" + (f" [{low}, {high}]" if low else "")

    lines = [["", "rows", "1 − cosine", "length ratio", "in doubt"]]
    for each in groups:
        cells = [word(each.distance, 2), word(each.length, 1), word(each.doubt, 0, 100, "%")]
        lines.append([each.name, f"{len(each.ids):,}", *cells])
    return lines


def tabulate_points(points: Sequence[PointMeasures]) -> list[list[str]]:
    """Return the titles, then a line for each point."""
    names = list(dict.fromkeys(measure["name"] for each in points for measure in each.measures))
    names.sort(key=lambda name: name not in LEADING)
    lines = [["point", "", *(title for name in names for title in (LABELS[name], "n"))]]
    for each in points:
        label = each.point.line + ("" if each.is_complete else " (not complete)")
        cells = {measure["name"]: (word_measure(measure), f"{measure['n']:,}") for measure in each.measures}
        lines.append([str(each.point.number), label, *(cell for name in names for cell in cells.get(name, ("", "")))])
    return lines
