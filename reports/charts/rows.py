"""The charts about rows: the funnel, and cosines at a gate."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from reports.blocks import Drawing
from reports.charts.marks import shown
from reports.charts.svg import INK, KIND_COLOR, KIND_HATCH, KINDS, NARROW, PAPER, QUIET, chart

WORDS = {"kept": "kept", "changed": "changed", "created": "created", "fell_back": "fell back", "dropped": "dropped"}


@dataclass(frozen=True)
class Bar:
    """One step of the funnel: (action, reason, rows), in the order of KINDS."""

    label: str
    parts: Sequence[tuple[str, str, int]]


def funnel(bars: Sequence[Bar]) -> Drawing | None:
    """A stacked bar for each step, by action and, within it, by reason."""
    used = [kind for kind in KINDS if any(part[0] == kind for bar in bars for part in bar.parts)]

    def draw(figure: Any, width: int) -> None:
        axes, narrow = figure.subplots(), width <= NARROW
        most = max((sum(n for _, _, n in bar.parts) for bar in bars), default=1)
        pixels = (width - (20 if narrow else 130)) / most
        for row, bar in enumerate(bars):
            left = 0
            for kind, reason, n in bar.parts:
                axes.barh(row, n, left=left, height=0.58, linewidth=1.2, **_style(kind))
                _write(axes, left + n / 2, row, kind, reason, n, n * pixels)
                left += n
            if narrow:
                axes.text(0, row - 0.42, shown(bar.label), fontsize=11.5, va="center")
        axes.set_ylim(len(bars) - 0.5, -0.65 if narrow else -0.5)
        axes.set_yticks(range(len(bars)), ["" if narrow else shown(bar.label, 20) for bar in bars])
        axes.tick_params(axis="y", length=0)
        axes.spines["left"].set_visible(False)
        axes.set_xlim(0, most)
        axes.locator_params(axis="x", nbins=5)
        axes.set_xlabel("rows")
        _legend(figure, [(WORDS[kind], kind) for kind in used], 3 if narrow else 5)

    return chart(draw, (75 + 44 * len(bars), 95 + 58 * len(bars)))


def _write(axes: Any, x: float, y: float, kind: str, reason: str, n: int, pixels: float) -> None:
    """Label a bar segment with its count, plus the reason if both fit, on an unhatched patch of its colour."""
    words = [f"{n:,} {reason}"] if reason != "ok" else []
    for text in [*words, f"{n:,}"]:
        if len(text) * 6.6 + 8 < pixels:
            patch = {"facecolor": KIND_COLOR[kind], "edgecolor": "none", "pad": 1.5}
            axes.text(x, y, text, color=PAPER, ha="center", va="center", fontsize=11, bbox=patch, clip_on=True)
            return


def cosines(counts: Sequence[int], edges: Sequence[float], threshold: float) -> Drawing | None:
    """Histogram of each row's best cosine, with the gate as a line: rows below it fell back and are hatched."""

    def draw(figure: Any, width: int) -> None:
        axes = figure.subplots()
        for n, low, high in zip(counts, edges[:-1], edges[1:], strict=True):
            kind = "changed" if (low + high) / 2 >= threshold else "fell_back"
            axes.bar(low, n, width=high - low, align="edge", linewidth=0.8, **_style(kind))
        axes.axvline(threshold, color=INK, linewidth=1.6, linestyle="--")
        top = max(counts, default=1) * 1.16
        axes.set_ylim(0, top)
        right = threshold < (edges[0] + edges[-1]) / 2
        style = {"textcoords": "offset points", "ha": "left" if right else "right", "va": "top", "fontsize": 11.5}
        axes.annotate(f"threshold {threshold:g}", (threshold, top), (6 if right else -6, -2), **style)
        axes.set_xlim(min(edges[0], threshold), max(edges[-1], threshold))
        axes.set_xlabel("cosine of the best rewrite with the reference")
        axes.set_ylabel("rows")
        _legend(figure, [("passed", "changed"), ("below", "fell_back")], 2)

    return chart(draw, (290, 280))


def _style(kind: str) -> dict[str, Any]:
    return {"color": KIND_COLOR[kind], "hatch": KIND_HATCH.get(kind), "edgecolor": PAPER}


def _legend(figure: Any, parts: Iterable[tuple[str, str]], columns: int) -> None:
    """Draw the legend; `parts` are (label, kind) pairs."""
    from matplotlib.patches import Patch

    labels, kinds = zip(*parts, strict=True)
    handles = [Patch(facecolor=KIND_COLOR[kind], hatch=KIND_HATCH.get(kind), edgecolor=PAPER) for kind in kinds]
    style = {"labelcolor": QUIET, "handlelength": 1.6, "columnspacing": 1.4}
    figure.legend(handles, labels, loc="outside upper left", ncols=columns, **style)
