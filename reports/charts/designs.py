"""The charts about settings: curves over a swept key, crossed factors, and a matrix of stages."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from reports.blocks import Drawing
from reports.charts.marks import color, dash, legend, shown, tiled
from reports.charts.models import Span, marks
from reports.charts.svg import INK, NARROW, QUIET, SHADE, chart


@dataclass(frozen=True)
class Line:
    """One curve: each point's x position, and its value with interval."""

    series: int
    places: Sequence[float]
    spans: Sequence[Span]


@dataclass(frozen=True)
class Panel:
    title: str
    lines: Sequence[Line]
    base: float | None = None
    """The base model's score, drawn as a dashed line."""
    is_cosine: bool = False


def curves(
    panels: Sequence[Panel],
    series: Mapping[str, int],
    axis: str,
    ticks: Sequence[tuple[float, str]] = (),
    log: bool = False,
) -> Drawing | None:
    """Plot percent against a setting, up to three panels per row (one on a phone). `ticks` are (position, label) pairs
    for a categorical axis; without them the axis is numeric."""
    letters = sum(len(word) for _, word in ticks)

    def draw(figure: Any, width: int) -> None:
        for axes, panel in zip(tiled(figure, width, len(panels)), panels, strict=True):
            if panel.base is not None:
                axes.axhline(panel.base, color=QUIET, linewidth=1, linestyle="--")
                axes.annotate("base", (1, panel.base), (-2, 3), xycoords=axes.get_yaxis_transform(),
                              textcoords="offset points", ha="right", fontsize=10.5, color=QUIET)  # fmt: skip
            for line in panel.lines:
                _line(axes, line)
            axes.set_title(panel.title, loc="left", fontsize=12)
            axes.grid(axis="y")
            axes.margins(x=0.08)
            if log:
                axes.set_xscale("log")
            _ticks(axes, ticks, slanted=letters > (34 if width > NARROW else 40))
            axes.set_xlabel(axis)
            axes.set_ylabel("cosine" if panel.is_cosine else "%")
        if len(series) > 1:
            legend(figure, series, width)

    height = 280 if letters > 34 else 240
    return chart(draw, (70 + height * -(-len(panels) // 3), 60 + height * len(panels)))


def _line(axes: Any, line: Line) -> None:
    known = [(x, span) for x, span in zip(line.places, line.spans, strict=True) if span.known]
    style = {"color": color(line.series), "linestyle": dash(line.series), "linewidth": 1.4}
    axes.plot([x for x, _ in known], [span.value for _, span in known], **style)
    if known:
        marks(axes, [Span(x) for x, _ in known], [span for _, span in known], line.series, size=7)


def _ticks(axes: Any, ticks: Sequence[tuple[float, str]], slanted: bool) -> None:
    from matplotlib.ticker import NullFormatter, NullLocator

    if not ticks:
        return
    style = {"rotation": 30, "ha": "right", "rotation_mode": "anchor"} if slanted else {}
    axes.set_xticks([place for place, _ in ticks], [shown(word, 22) for _, word in ticks], **style)
    axes.xaxis.set_minor_locator(NullLocator())
    axes.xaxis.set_minor_formatter(NullFormatter())


def matrix(
    rows: Sequence[str], columns: Sequence[str], cells: Sequence[Sequence[tuple[float, str] | None]]
) -> Drawing | None:
    """Draw a heatmap. Each cell is (share from 0 to 1, text), or None if unknown."""

    def draw(figure: Any, width: int) -> None:
        axes = figure.subplots()
        for y, row in enumerate(cells):
            for x, cell in enumerate(row):
                if cell is None:
                    continue
                box = {"color": SHADE, "alpha": 0.06 + 0.5 * max(0.0, min(1.0, cell[0])), "linewidth": 0}
                axes.fill_between([x - 0.48, x + 0.48], y - 0.46, y + 0.46, **box)
                axes.text(x, y, cell[1], ha="center", va="center", fontsize=12, color=INK)
        axes.set_xlim(-0.5, len(columns) - 0.5)
        axes.set_ylim(len(rows) - 0.5, -0.5)
        long = max(map(len, columns)) * len(columns) > (60 if width > NARROW else 24)
        style = {"rotation": 30, "ha": "left", "rotation_mode": "anchor"} if long else {}
        axes.set_xticks(range(len(columns)), [shown(each, 20) for each in columns], **style)
        axes.set_yticks(range(len(rows)), [shown(each, 18 if width > NARROW else 10) for each in rows])
        axes.tick_params(length=0, top=False, labeltop=True, bottom=False, labelbottom=False)
        for side in ("left", "bottom"):
            axes.spines[side].set_visible(False)

    return chart(draw, (90 + 42 * len(rows), 90 + 42 * len(rows)))
