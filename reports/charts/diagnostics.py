"""Charts that compare two steps, each drawn from the stored rows of one family of measures.

The raw side is hollow or dashed in the text colour and the refined side is filled, so they never differ by colour
alone.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from refinery.diagnostics import REFINED_ONLY, meaning
from refinery.diagnostics._gates import Gate
from reports import numbers
from reports.blocks import Cells, Column, Drawing, Figure, Table
from reports.charts.marks import shown
from reports.charts.svg import INK, KIND_COLOR, NARROW, PAPER, QUIET, SHADE, chart

REFINED = KIND_COLOR["changed"]

Rows = Mapping[str, Mapping[str, Any]]
"""Maps a measure's name to its row in the table `diagnostics`."""
SIDES = {"raw": "References", "refined": "Responses"}


def figures(rows: Rows, fell_back: bool) -> list[Figure]:
    """Return every figure that the measures allow. Figures exclude rows that fell back, since those are equal on both
    sides by construction."""
    only = {name: rows.get(name + REFINED_ONLY, row) for name, row in rows.items() if not name.endswith(REFINED_ONLY)}
    shown = {name: rows[name] if row["value"] is None else row for name, row in only.items()}
    whose = "rows that did not fall back" if fell_back else "rows"
    made = (_cosines, _map, _lengths, _wording, _variety, _style, _separability, _likelihood, _quality, _preference)
    return [figure for make in made for figure in make(shown, whose)]


# ---- histograms


def _cosines(rows: Rows, whose: str) -> Iterator[Figure]:
    row = rows.get("cosine_mean")
    if row is None or "histogram" not in row["detail"] or not row["n"]:
        return
    title = "How close each response stays to its reference"
    words = f"Cosines of {numbers.count(row['n'])} pairs of {whose}; their mean is {_interval(row)}."
    sides = {"Rows": row["detail"]["histogram"]}
    yield _histogram(title, words, sides, "Cosine", "cosine of reference and response")


def _lengths(rows: Rows, whose: str) -> Iterator[Figure]:
    """Length histogram, in tokens if it is known whose they are, else in words, else in characters."""
    model = rows["tokens_ratio"]["detail"].get("tokenizer") if "tokens_ratio" in rows else None
    units = ("tokens",) if model else ("words", "characters")
    unit = next((u for u in units if f"{u}_ratio" in rows), None)
    if unit is None or not rows[f"{unit}_ratio"]["n"]:
        return
    row = rows[f"{unit}_ratio"]
    found = row["detail"]["histogram"]
    title = "Length of references and responses"
    words = f"A response has {_interval(row)} times the {unit} of its reference ({numbers.count(row['n'])} {whose})."
    sides = {title: found[side] for side, title in SIDES.items()}
    more = " The last bin includes all longer answers." + (f" Tokens are those of {model}." if model else "")
    axis = f"length of the response, {unit}"
    yield _histogram(title, words, sides, unit.capitalize(), axis, more)


def _likelihood(rows: Rows, whose: str) -> Iterator[Figure]:
    if not _known(rows, "nll_raw", "nll_refined"):
        return
    change = rows["nll_change"]
    title = "How natural the answers are to the base model"
    words = (
        f"Mean NLL per token, in nats, over {numbers.count(change['n'])} {whose}; it changed by {_interval(change)}. "
        "Lower is closer to the model's own distribution."
    )
    sides = {title: rows[f"nll_{side}"]["detail"]["histogram"] for side, title in SIDES.items()}
    yield _histogram(title, words, sides, "Nats", "NLL of the answer, nats per token")


def _histogram(
    title: str, words: str, sides: Mapping[str, Mapping[str, Any]], what: str, axis: str, more: str = ""
) -> Figure:
    """Histogram of raw and refined over shared bins, or of one set of rows. Keeps at most one leading empty bin."""
    edges, counts = next(iter(sides.values()))["edges"], [side["counts"] for side in sides.values()]
    first = max(0, next((i for i, at in enumerate(zip(*counts, strict=True)) if any(at)), 0) - 1)
    edges, (*raw, refined) = edges[first:], [side[first:] for side in counts]

    bins: list[Cells] = [
        {
            f"{what} from": numbers.edge(low),
            "to": numbers.edge(high),
            **dict(zip(sides, map(numbers.count, at), strict=True)),
        }
        for low, high, *at in zip(edges, edges[1:], *raw, refined, strict=False)
        if any(at)
    ]
    drawn = stairs(raw[0] if raw else None, refined, edges, axis)
    return Figure(title, words, drawn, Table.of(bins, words=["to"]), words + more)


def stairs(
    raw: Sequence[int] | None, refined: Sequence[int] | None, edges: Sequence[float], axis: str
) -> Drawing | None:
    """Counts over shared bins; either side may be missing."""

    def draw(figure: Any, width: int) -> None:
        axes = figure.subplots()
        if refined is not None:
            axes.stairs(refined, edges, fill=True, color=REFINED, alpha=0.45, linewidth=0)
            axes.stairs(refined, edges, color=REFINED, linewidth=1.4)
        if raw is not None:
            axes.stairs(raw, edges, color=INK, linewidth=1.6, linestyle="--")
        if raw is not None and refined is not None:
            _legend(figure, histogram=True)
        axes.set_xlabel(axis)
        axes.set_ylabel("rows")
        axes.set_xlim(edges[0], edges[-1])
        axes.grid(axis="y")

    return chart(draw, (280, 270))


# ---- dots


@dataclass(frozen=True)
class Dot:
    """A value with its 95% interval; NaN ends are not drawn."""

    value: float
    low: float = math.nan
    high: float = math.nan
    goes_on: str = ""
    """Sides ("<", ">" or both) on which the interval extends beyond `low` or `high`; drawn as arrowheads."""


@dataclass(frozen=True)
class Line:
    """One row of a dot plot; either side may be missing."""

    label: str
    raw: Dot | None = None
    refined: Dot | None = None


def dots(lines: Sequence[Line], axis: str, reference: float | None = None) -> Drawing | None:
    """Dot plot with one row per line: raw as a hollow diamond and refined as a filled circle, with intervals, joined if
    both are known. A dashed line marks `reference` (chance level, or no change)."""

    def draw(figure: Any, width: int) -> None:
        axes, narrow = figure.subplots(), width <= NARROW
        if reference is not None:
            axes.axvline(reference, color=QUIET, linewidth=1, linestyle="--")
        for place, line in enumerate(lines):
            if line.raw and line.refined:
                axes.plot([line.raw.value, line.refined.value], [place, place], color=SHADE, linewidth=3, alpha=0.35)
            for dot, raw in ((line.raw, True), (line.refined, False)):
                if dot:
                    _dot(axes, dot, place, raw)
            if narrow:
                across = axes.get_yaxis_transform()
                axes.text(0, place - 0.36, shown(line.label, 46), transform=across, fontsize=11.5, va="center")
        axes.set_ylim(len(lines) - 0.5, -0.75 if narrow else -0.5)
        axes.set_yticks(range(len(lines)), ["" if narrow else shown(line.label, 46) for line in lines])
        axes.tick_params(axis="y", length=0)
        axes.spines["left"].set_visible(False)
        axes.grid(axis="x")
        axes.locator_params(axis="x", nbins=5)
        axes.set_xlabel(axis)
        axes.margins(x=0.06)
        if any(line.raw for line in lines):
            _legend(figure)

    return chart(draw, (90 + 27 * len(lines), 100 + 40 * len(lines)))


def _dot(axes: Any, dot: Dot, place: float, raw: bool) -> None:
    color = INK if raw else REFINED
    if not math.isnan(dot.low):
        axes.plot([dot.low, dot.high], [place, place], color=color, linewidth=1.5)
    for sign, end in (("<", dot.low), (">", dot.high)):
        if sign in dot.goes_on:
            axes.plot(end, place, marker=sign, markersize=7, color=color, linestyle="none")
    style = {"marker": "D" if raw else "o", "markersize": 6.5 if raw else 8, "linestyle": "none"}
    colors = {"markerfacecolor": PAPER if raw else REFINED, "markeredgecolor": INK if raw else PAPER}
    axes.plot(dot.value, place, markeredgewidth=1.3 if raw else 0.7, **style, **colors)


def _wording(rows: Rows, whose: str) -> Iterator[Figure]:
    names = ["identical", "rouge_l", "overlap_1", "overlap_2", "overlap_3", "overlap_4", "copied_4"]
    words = f"How much of the references' wording the responses keep, over {whose}: 0 nothing, 1 all of it."
    yield from _dots("Wording that was kept", words, _lines(rows, "ngram", names), "share")


def _variety(rows: Rows, whose: str) -> Iterator[Figure]:
    lines = [
        Line(words, *(_dot_of(rows[f"{name}_{side}"]) for side in ("raw", "refined")))
        for name, words in (("openings", "the commonest first three words"), ("endings", "the commonest last three"))
        if _known(rows, f"{name}_raw", f"{name}_refined")
    ]
    tops = [
        f"“{row['detail']['top'][0][0]}”"
        for name in ("openings_refined", "endings_refined")
        if (row := rows.get(name)) and row["detail"].get("top")
    ]
    words = f"Answers that begin or end with the commonest three words of their side, over {whose}."
    words += f" The commonest of the responses: {' and '.join(tops)}." if tops else ""
    yield from _dots("Openings and endings that repeat", words, lines, "share of answers")


def _style(rows: Rows, whose: str) -> Iterator[Figure]:
    changes = [name for name, row in rows.items() if row.get("family") == "style" and name.endswith("_change")]
    sides = {name: [rows[name.replace("_change", f"_{side}")] for side in ("raw", "refined")] for name in changes}
    seen = [name for name in changes if any(row["value"] for row in sides[name])]
    lines = [
        Line(_label("style", name).removeprefix("answers with ").removesuffix(", change"), *map(_dot_of, sides[name]))
        for name in sorted(seen, key=lambda name: -abs(rows[name]["value"] or 0))
    ]
    words = f"Share of answers with each style marker, over {whose}; the largest change is first."
    yield from _dots("Marks of style", words, lines, "share of answers")


def _separability(rows: Rows, whose: str) -> Iterator[Figure]:
    names = [name for name in ("raw_refined", "own_raw", "own_refined") if _known(rows, name)]
    words = f"How well a classifier tells two sets of answers apart by their words, over {whose}: 0.5 is chance."
    if names and (telling := rows[names[0]]["detail"].get("words")):
        raw, refined = (", ".join(f"“{w}”" for w in side[:5]) for side in telling)
        words += f" It relies on {raw} for references and on {refined} for responses." if raw and refined else ""
    lines = _lines(rows, "separability", names)
    yield from _dots("Can they be told apart?", words, lines, "area under the curve", 0.5)


def _quality(rows: Rows, whose: str) -> Iterator[Figure]:
    lines = []
    if _known(rows, "answer_raw", "answer_refined"):
        lines.append(Line("agrees with the reference", _dot_of(rows["answer_raw"]), _dot_of(rows["answer_refined"])))
    names = ["numbers_kept", "numbers_made_up", "names_kept", "names_made_up", "fell_back"]
    names += sorted(name for name in rows if name.split(":")[0] in ("false_accepts", "false_rejects"))
    lines += _lines(rows, "quality", names)
    words = f"What refining kept and what it broke, over {whose}, and what the filters wrongly passed or rejected."
    yield from _dots("Right or wrong", words, lines, "share")


def _preference(rows: Rows, whose: str) -> Iterator[Figure]:
    for name, who in (("human_wins", "people"), ("model_wins", "judge models")):
        for line in _lines(rows, "preference", [name]):
            detail = rows[name]["detail"]
            words = (
                f"Judged blind by {', '.join(detail['raters'])}: {detail['refined']} for the response, "
                f"{detail['raw']} for the reference, {detail['tie']} ties. "
                f"This is what {who.removeprefix('judge ')} preferred."
            )
            yield from _dots(f"Preference of {who}", words, [line], "share preferring the response", 0.5)


def _dots(title: str, words: str, lines: Sequence[Line], axis: str, reference: float | None = None) -> Iterator[Figure]:
    if not lines:
        return
    sides = {side: title for side, title in SIDES.items() if any(getattr(line, side) for line in lines)}
    body: list[Cells] = [{"Measure": line.label} for line in lines]
    for cells, line in zip(body, lines, strict=True):
        for side, column in sides.items():
            dot: Dot | None = getattr(line, side)
            text = numbers.decimal_interval(dot.value, dot.low, dot.high) if dot else ""
            cells[column if len(sides) > 1 else "Value"] = text
    yield Figure(title, words, dots(lines, axis, reference), Table.of(body), words)


# ---- others


def _map(rows: Rows, whose: str) -> Iterator[Figure]:
    row = rows.get("map")
    if row is None or not row["detail"].get("points"):
        return
    title, places = "Map of the two sets", row["detail"]["points"]
    words = (
        f"{numbers.count(row['n'])} pairs of {whose} on the two axes along which all their embeddings differ most; the "
        f"axes hold {numbers.percent(row['value'])} of the differences. Two clouds that lie apart mean that refining "
        "moved the whole set; lines join the two answers to one question."
    )

    columns = [
        Column("Pair"),
        *(Column(t, "right") for t in ("References, first", "second", "Responses, first", "second")),
    ]
    body = [[str(i), *map(numbers.decimal, place)] for i, place in enumerate(places[:10], 1)]
    note = f"The first 10 of {len(places)} pairs; the store has all." if len(places) > 10 else ""
    yield Figure(title, words, plane(places), Table(columns, body, note=note), words)


def plane(places: Sequence[Sequence[float]]) -> Drawing | None:
    """Pairs, each [raw x, raw y, refined x, refined y], joined by thin lines."""

    def draw(figure: Any, width: int) -> None:
        from matplotlib.collections import LineCollection

        axes = figure.subplots()
        segments = [[(a, b), (c, d)] for a, b, c, d in places]
        axes.add_collection(LineCollection(segments, colors=SHADE, linewidths=0.7, alpha=0.35))
        raw_x, raw_y, refined_x, refined_y = zip(*places, strict=True)
        axes.plot(raw_x, raw_y, "D", markersize=4.5, markerfacecolor="none", markeredgecolor=INK, markeredgewidth=0.9)
        axes.plot(refined_x, refined_y, "o", markersize=5, color=REFINED, markeredgecolor=PAPER, markeredgewidth=0.4)
        axes.set_xlabel("first principal axis")
        axes.set_ylabel("second principal axis")
        axes.set_aspect("equal", adjustable="datalim")
        axes.margins(0.06)
        _legend(figure)

    return chart(draw, (470, 360))


def passing(curve: Sequence[tuple[float, float]], at: tuple[float, float], axis: str) -> Drawing | None:
    """Percent of rows that pass against the threshold; the point `at` is marked."""

    def draw(figure: Any, width: int) -> None:
        axes = figure.subplots()
        axes.plot([x for x, _ in curve], [y for _, y in curve], color=REFINED, linewidth=1.9)
        axes.axvline(at[0], color=INK, linewidth=1.4, linestyle="--")
        axes.plot(*at, marker="o", markersize=8, color=REFINED, markeredgecolor=PAPER)
        axes.annotate(f"{at[0]:g}: {at[1]:.0f}%", at, (8, 6), textcoords="offset points", fontsize=11.5)
        axes.set_ylim(0, 104)
        axes.set_xlabel(axis)
        axes.set_ylabel("rows that pass, %")
        axes.grid(axis="y")

    return chart(draw, (280, 270))


def sweep(gate: Gate) -> Figure:
    """Plot how many rows pass at each threshold, and mark the current one."""
    total, points = len(gate.values), gate.sweep()
    kept = gate.passed(gate.threshold)
    words = f"{numbers.part(kept, total)} of {numbers.count(total)} rows pass at {gate.threshold:g}."

    curve = [(at, 100 * passed / max(total, 1)) for at, passed in points]
    drawn = passing(curve, (gate.threshold, 100 * kept / max(total, 1)), gate.param)
    told = [(at, n) for i, (at, n) in enumerate(points) if i % 4 == 0 or at == gate.threshold]
    data = Table.of([{"Threshold": numbers.edge(at), "Rows that pass": numbers.part(n, total)} for at, n in told])
    return Figure(f"Rows that pass {gate.step} as {gate.param} moves", words, drawn, data, words)


# ---- parts


def _legend(figure: Any, histogram: bool = False) -> None:
    from matplotlib.lines import Line2D
    from matplotlib.patches import Patch

    if histogram:
        handles = [Line2D([], [], color=INK, linestyle="--", linewidth=1.6), Patch(color=REFINED, alpha=0.6)]
    else:
        raw: dict[str, Any] = {"markerfacecolor": "none", "markeredgecolor": INK, "markersize": 6.5}
        handles = [Line2D([], [], marker="D", linestyle="none", **raw),
                   Line2D([], [], marker="o", linestyle="none", markersize=8, color=REFINED)]  # fmt: skip
    figure.legend(handles, ["references", "responses"], loc="outside upper left", ncols=2, handletextpad=0.4)


def _known(rows: Rows, *names: str) -> bool:
    return all(name in rows and rows[name]["value"] is not None for name in names)


def _lines(rows: Rows, family: str, names: Sequence[str]) -> list[Line]:
    """A line for each measure that is known."""
    return [Line(_label(family, name), refined=_dot_of(rows[name])) for name in names if _known(rows, name)]


def _dot_of(row: Mapping[str, Any]) -> Dot:
    return Dot(numbers.number(row["value"]), numbers.number(row["low"]), numbers.number(row["high"]))


def _label(family: str, name: str) -> str:
    known = meaning(family, name)
    return (known[0] if known else name) + (f": {name.split(':', 1)[1]}" if ":" in name else "")


def _interval(row: Mapping[str, Any]) -> str:
    return numbers.decimal_interval(row["value"], row["low"], row["high"])
