"""Renders blocks in a terminal, and builds the comparison table that ends a run and opens the report."""

from collections.abc import Sequence
from io import StringIO
from typing import Any

from rich.console import Console
from rich.table import Table as RichTable
from rich.text import Text as RichText

from evals.compare.results import Comparison, Estimate, MethodResult
from reports import numbers
from reports.blocks import Block, Bullets, Cells, Details, Heading, Mono, Paragraph, See, Table, Text, plain, spans
from reports.formats import markdown

WIDE = 80
"""Maximum width of a table in the terminal, in characters."""

STYLES = {"lead": "bold", "note": "dim", "warning": "yellow"}


def draw(out: Console, blocks: Sequence[Block]) -> None:
    """Print the blocks; tables have no borders and a blank line around them."""
    for number, one in enumerate(blocks):
        if number and (isinstance(one, Table) or isinstance(blocks[number - 1], Table)):
            out.print()
        match one:
            case Table():
                out.print(_drawn(one))
            case Heading():
                out.print(RichText(one.text, style="bold"), soft_wrap=True)
            case Paragraph():
                whole = one.kind in ("lead", "warning")  # not hard-wrapped: names and commands must be copyable
                out.print(RichText(_without_links(one.text), style=STYLES.get(one.kind, "")), soft_wrap=whole)
            case Bullets():
                for item in one.items:
                    out.print(RichText(f"- {_without_links(item)}", style=STYLES.get(one.kind, "")))
            case Details():
                draw(out, one.blocks)
            case _:
                out.print(RichText(markdown.block(one)))


def text(blocks: Sequence[Block]) -> str:
    """Render the blocks as plain text, 80 columns wide."""
    out = Console(file=StringIO(), width=WIDE)
    draw(out, blocks)
    return out.file.getvalue().rstrip("\n")  # type: ignore[attr-defined]


def _drawn(one: Table, caption: str | None = None, *, borders: bool = False) -> RichTable:
    """Numbers never wrap: a figure stays on one line with its interval."""
    look: dict[str, Any] = {} if borders else {"box": None, "pad_edge": False, "padding": (0, 2, 0, 0)}
    drawn = RichTable(header_style="bold", caption=caption, caption_justify="left", **look)
    for column in one.columns:
        drawn.add_column(column.title, justify=column.align, no_wrap=column.align == "right", overflow="fold")
    for row in one.rows:
        drawn.add_row(*(RichText(plain(cell)) for cell in row))
    return drawn


def _without_links(text: Text) -> str:
    """Return the text without its " (section)" references, since the terminal does not show those sections."""
    words = "".join("\0" if isinstance(span, See) else plain(span) for span in spans(text))
    return words.replace(" (\0)", "").replace("\0", "")


# ---- the comparison

BASE = "base"
RECOVERED, WORST = "Damage recovered", "Worst"
ABOUT = {
    "": "Brackets hold 95% intervals, over seeds and items together.",
    RECOVERED: " Damage recovered: the share of the baseline’s loss of general skill that a method avoids; "
    "below 0 it lost more.",
    "Items": " Items: domain / general.",
    WORST: " Worst: the benchmark with the lowest change, in points.",
}
"""Maps a column to its explanation in the table's note."""


def in_order(comparison: Comparison) -> list[str]:
    """The methods' names, baseline first."""
    return sorted(comparison.methods, key=lambda name: name != comparison.baseline)


def comparison_table(comparison: Comparison) -> Table:
    """Base first, then the baseline, then the others: domain, general, damage recovered, each with its interval."""
    return _without(_rows(comparison), WORST)


def apart(comparison: Comparison) -> list[Table]:
    """Return a table of the general mean beside its ranked-choice and generation parts; empty unless both exist."""
    methods = [comparison.methods[name] for name in in_order(comparison)]
    shown = [method for method in methods if method.general_mean and method.general_apart]
    if not shown:
        return []
    written = len(comparison.written)
    ranked = len({name for method in shown for name in method.general}) - written
    titles = [mean_title(shown, "general"), f"Multiple choice ({ranked})", f"Generative ({written})"]
    found = [[method.general_mean, *(method.general_apart[how] for how in ("ranked", "written"))] for method in shown]
    sides: list[tuple[str | Mono, Any]] = []
    for method, effects in zip(shown, found, strict=True):
        scores = [effect.score for effect in effects if effect]
        if not sides or sides[-1][1][0].n_items != scores[0].n_items:
            sides.append((BASE, [effect.base for effect in effects if effect]))
        sides.append((Mono(method.name), scores))
    rows: list[Cells] = [
        {"Model": name, **dict(zip(titles, map(numbers.score_interval, scores), strict=True))} for name, scores in sides
    ]
    return [Table.of(rows, note="In parentheses: the number of benchmarks.", name="ranking-and-writing")]


def terminal_table(comparison: Comparison) -> RichTable:
    """Return the comparison table for a terminal, as complete as fits. First the counts of items and seeds move to the
    caption; then the worst benchmark, the borders and damage recovered go."""
    rows = _rows(comparison)
    means = [method.general_mean for method in comparison.methods.values()]
    left_out = [] if any(mean and mean.damage_recovered.estimable for mean in means) else [RECOVERED]
    left_out += [] if any(row[WORST] for row in rows) else [WORST]
    for optional, borders in ((["Items", "Seeds"], True), ([WORST], True), ([RECOVERED], False)):
        if _width(_without(rows, *left_out), borders=borders) > WIDE:
            left_out += optional
    table = _without(rows, *left_out)
    counts = ""
    if "Seeds" in left_out:
        trained = [row for row in rows if row["Model"] != BASE]
        items, seeds = (", ".join(dict.fromkeys(plain(row[title]) for row in trained)) for title in ("Items", "Seeds"))
        counts = f" Items (domain / general): {items}. Seeds per method: {seeds}."
    return _drawn(table, table.note + counts, borders=_width(table, borders=True) <= WIDE)


def _without(rows: Sequence[Cells], *titles: str) -> Table:
    kept = [{title: cell for title, cell in row.items() if title not in titles} for row in rows]
    note = "".join(words for title, words in ABOUT.items() if title not in titles)
    if sum(row["Model"] == BASE for row in rows) > 1:
        note += " The methods stopped at different stages: each has the items of the base above it."
    return Table.of(kept, note=note)


def _rows(comparison: Comparison) -> list[Cells]:
    methods = [comparison.methods[name] for name in in_order(comparison)]
    titles = [mean_title(methods, kind) for kind in ("domain", "general")]
    means = [(method.domain_mean, method.general_mean) for method in methods]
    bases = [next((effect.base for effect in kind if effect), None) for kind in zip(*means, strict=True)]
    shown: list[tuple[Text, Sequence[Estimate | None], str, str, str]] = [(BASE, bases, "none", "", "")]
    for method, (domain, general) in zip(methods, means, strict=True):
        if general and bases[1] and general.base.n_items != bases[1].n_items:  # it stopped at another stage
            bases = [bases[0], general.base]
            shown.append((BASE, bases, "none", "", ""))
        scores = [effect.score if effect else None for effect in (domain, general)]
        recovered = numbers.ratio_interval(general.damage_recovered if general else None)
        recovered = "the baseline" if method.name == comparison.baseline else recovered
        seeds = numbers.count(method.n_seeds)
        shown.append((Mono(method.name), scores, seeds, recovered, _worst(method)))
    return [
        {
            "Model": name,
            **dict(zip(titles, map(numbers.score_interval, scores), strict=True)),
            RECOVERED: recovered,
            WORST: worst,
            "Items": " / ".join(numbers.count(score.n_items) if score else "–" for score in scores),
            "Seeds": seeds,
        }
        for name, scores, seeds, recovered, worst in shown
    ]


def mean_title(methods: Sequence[MethodResult], kind: str) -> str:
    """Name the mean over the domain or the general benchmarks: "Domain accuracy", "General mean of 3"."""
    benchmarks = {name for method in methods for name in getattr(method, kind)}
    if kind == "domain":
        tasks = [method.verdict.task for method in methods if method.verdict and method.verdict.task]
        benchmarks = {name for task in tasks for name in task.benchmarks} or benchmarks
    means = [mean for method in methods if (mean := getattr(method, f"{kind}_mean"))]
    measure = "similarity" if any(mean.score.is_cosine for mean in means) else "accuracy"
    return f"{kind.capitalize()} {measure if len(benchmarks) < 2 else f'mean of {len(benchmarks)}'}"


def _worst(method: MethodResult) -> str:
    """The benchmark with the lowest change from the base, and that change."""
    changes = {name: effect.vs_base for name, effect in {**method.domain, **method.general}.items()}
    known = {name: each.value for name, each in changes.items() if each.estimable and not each.is_cosine}
    lowest = min(known, key=known.__getitem__, default="")
    return f"{lowest} {numbers.points(known[lowest])}" if lowest else ""


def _width(table: Table, *, borders: bool) -> int:
    """Return the table's width if nothing wraps."""
    lines = [[column.title for column in table.columns], *(map(plain, row) for row in table.rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    return sum(widths) + (3 * len(widths) + 1 if borders else 2 * len(widths) - 2)
