"""CSV and its kin. A record that has no new cell is copied as it stands, whatever is wrong with it."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, islice, pairwise
from pathlib import Path
from typing import Any

from refinery.data import Raw, tables
from refinery.data.content import Content
from refinery.data.formats.write_back.editor import APART, Editor
from refinery.data.formats.write_back.splicing import Changes, save_like, splice_text
from refinery.records import Spool

FORMULA = re.compile(r"[\t\r\n]*[=+\-@]")
"""How a cell begins that a spreadsheet calculates."""


@dataclass
class Guard:
    """Puts a space before a text that a spreadsheet would run as a formula."""

    cells: int = 0

    def protect(self, text: str) -> str:
        if not FORMULA.match(text):
            return text
        self.cells += 1
        return f" {text}"

    def list_notes(self) -> list[str]:
        note = "cells got a space before their =, +, - or @, so that no spreadsheet takes them for formulas"
        return [f"{self.cells:,} {note}"] if self.cells else []


def number_changes(raw: Raw, cells: Sequence[str], changes: Changes) -> dict[int, str]:
    """Return the new texts by the index of their cell; a new column follows the last."""
    indices = index_columns(raw, cells) if changes else {}
    return {indices.get(str(name), len(cells)): str(text) for name, text in changes.items()}


def index_columns(raw: Raw, cells: Sequence[str]) -> dict[str, int]:
    """A row has its cells' order, but lacks the empty ones that have no name."""
    indices, rest = {}, enumerate(cells)
    for name, value in (raw.values or {}).items():
        indices[name] = next(index for index, cell in rest if cell == value)
    return indices


def write_delimited(content: Content, editor: Editor, to: Path) -> list[str]:
    table, separator = tables.open_delimited(content, has_header=editor.source.layout == "auto")
    guard, adds_column = Guard(), False
    with Spool() as edits:  # the header is written first, and only the last row tells whether it gains a column
        for index, ((line, cells, how), raw) in enumerate(table.pair_rows()):
            new = number_changes(raw, cells or (), editor.edit_row(raw)) if raw else {}
            new = {column: guard.protect(text) for column, text in new.items()}
            adds_column |= len(cells or ()) in new
            is_filled = index >= table.above and any(map(str.strip, cells or ()))
            added = None if not is_filled else "" if raw else APART
            if line:
                edits.add((line, cells if new else None, bool(how), new, added, bool(raw) and editor.is_removed))
        save_like(_edit_records(content, edits, separator, adds_column=adds_column), content, to)
    return guard.list_notes()


def _edit_records(content: Content, edits: Spool, separator: str, *, adds_column: bool) -> Iterator[str]:
    ended: Iterator[Any] = chain(edits, [None])
    with content.text() as file:
        for (line, cells, is_mended, new, added, is_removed), following in pairwise(ended):
            record = "".join(islice(file, following and following[0] - line))
            if is_removed:
                continue
            body = record.rstrip("\r\n")
            ending = record[len(body) :]
            if cells:
                if adds_column:
                    new.setdefault(len(cells), "")
                body = _replace_cells(body, cells, new, separator, is_mended=is_mended)
            elif adds_column and added is not None:
                body += separator + added
            yield body + ending


def _replace_cells(body: str, cells: list[str], new: dict[int, str], separator: str, *, is_mended: bool) -> str:
    spans = None if is_mended else _locate_cells(body, cells, separator)
    if spans is None:  # its quotes break the rules, and would change the meaning of ours
        texts = dict(enumerate(cells)) | new
        return separator.join(_quote(text) if text else "" for text in texts.values())
    splices = []
    for index, text in sorted(new.items()):
        start, end = spans[index] if index < len(spans) else (spans[-1][1],) * 2
        is_quoted = (start < end and body[start] == '"') or _needs_quotes(text, separator)
        splices.append((start, end, separator * (index == len(spans)) + (_quote(text) if is_quoted else text)))
    return "".join(splice_text(body, splices))


def _locate_cells(body: str, cells: Sequence[str], separator: str) -> list[tuple[int, int]] | None:
    """Return each cell's span with its quotes; None if one is spelt in no regular way."""
    spans, at = [], 0
    for cell in cells:
        quoted = _quote(cell)
        while body.startswith(" ", at) and not (cell and body.startswith(cell, at)):  # "a, b" may be read without it
            at += 1
        written = quoted if body.startswith('"', at) else cell
        end = at + len(written)
        if not body.startswith(written, at) or body[end : end + 1] not in ("", separator):
            return None
        spans.append((at, end))
        at = end + 1
    return spans


def _needs_quotes(text: str, separator: str) -> bool:
    """Many readers of TSV know no quotes, so there a quote inside a text stays bare."""
    has_quote = '"' in text and separator != "\t"
    return has_quote or text.startswith(('"', " ")) or any(mark in text for mark in (separator, "\r", "\n"))


def _quote(text: str) -> str:
    return '"' + text.replace('"', '""') + '"'
