"""Output of the read-only commands: tables that fit 80 columns, and JSON alone on stdout under --json."""

import re
import sys
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import orjson
import typer
from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment
from rich.table import Table
from rich.text import Text

from refinery.errors.terminal import printable
from refinery.pipeline.progress import seconds
from refinery.records import json_bytes
from refinery.spec.spec import Spec

if TYPE_CHECKING:  # it loads duckdb
    from refinery.store.history import Funnel


def print_json(value: Any) -> None:
    """Indented JSON of plain data and dataclasses; NaN and infinities become null, times become ISO text."""
    how = orjson.OPT_INDENT_2 | orjson.OPT_NAIVE_UTC | orjson.OPT_UTC_Z
    text = json_bytes(value, how).decode()
    # JSON leaves these control characters unescaped
    sys.stdout.write(re.sub("[\x7f-\x9f\u202a-\u202e\u2066-\u2069]", lambda c: f"\\u{ord(c[0]):04x}", text) + "\n")


def echo(text: object = "", *, err: bool = False, nl: bool = True) -> None:
    """`typer.echo` for text that may come from rows, files or servers."""
    typer.echo(printable(str(text)), err=err, nl=nl)


class TextConsole(Console):
    """Prints text as text: no markup, emoji codes or control characters. Credentials are masked before lines are
    wrapped, which would hide them from the mask on the stream."""

    def __init__(self, width: int | None = None, stderr: bool = False):
        super().__init__(highlight=False, markup=False, emoji=False, width=width, stderr=stderr)

    def render_str(self, text: str, **options: Any) -> Text:
        return super().render_str(printable(text), **options)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        if isinstance(renderable, Text) and (text := printable(renderable.plain)) != renderable.plain:
            renderable = renderable.copy()
            renderable.plain = text
        return super().render(renderable, options)


def console(width: int | None = None) -> Console:
    return TextConsole(width)


def table(*columns: str, right: Iterable[str] = ()) -> Table:
    """A table without lines; the columns in `right` hold numbers and never break."""
    found = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
    numbers = set(right)
    for column in columns:
        found.add_column(
            column, justify="right" if column in numbers else "left", no_wrap=column in numbers, overflow="fold"
        )
    return found


def print_wide_table(out: Console, titles: Sequence[str], rows: Sequence[Sequence[str]], labels: int) -> None:
    """Print a table whose first `labels` columns name the row and whose others hold numbers. Columns that do not fit
    the terminal continue in another table below, which repeats the labels."""
    widths = [max(map(len, column)) + 2 for column in zip(titles, *rows, strict=True)]
    parts: list[list[int]] = [[]]
    for index in range(labels, len(titles)):
        if parts[-1] and sum(widths[each] for each in (*range(labels), *parts[-1], index)) - 2 > out.width:
            parts.append([])
        parts[-1].append(index)
    for part in parts:
        if part is not parts[0]:
            out.print()
        shown = [*range(labels), *part]
        drawn = table(*(titles[index] for index in shown), right=[titles[index] for index in part])
        for row in rows:
            add(drawn, *(row[index] for index in shown))
        out.print(drawn)


def add(found: Table, *cells: object) -> None:
    """A row of plain text: nothing in it is read as markup."""
    found.add_row(*(Text("" if cell is None else printable(str(cell))) for cell in cells))


def funnel_table(steps: Sequence["Funnel"], states: Sequence[str] = ()) -> Table:
    """How many rows of each step were kept, changed, made, fell back or were dropped. With the steps' `states` also how
    many are to be retried."""
    actions = {"kept": "kept", "changed": "changed", "fell back": "fell_back", "dropped": "dropped"}
    actions |= {"made": "created"} if any(step.actions["created"] for step in steps) else {}
    numbers = ["rows", *actions, *(["to retry"] if states else [])]
    found = table("step", *numbers, *(["state"] if states else []), right=numbers)
    for place, step in enumerate(steps):
        more = [number(step.retry), states[place]] if states else []
        add(found, step.name, number(step.rows) or "0", *(number(step.actions[a]) for a in actions.values()), *more)
    return found


def fields(pairs: Sequence[tuple[str, str | None]], indent: int = 2) -> Table:
    """Named texts under one another; those that are None are left out."""
    grid = Table.grid(padding=(0, 2, 0, 0))
    grid.add_column(style="dim", no_wrap=True)
    grid.add_column(overflow="fold")
    for name, value in pairs:
        if value is not None:
            grid.add_row(Text(" " * indent + printable(name)), Text(printable(value) if value.strip() else "(empty)"))
    return grid


def number(value: int | float | None) -> str:
    """Format with thousands separators; "" for None or 0."""
    return f"{value:,}" if value else ""


def moment(value: datetime | None) -> str:
    """A time of the store (UTC) to the minute."""
    return "" if value is None else value.strftime("%Y-%m-%d %H:%M UTC")


def since(started: datetime, finished: datetime | None) -> str:
    end = finished or datetime.now(UTC).replace(tzinfo=None)
    return seconds((end - started).total_seconds())


def score_words(scores: dict[str, Any], wide: int = 400) -> str | None:
    """Scores on one line, long ones cut: "cosine 0.83; draft 2 was taken"."""
    from reports.scores import describe_scores

    text = "; ".join(describe_scores(scores))
    return (text if len(text) <= wide else text[: wide - 4] + " ...") or None


def step_names(spec: Spec | None) -> list[str]:
    """Return the spec's step names, sources first. Empty without a spec, which means all stored steps."""
    return [*spec.all_sources, *spec.graph] if spec is not None else []
