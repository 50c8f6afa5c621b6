"""A report's tables, each with a unique name, and the comparison's unrounded numbers, as CSV and JSON."""

import csv
import io
import math
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, fields
from typing import Any

from evals.compare.results import CENTRED, Comparison, Estimate, Line
from reports.blocks import Block, Details, Explorer, Figure, Heading, Table, Text, clean, numbered, plain, slug
from reports.data import ReportData

LONGEST = 64
"""Maximum length of a table's name."""

_NUMBER = r"[-+−]?\d(?:[\d.]|,\d)*(?:e[-+]?\d+)?%?"
SIGNED = re.compile(rf"{_NUMBER}(?:(?: \[|, |; | / ){_NUMBER}\]?)*(?: \(no interval\))?")
"""A number as reports write it: alone, with its interval, or in a list."""

NUMBERS = (
    "spec", "method", "kind", "benchmark", "quantity", "value", "low", "high", "p", "items", "seeds", "note",
    "detectable", "p_worse"
)  # fmt: skip
"""The columns of numbers.csv: one row per estimate, as unrounded fractions. `detectable`: the smallest true difference
detected at the 5% level with 80% power; `p_worse`: one-sided p for a loss of the margin or more."""


@dataclass(frozen=True)
class Named:
    """A table with its name, section and title."""

    name: str
    """Lower-case letters, digits and hyphens; no two tables of a report share one."""
    section: str
    title: str
    table: Table


def tables(blocks: Sequence[Block]) -> list[Named]:
    """Return every non-empty table in order, including those in figures and collapsed details."""
    found: dict[str, Named] = {}
    for section, near, table in _walk(blocks, "", ""):
        title = table.caption or near
        name = table.name or "-".join(filter(None, (slug(section), slug(title) if title != section else "")))
        if len(name) > LONGEST:  # the caption is a sentence: use the section and a number
            name = numbered(slug(section)[: LONGEST - 3], found, 1)
        elif name in found:
            name = numbered(name, found)
        found[name] = Named(name, section, title, table)
    return list(found.values())


def _walk(blocks: Sequence[Block], section: str, near: str) -> Iterator[tuple[str, str, Table]]:
    """(section, the nearest title above it, table)."""
    for block in blocks:
        match block:
            case Heading():
                section, near = (block.text if block.level == 2 else section), block.text
            case Table() if block.rows:
                yield section, near, block
            case Explorer() if block.counts.rows:
                yield section, near, block.counts
            case Figure() if block.data.rows:
                yield section, block.title, block.data
            case Details():
                yield from _walk(block.blocks, section, plain(block.summary))


def json_of(title: str, facts: Sequence[str], blocks: Sequence[Block], reports: Sequence[ReportData]) -> dict[str, Any]:
    """Return the report as plain data: the unrounded numbers, and the tables as displayed."""
    return {
        "title": title,
        "facts": list(facts),
        "specs": [
            {
                "name": data.spec.name,
                "label": data.label,
                "model": data.spec.model,
                "run": data.runs[0]["id"] if data.runs else None,
                "spec_digest": data.runs[0]["spec_digest"] if data.runs else None,
                "versions": data.runs[0]["versions"] if data.runs else {},
                "auto": data.auto_values,
                "baseline": data.comparison.baseline if data.comparison else None,
                "margin": data.comparison.margin if data.comparison else None,
                "steps": {step.name: {"fingerprint": step.fingerprint, "counts": step.counts} for step in data.steps},
                "checkpoints": {name: [row["fingerprint"] for row in rows] for name, rows in data.checkpoints.items()},
                "notes": data.notes,
            }
            for data in reports
        ],
        "numbers": [row for data in reports for row in numbers(data)],
        "tables": [
            {
                "name": each.name,
                "section": each.section,
                "title": each.title,
                "columns": _column_names(each.table),
                "rows": [[_text(cell) for cell in row] for row in each.table.rows],
                "note": each.table.note,
            }
            for each in tables(blocks)
        ],
    }


def csv_files(blocks: Sequence[Block], reports: Sequence[ReportData]) -> dict[str, str]:
    """File name to its text: each table as it is shown, and numbers.csv."""
    files = {
        f"{each.name}.csv": _csv(_column_names(each.table), [map(_text, row) for row in each.table.rows])
        for each in tables(blocks)
    }
    if found := [list(row.values()) for data in reports for row in numbers(data)]:
        files["numbers.csv"] = _csv(NUMBERS, found)
    return files


def numbers(data: ReportData) -> Iterator[dict[str, Any]]:
    """Yield every estimate of the comparison, keyed by NUMBERS. One that is not estimable has None and a note."""
    for name, kind, benchmark, effect in _effects(data.comparison) if data.comparison else ():
        for field in fields(effect):
            estimate: Estimate = getattr(effect, field.name)
            if hasattr(estimate, "estimable"):
                told = (data.label, name, kind, benchmark, field.name)
                row: dict[str, Any] = dict(zip(NUMBERS, told, strict=False))
                row |= {"items": estimate.n_items, "seeds": estimate.n_seeds, "note": estimate.note}
                for key in ("value", "low", "high", "p", "detectable", "p_worse"):
                    figure = getattr(estimate, key)
                    row[key] = float(figure) if math.isfinite(figure) else None
                yield {key: row[key] for key in NUMBERS}


def _effects(comparison: Comparison) -> Iterator[tuple[str, str, str, Line]]:
    """Yield (method, kind, benchmark, effect). Means use the benchmark names "mean", "centred mean" (benchmarks centred
    on chance) and, if both kinds exist, "mean of ranked" and "mean of written"."""
    for name, method in comparison.methods.items():
        for kind, own, mean in (
            ("domain", method.domain, method.domain_mean),
            ("general", method.general, method.general_mean),
        ):
            named = {**own, "mean": mean}
            if kind == "general":
                named |= {"centred mean": method.means.get(CENTRED)}
                named |= {f"mean of {how}": effect for how, effect in method.general_apart.items()}
            yield from ((name, kind, benchmark, effect) for benchmark, effect in named.items() if effect)


def _column_names(table: Table) -> list[str]:
    return [column.title for column in table.columns]


def _text(cell: Text) -> str:
    return clean(plain(cell)).strip()


def _csv(head: Sequence[str], rows: Sequence[Any]) -> str:
    out = io.StringIO()
    writer = csv.writer(out, lineterminator="\n")
    writer.writerows([guarded(cell) for cell in row] for row in (head, *rows))
    return out.getvalue()


def guarded(cell: Any) -> Any:
    """Prefix an apostrophe to text that a spreadsheet would run as a formula; numbers are left alone."""
    if not isinstance(cell, str) or not cell:
        return "" if cell is None else cell
    runs = cell[0] in "=@\t\r" or (cell[0] in "+-" and not SIGNED.fullmatch(cell))
    return f"'{cell}" if runs else cell
