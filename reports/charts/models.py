"""Charts about models: gains and losses, training curves and tuning grids.

Each function takes numbers that are ready to plot (points are percentage points) and returns a `Drawing`, or None if
matplotlib is not installed. `series` gives a method the same index in every chart. The index selects a colour, a marker
and a dash, so methods never differ by colour alone.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from reports import numbers
from reports.blocks import Drawing
from reports.charts.marks import color, crowded, dash, legend, logarithmic, marker, place_labels, shown, signed, tiled
from reports.charts.svg import INK, NARROW, PAPER, QUIET, SERIES, SHADE, chart


@dataclass(frozen=True)
class Span:
    """A value and its interval, both in the chart's units; ends that are NaN or infinite are not drawn."""

    value: float
    low: float = math.nan
    high: float = math.nan

    @property
    def known(self) -> bool:
        return not math.isnan(self.value)

    @property
    def arms(self) -> list[list[float]]:
        """Distances to the interval's ends, in matplotlib's error bar format; 0 for an end that is not drawn."""
        distances = (self.value - self.low, self.high - self.value)
        return [[max(0.0, distance) if math.isfinite(distance) else 0.0] for distance in distances]


def span(estimate: numbers.Interval | None) -> Span:
    """Convert a share or a change to percent, with the interval clipped to ±100. A cosine stays as it is."""
    if estimate is None:
        return Span(math.nan)
    scale = 1 if numbers.is_cosine(estimate) else 100
    value, low, high = (scale * numbers.number(part) for part in (estimate.value, estimate.low, estimate.high))
    return Span(value, max(low, -100.0), min(high, 100.0)) if numbers.bounded(low, high) else Span(value)


@dataclass(frozen=True)
class Point:
    """One method in the trade-off plot; `seeds` are its individual training runs."""

    name: str
    series: int
    x: Span
    y: Span
    seeds: Sequence[tuple[float, float]] = ()


def tradeoff(points: Sequence[Point], margin: float, measure: str = "accuracy, points") -> Drawing | None:
    """Plot domain gain against general change. The base is at the origin; the area left of -margin is shaded."""

    def draw(figure: Any, width: int) -> None:
        axes = figure.subplots()
        axes.axhline(0, color=QUIET, linewidth=0.8)
        axes.axvline(0, color=QUIET, linewidth=0.8)
        for point in points:
            for x, y in point.seeds if len(point.seeds) > 1 else ():
                style = {"color": color(point.series), "marker": marker(point.series), "alpha": 0.45}
                axes.plot(x, y, linestyle="none", markersize=5, markeredgewidth=0, **style)
            marks(axes, [point.x], [point.y], point.series, size=9)
        axes.plot(0, 0, marker="+", markersize=11, markeredgewidth=1.6, color=INK, linestyle="none")
        axes.margins(0.12)
        low, high = axes.get_xlim()
        if low < -margin:
            axes.axvspan(low - 100, -margin, color=SHADE, alpha=0.09, linewidth=0)
            axes.set_xlim(low, high)
        axes.set_xlabel("change of the general mean, points")
        axes.set_ylabel(f"change of domain {measure}")
        signed(axes.xaxis)
        signed(axes.yaxis)
        labels = [(p.x.value, p.y.value, p.name) for p in points] + [(0.0, 0.0, "base")]
        others = [seed for point in points for seed in point.seeds]
        place_labels(figure, axes, labels, others, 10.5 if more else 12)

    more = 12 * max(0, len(points) - len(SERIES))
    return chart(draw, (430 + more, 360 + more))


def marks(axes: Any, x: Sequence[Span], y: Sequence[Span], series: int, size: float) -> None:
    """Draw a series' points and intervals as one artist; many separate artists take seconds."""
    style = {"color": color(series), "marker": marker(series), "markersize": size, "elinewidth": 1.5}
    arms = [[[span.arms[end][0] for span in spans] for end in (0, 1)] for spans in (y, x)]
    places = ([span.value for span in spans] for spans in (x, y))
    axes.errorbar(*places, *arms, markeredgecolor=PAPER, markeredgewidth=0.7, linestyle="none", **style)


@dataclass(frozen=True)
class Dots:
    """One row of a dot plot: a benchmark and each series' change on it."""

    label: str
    spans: Sequence[tuple[int, Span]]


def dots(rows: Sequence[Dots], series: Mapping[str, int], margin: float) -> Drawing | None:
    """Plot the change from the base per benchmark, one dot per method, with intervals; the margin band is shaded."""
    height = 15 * len(series) + 34 if crowded(series) else 7 * len(series) + 9
    heights = (80 + height * len(rows), 95 + (height + 22) * len(rows))

    def draw(figure: Any, width: int) -> None:
        axes, named = figure.subplots(), crowded(series)
        above = named or width <= NARROW
        axes.axvline(0, color=QUIET, linewidth=1)
        axes.axvspan(-margin, margin, color=SHADE, alpha=0.1, linewidth=0)
        across, step = axes.get_yaxis_transform(), 1 / (len(series) + (2.2 if above else 1.2))  # spacing of dots
        found: dict[int, list[tuple[Span, Span]]] = {}
        for place, row in enumerate(rows):
            first = place - step * (len(row.spans) - 1) / 2 + (step * 0.6 if above else 0)
            if place % 2:
                axes.axhspan(place - 0.5, place + 0.5, color=QUIET, alpha=0.06, linewidth=0)
            if above:
                axes.text(0, first - 1.3 * step, shown(row.label, 40), transform=across, fontsize=11.5, va="center")
            for number, (at, span) in enumerate(row.spans):
                if span.known:
                    found.setdefault(at, []).append((span, Span(first + step * number)))
        for number, pairs in found.items():
            marks(axes, [x for x, _ in pairs], [y for _, y in pairs], number, size=7)
        axes.set_ylim(len(rows) - 0.5, -0.5)
        if named:
            of = {number: shown(name, 24 if width > NARROW else 12) for name, number in series.items()}
            ticks = [(y.value, of[number]) for number, pairs in found.items() for _, y in pairs]
            axes.set_yticks(*zip(*ticks, strict=True), fontsize=10)
        else:
            axes.set_yticks(range(len(rows)), ["" if above else shown(row.label, 30) for row in rows])
        axes.tick_params(axis="y", length=0)
        axes.spines["left"].set_visible(False)
        axes.grid(axis="x")
        axes.set_xlabel("change against the base, points")
        signed(axes.xaxis)
        if not named:
            legend(figure, series, width)

    return chart(draw, heights)


@dataclass(frozen=True)
class Curve:
    """One method's metric over training steps: the mean over seeds, and the lowest and highest seed."""

    series: int
    steps: Sequence[float]
    mean: Sequence[float]
    low: Sequence[float] = field(default_factory=list)
    high: Sequence[float] = field(default_factory=list)


@dataclass(frozen=True)
class Panel:
    title: str
    curves: Sequence[Curve]
    log: bool = False
    share: bool = False
    """Whether the values are shares; the axis then spans 0 to 1."""


def curves(panels: Sequence[Panel], series: Mapping[str, int]) -> Drawing | None:
    """Small multiples over training steps, one panel per metric."""

    def draw(figure: Any, width: int) -> None:
        for axes, panel in zip(tiled(figure, width, len(panels)), panels, strict=True):
            for curve in panel.curves:
                ink = color(curve.series)
                axes.plot(curve.steps, curve.mean, color=ink, linestyle=dash(curve.series), linewidth=1.7)
                if len(curve.low):
                    axes.fill_between(curve.steps, curve.low, curve.high, color=ink, alpha=0.15, linewidth=0)
            axes.set_title(panel.title, loc="left", fontsize=12)
            if panel.log:
                logarithmic(axes)
            if panel.share:
                axes.set_ylim(-0.04, 1.04)
            axes.grid(axis="y")
            axes.set_xlabel("optimizer step")
            axes.locator_params(axis="x", nbins=4, integer=True)
        legend(figure, series, width, lines=True)

    return chart(draw, (60 + 210 * -(-len(panels) // 3), 70 + 190 * len(panels)))


@dataclass(frozen=True)
class Trial:
    """One grid point of one method."""

    series: int
    label: str
    x: Span
    y: Span
    chosen: bool
    is_on_curve: bool = True


def grid_points(trials: Sequence[Trial], series: Mapping[str, int], labels: tuple[str, str]) -> Drawing | None:
    """A tuning grid: each method's curve and its other points, the chosen ones ringed. Only a curve has labels."""

    def draw(figure: Any, width: int) -> None:
        axes = figure.subplots()
        for index in series.values():
            own = [trial for trial in trials if trial.series == index]
            style = {"color": color(index), "linestyle": dash(index), "linewidth": 1.6}
            curve = sorted((t for t in own if t.is_on_curve), key=lambda t: t.x.value)
            axes.plot([t.x.value for t in curve], [t.y.value for t in curve], **style)
            marks(axes, [t.x for t in curve], [t.y for t in curve], index, size=7)
            beaten = [t for t in own if not t.is_on_curve]
            faint = {"color": color(index), "marker": marker(index), "linestyle": "none", "alpha": 0.35}
            axes.plot([t.x.value for t in beaten], [t.y.value for t in beaten], markersize=5, **faint)
        for trial in trials:
            if trial.chosen:
                ring = {"markersize": 15, "markerfacecolor": "none", "markeredgecolor": INK, "markeredgewidth": 1.3}
                axes.plot(trial.x.value, trial.y.value, marker="o", **ring)
        axes.set_xlabel(labels[0])
        axes.set_ylabel(labels[1])
        axes.grid()
        axes.margins(0.12)
        legend(figure, series, width)
        place_labels(figure, axes, [(t.x.value, t.y.value, t.label) for t in trials if t.is_on_curve], size=10)

    return chart(draw, (440, 400))
