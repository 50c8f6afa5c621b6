"""Curves for methods that differ in only one key: does the setting matter by more than chance?"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from evals.compare.results import Estimate, Line
from reports import numbers
from reports.blocks import Block, Column, Figure, Heading, Mono, Paragraph, Table, Text
from reports.charts import designs as plots
from reports.charts.models import span
from reports.data import ReportData
from reports.designs.contrasts import Sweep, contrast, differing, sweeps
from reports.designs.settings import Cell, cells, shown

if TYPE_CHECKING:
    from evals.stats import Mean

KINDS = (("domain", "domain accuracy"), ("general", "general mean"))


def render(data: ReportData) -> list[Block]:
    return sensitivity([data])


def sensitivity(reports: Sequence[ReportData]) -> list[Block]:
    """Return one figure per swept key, with a curve for each set of methods that differ only in it; [] if none."""
    by_key: dict[str, list[Sweep]] = {}
    for sweep in sweeps(cells(reports)):
        if any(score_of(cell, "general") for cell in sweep.cells):
            by_key.setdefault(sweep.key, []).append(sweep)
    if not by_key:
        return []
    notes: list[str] = []
    figures = [_figure(key, own, notes) for key, own in by_key.items()]
    warnings = [Paragraph(note, "warning") for note in dict.fromkeys(notes)]
    return [Heading("Sensitivity"), Paragraph(_HOW, "note"), *warnings, *figures]


_HOW = (
    "Methods whose settings differ in exactly one key. Differences are against the first value, paired by item and "
    "seed; p is adjusted by Holm over the figure."
)


def _figure(key: str, found: Sequence[Sweep], notes: list[str]) -> Figure:
    """Plot one key: categories in order; numbers by value, on a log axis if positive and spanning 20× or more."""
    places = {shown(value): value for sweep in found for value in sweep.values}
    log = False
    if all(sweep.numeric for sweep in found):
        places = {word: float(value) for word, value in sorted(places.items(), key=lambda pair: pair[1])}
        log = min(places.values()) > 0 and max(places.values()) / min(places.values()) >= 20
    else:
        places = {word: float(number) for number, word in enumerate(places)}
    panels = [panel for kind, title in KINDS if (panel := _panel(kind, title, found, places)).lines]
    series = {_label(sweep, found): number for number, sweep in enumerate(found)}
    ticks = [(place, word) for word, place in places.items()]
    title = f"What {key} does"
    description = f"Domain accuracy and the general mean over the values of {key}, with 95% intervals."
    drawn = plots.curves(panels, series, key, ticks, log)
    changes = {kind: [_against_first(sweep, kind, notes) for sweep in found] for kind, _ in KINDS}
    holm = adjusted([change for each in changes.values() for own in each for change in own])
    return Figure(title, description, drawn, _table(key, found, changes, holm), _caption(changes, holm))


def _panel(kind: str, title: str, found: Sequence[Sweep], places: dict[str, float]) -> plots.Panel:
    lines = []
    for number, sweep in enumerate(found):
        spans = [span(score_of(cell, kind)) for cell in sweep.cells]
        if any(each.known for each in spans):
            lines.append(plots.Line(number, [places[shown(value)] for value in sweep.values], spans))
    effect = next((each for sweep in found for cell in sweep.cells if (each := _effect(cell, kind))), None)
    base = effect.base if effect else None
    return plots.Panel(retitle(title, base), lines, span(base).value if base else None, numbers.is_cosine(base))


def retitle(title: str, score: Estimate | None) -> str:
    return title.replace("accuracy", "similarity") if numbers.is_cosine(score) else title


def _effect(cell: Cell, kind: str) -> Line | None:
    return getattr(cell.result, f"{kind}_mean") if cell.result else None


def score_of(cell: Cell, kind: str) -> Estimate | None:
    effect = _effect(cell, kind)
    return effect.score if effect else None


def _label(sweep: Sweep, found: Sequence[Sweep]) -> str:
    """Label a curve with the settings that distinguish it from the key's other curves."""
    words = differing([other.cells[0] for other in found], sweep.key)
    return words[sweep.cells[0].name] or sweep.cells[0].name


Changes = dict[str, list[list["Mean | None"]]]
"""Kind to curve to point: its difference from the curve's first point."""


def _table(key: str, found: Sequence[Sweep], changes: Changes, holm: dict[int, float]) -> Table:
    rows: list[list[Text]] = []
    for number, sweep in enumerate(found):
        for place, cell in enumerate(sweep.cells):
            rows.append([[f"{shown(cell.value(key))} ", Mono(cell.name)]])
            for kind, _ in KINDS:
                change = changes[kind][number][place]
                difference = (
                    numbers.points_interval(numbers.in_unit_of(change, score_of(cell, kind))) if place else "the first"
                )
                p = numbers.p_value(holm[id(change)]) if change else ""
                rows[-1] += [numbers.score_interval(score_of(cell, kind)), difference, p]
    columns = [Column(f"{key} and method")]
    for kind, words in KINDS:
        title = retitle(words, score_of(found[0].cells[0], kind))
        columns += [Column(title.capitalize(), "right"), Column("Difference", "right"), Column("Holm p", "right")]
    return Table(columns, rows, name=f"sensitivity-{key}".replace(".", "-").replace("_", "-"))


def _against_first(sweep: Sweep, kind: str, notes: list[str]) -> list[Mean | None]:
    first = sweep.cells[0]
    return [None if cell is first else contrast([(cell, 1.0), (first, -1.0)], kind, notes) for cell in sweep.cells]


def adjusted(changes: Sequence[Mean | None]) -> dict[int, float]:
    """Map each change's `id()` to its Holm-adjusted p-value."""
    from evals import stats

    known = [change for change in changes if change is not None]
    return dict(zip(map(id, known), stats.holm([change.p for change in known]), strict=True)) if known else {}


def _caption(changes: Changes, holm: dict[int, float]) -> str:
    """Say whether any difference is significant."""
    if not holm:
        return "The values were not measured alike on the same items."
    moved = [title for kind, title in KINDS if any(c and holm[id(c)] < 0.05 for own in changes[kind] for c in own)]
    if not moved:
        return "No value differs significantly from the first after Holm’s correction."
    return f"At least one value differs significantly (Holm, 5%) from the first in {' and '.join(moved)}."
