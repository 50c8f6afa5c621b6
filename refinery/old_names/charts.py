"""Old chart signatures, which took a name, title and description. A Figure now supplies these."""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from inspect import Signature, signature
from typing import Any

from refinery.diagnostics._gates import Gate
from reports.blocks import Drawing, Figure
from reports.charts import designs, diagnostics, models, rows, svg
from reports.numbers import Interval


@dataclass(frozen=True)
class Drawn:
    """An already rendered chart, as SVG for a page and for a phone."""

    wide: str
    narrow: str

    def __call__(self, name: str, title: str, description: str) -> str:
        return self.wide + self.narrow


def _named(draw: Callable[..., Drawing | None]) -> Callable[..., Drawing | None]:
    def named(name: str, title: str, description: str, *data: Any, **options: Any) -> Drawing | None:
        if (found := draw(*data, **options)) is None:
            return None
        wide, end, narrow = found(name, title, description).partition("</svg>")
        return Drawn(wide + end, narrow)

    first = list(signature(named).parameters.values())[:3]
    vars(named)["__signature__"] = Signature([*first, *signature(draw).parameters.values()])
    return named


chart = _named(svg.chart)
tradeoff, dots, curves = _named(models.tradeoff), _named(models.dots), _named(models.curves)
grid_points, funnel, cosines = _named(models.grid_points), _named(rows.funnel), _named(rows.cosines)
design_curves, matrix, scatter = _named(designs.curves), _named(designs.matrix), _named(designs.scatter)
diagnostic_dots = _named(diagnostics.dots)
points = _named(diagnostics.plane)


@_named
def lengths(raw: Sequence[int], refined: Sequence[int], edges: Sequence[float], unit: str) -> Drawing | None:
    return diagnostics.stairs(raw, refined, edges, f"length of the supervision, {unit}")


@_named
def histograms(sides: Mapping[str, Sequence[int]], edges: Sequence[float], axis: str) -> Drawing | None:
    return diagnostics.stairs(sides.get("raw"), sides.get("refined"), edges, axis)


@_named
def sweep(curve: Sequence[tuple[float, float]], threshold: float, axis: str) -> Drawing | None:
    return diagnostics.passing(curve, (threshold, dict(curve).get(threshold, math.nan)), axis)


def figures(prefix: str, rows: diagnostics.Rows, fell_back: bool) -> list[Figure]:
    return diagnostics.figures(rows, fell_back)


def length_figures(prefix: str, rows: diagnostics.Rows, whose: str) -> Iterator[Figure]:
    return diagnostics._lengths(rows, whose)


def sweep_figure(prefix: str, gate: Gate) -> Figure:
    return diagnostics.sweep(gate)


def span_of(score: Interval | None) -> models.Span:
    return models.span(score)
