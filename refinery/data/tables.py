"""Read tables as rows: detect the separator and the header line, and parse quotes.

Lines above the header, empty rows and columns, and repeated headers (concatenated files) are skipped.
"""

import csv
import datetime
import re
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from io import StringIO
from itertools import chain, islice
from pathlib import Path
from statistics import mode
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from refinery.data import Raw, limits
from refinery.data.columns import is_header, names_label, tells
from refinery.data.content import HEAD, Content, find_suffix
from refinery.data.formats.number_formats import show_plain
from refinery.errors import UserError, one_line

ANY_SEPARATOR = re.compile("[,;\t|]")
LOOKED_AT = 100
"""Rows sampled to find the header."""
MOST = limits.ROW_BYTES
"""Maximum characters per cell, so that an unclosed quote does not pull the whole file into memory."""
LONG_LINE = "\ud800\n"
"""Stands for a line over the limit. No file decodes to it."""
TOO_LONG = "too_long"
SPACED = re.compile(r'"[ \t]+(?=[,;|\r\n]|$)')

Record = tuple[int, list[str] | None, str]
"""(line or row number, cells, how ambiguous cells were read); cells is None if the quotes cannot be parsed, or if
the record is TOO_LONG."""


class Records(NamedTuple):
    """A table before its header is read."""

    records: Iterator[Record]
    above: int
    """Records above the header. A table without one has a header of numbered columns, as its record 0."""
    where: str
    """What a place begins with."""

    def read_rows(self) -> Iterator[Raw]:
        return _rows(self.records, self.above, self.where)

    def pair_rows(self) -> Iterator[tuple[Record, Raw | None]]:
        """Yield every record with the row that it is read as; None for a title, a header or an empty record."""
        taken = deque[Record]()

        def take() -> Iterator[Record]:
            for record in self.records:
                taken.append(record)
                yield record

        for raw in _rows(take(), self.above, self.where):
            while len(taken) > 1:
                yield taken.popleft(), None
            yield taken.pop(), raw
        yield from ((record, None) for record in taken)


def separated(content: Content, *, has_header: bool = True) -> Iterator[Raw]:
    """Yield the rows of a delimited file, every value as text."""
    yield from open_delimited(content, has_header=has_header)[0].read_rows()


def open_delimited(content: Content, *, has_header: bool = True) -> tuple[Records, str]:
    """Return the records and the separator. A table without a header is as wide as most of its first rows."""
    where = f"{content.path}:"
    if has_header:
        separator, above, header = _layout(content)
        spaced = len(header) > 1 and all(name.startswith(" ") for name in header[1:])
        return Records(_read_records(content, separator, len(header), spaced), above, where), separator
    text = content.head.decode(content.encoding, "replace").removeprefix("\ufeff")
    separator = _find_separator(text, content.path)
    width = mode([len(row) for row in _sample(text, separator) if len(row) > 1 and any(row)] or [1])
    records = _read_records(content, separator, width, False)
    joined = ((line, cells and _join_single_quoted(cells, separator, width), how) for line, cells, how in records)
    return Records(_under_numbers(joined, width), 0, where), separator


def _read_records(content: Content, separator: str, width: int, spaced: bool) -> Iterator[Record]:
    csv.field_size_limit(MOST)
    with content.text() as file:
        lines = (line or LONG_LINE for line in limits.bounded_lines(file))
        yield from _records(lines, separator, width, spaced, partial(_quoted_lines, content, separator))


def _under_numbers(records: Iterable[Record], width: int) -> Iterator[Record]:
    return chain([(0, [f"column{number}" for number in range(1, width + 1)], "")], records)


def _join_single_quoted(cells: list[str], separator: str, width: int) -> list[str]:
    """Some programs put a last cell that holds the separator in single quotes."""
    last = separator.join(cells[width - 1 :])
    is_quoted = len(cells) > width and last.startswith("'") and last.endswith("'")
    return [*cells[: width - 1], last[1:-1].replace("''", "'")] if is_quoted else cells


def is_table(content: Content) -> bool:
    """Whether a text has a separator and a row as wide as its header (prose has commas too)."""
    separator, above, header = _layout(content)
    rows = _sample(content.head.decode(content.encoding, "replace"), separator)[above + 1 :]
    return len(header) > 1 and (not rows or any(len(row) == len(header) for row in rows))


class Sheet(NamedTuple):
    """The sheet of a workbook that its rows are read from. Rows and columns count from 0."""

    path: Path
    name: str
    values: list[list[Any]]
    cells: list[list[str]]
    """The values as text."""
    merged: list[tuple[tuple[int, int], tuple[int, int]]]
    """The first and last (row, column) of each merged cell."""
    other_tables: list[str]
    other_sheets: list[str]
    """Hidden and empty ones too."""
    lacks_formats: bool
    """Its numbers are as they are stored, since the file's formats cannot be read."""

    def open_records(self, *, has_header: bool) -> Records:
        records: Iterator[Record] = ((number, row, "") for number, row in enumerate(self.cells, 1))
        if has_header:
            return Records(records, _header(self.cells), f"{self.path}, row ")
        return Records(_under_numbers(records, len(self.cells[0])), 0, f"{self.path}, row ")


def sheet(path: Path, *, has_header: bool = True) -> Iterator[Raw]:
    """Yield the rows of a workbook's first sheet with a table, every value as text."""
    chosen = load_sheet(path)
    notes = []
    if chosen.other_tables:
        notes.append(f'{path}: read its sheet "{chosen.name}" alone, not {", ".join(chosen.other_tables)}')
    if chosen.lacks_formats:
        notes.append(f"{path}: numbers are read without their formats (0.19 for 19%); save it as .xlsx to keep these")
    for number, raw in enumerate(chosen.open_records(has_header=has_header).read_rows()):
        yield raw._replace(note="; ".join(notes)) if number == 0 and notes else raw


def load_sheet(path: Path) -> Sheet:
    import python_calamine as calamine

    from refinery.data.formats.shown_numbers import show_numbers
    from refinery.data.formats.workbooks import check_workbook

    check_workbook(path)
    values, merged = {}, {}
    try:
        book = calamine.CalamineWorkbook.from_path(str(path))
        for name in (each.name for each in book.sheets_metadata if each.visible == calamine.SheetVisibleEnum.Visible):
            try:
                shown = book.get_sheet_by_name(name, load_merged_cells=True)
                merged[name] = shown.merged_cell_ranges
            except calamine.MergedCellsNotSupported:  # .ods
                shown, merged[name] = book.get_sheet_by_name(name, load_merged_cells=False), []
            values[name] = shown.to_python(skip_empty_area=False)
            _repeat_merged(values[name], merged[name])
            del shown  # it holds every cell once more
    except (calamine.CalamineError, OSError) as error:
        raise UserError(f"{path}: no workbook that can be read: {one_line(error)}") from None
    cells = {name: [_cells(row) for row in rows] for name, rows in values.items()}
    cells = {name: rows for name, rows in cells.items() if sum(any(row) for row in rows) > 1}
    if not cells:
        raise UserError(f"{path}: no sheet has a header and a row under it")
    name = next((name for name, rows in cells.items() if tells(rows[_header(rows)])), next(iter(cells)))
    other_tables, other_sheets = ([each for each in names if each != name] for names in (cells, book.sheet_names))
    formatted = show_numbers(path, name, values[name])
    for (row, column), text in (formatted or {}).items():
        cells[name][row][column] = text
    _repeat_merged(cells[name], merged[name])
    return Sheet(path, name, values[name], cells[name], merged[name], other_tables, other_sheets, formatted is None)


def _repeat_merged(rows: list[list[Any]], merged: list[tuple[tuple[int, int], tuple[int, int]]]) -> None:
    """Put a merged cell into each row that it spans."""
    for (top, left), (bottom, _) in merged:
        for row in rows[top + 1 : bottom + 1]:
            row[left : left + 1] = rows[top][left : left + 1]


def _cells(row: list[Any]) -> list[str]:
    return row if row.count("") == len(row) else [_cell(cell) for cell in row]  # a stray cell adds a million empty rows


def _cell(value: Any) -> str:
    """Format a cell as a spreadsheet's CSV export would, but with ISO dates."""
    if isinstance(value, bool):
        return str(value).upper()
    if isinstance(value, float):
        return show_plain(value)
    if isinstance(value, datetime.datetime) and value.time() == datetime.time():
        return value.date().isoformat()
    return str(value)


def _layout(content: Content) -> tuple[str, int, list[str]]:
    """(separator, records above the header, header)."""
    text = content.head.decode(content.encoding, "replace").removeprefix("\ufeff")
    hint = re.match(r"sep=(.)\r?\n", text)  # for Excel
    separator = hint[1] if hint else _find_separator(text, content.path)
    rows = _sample(text, separator)[bool(hint) :]
    above = _header(rows)
    return separator, above + bool(hint), rows[above] if rows else []


def _find_separator(text: str, path: Path) -> str:
    table = "\n".join(_drop_title(text.splitlines())) + "\n"
    first_line = table.partition("\n")[0]
    marks = ANY_SEPARATOR.findall(first_line)
    if len(marks) > limits.COLUMNS and len(set(marks)) == 1:  # sniffing a table this wide takes seconds and a gigabyte
        return str(marks[0])
    sniffed = _sniff_separator(table, path)
    if sniffed != ",":
        return sniffed
    for other in "\t;|":  # texts from one template all have the same commas, which DuckDB takes for columns
        widths = {len(row) for row in _sample(table, other) if row}
        if len(widths) == 1 and widths != {1}:
            return other
    is_one_column = "," not in first_line
    is_named_tsv = find_suffix(path) in (".tsv", ".tab")
    return "\t" if is_one_column and is_named_tsv else ","


@lru_cache(4)  # a command opens its source several times
def _sniff_separator(table: str, path: Path) -> str:
    import duckdb

    with TemporaryDirectory() as folder, duckdb.connect() as connection:
        sample = Path(folder, "sample.csv")
        sample.write_text(table, "utf-8")
        query = "SELECT Delimiter FROM sniff_csv(?, ignore_errors = true, all_varchar = true)"
        try:
            return str(connection.execute(query, [str(sample)]).fetchall()[0][0])
        except duckdb.Error:
            raise UserError(f"{path}: its separator is unclear; name it in a first line such as sep=;") from None


def _drop_title(lines: list[str]) -> list[str]:
    """Return the lines from the first one with known column names on; all, if none has any."""
    for at, line in enumerate(lines[:LOOKED_AT]):
        if is_header(ANY_SEPARATOR.split(line.replace('"', ""))):
            return lines[at:]
    return lines


def _sample(text: str, separator: str) -> list[list[str]]:
    rows: list[list[str]] = []
    with suppress(csv.Error):
        rows.extend(islice(csv.reader(StringIO(text, newline=""), delimiter=separator), LOOKED_AT))
    return rows[:-1] if len(text) >= HEAD // 4 and 1 < len(rows) < LOOKED_AT else rows  # last may be truncated


def _header(rows: Sequence[Sequence[str]]) -> int:
    """Return the header's index: the first non-empty row, or a fuller row below it with known column names."""
    filled = [sum(bool(cell.strip()) for cell in row) for row in rows[:LOOKED_AT]]
    first = next((at for at, count in enumerate(filled) if count), 0)
    if not rows or tells(rows[first]):
        return first
    fuller = [at for at, count in enumerate(filled) if count > filled[first]]
    below_title = fuller[:1] if filled[first] == 1 else []  # a lone cell is no header of three columns
    labelled = (at for at in below_title if filled[at] > 2 and names_label(rows[at]))
    return next(chain((at for at in fuller if is_header(rows[at])), labelled), first)


def _rows(records: Iterable[Record], above: int, where: str) -> Iterator[Raw]:
    rest = iter(records)
    for _ in range(above):
        next(rest, None)
    line, header, how = next(rest, (1, None, ""))
    if how == TOO_LONG:
        raise UserError(f"{where}{line}: the header is {limits.too_long('').detail}")
    if not header:
        raise UserError(f"{where.rstrip(':')}: empty; the first line names the columns")
    names, nameless = _names(header, f"{where}{line}")
    note = f"{where}{line} is read as the header; the lines above it are skipped" if above else ""
    again = {mark + name for name in names for mark in ("", "\ufeff")}
    for line, cells, how in rest:
        if how == TOO_LONG:
            yield limits.too_long(f"{where}{line}")
            continue
        if cells is None:
            yield Raw(f"{where}{line}", None, "open_quote", "a quote is not closed, or text follows the closing one")
            continue
        if len(cells) != len(names):
            while len(cells) > len(names) and not cells[-1].strip():
                cells.pop()
            if not "".join(cells).strip():
                continue
            if len(cells) != len(names):
                yield Raw(f"{where}{line}", None, "wrong_columns", f"{len(cells)} values for {len(names)} columns")
                continue
        elif not cells[0].strip() and not "".join(cells).strip():
            continue
        elif cells[0] in again and {_name(cell) for cell in cells} - {""} == set(names).difference(nameless):
            names, nameless = _names(cells, f"{where}{line}")  # the next file's header; its order may differ
            continue
        values = dict(zip(names, cells, strict=True))
        for name in nameless:
            if not values[name]:
                del values[name]
        yield Raw(f"{where}{line}", values, how, note=note)
        note = ""


def _name(cell: str) -> str:
    return cell.strip().strip("\ufeff\u200b").strip()


def _names(header: Sequence[str], place: str) -> tuple[list[str], list[str]]:
    """Return (all column names, the names of the columns that the header leaves blank)."""
    names = [_name(cell) for cell in header]
    limits.check_columns(sum(map(bool, names)), place)
    if doubled := sorted(name for name, count in Counter(names).items() if name and count > 1):
        raise UserError(f"{place}: the column {doubled[0]!r} is there twice")
    nameless = [at for at, name in enumerate(names) if not name]
    for at in nameless[1:]:
        names[at] = f"column {at + 1}"
    return names, [names[at] for at in nameless]


# -- quotes -----------------------------------------------------------------------------------------------------------


def _records(
    lines: Iterator[str], separator: str, width: int, spaced: bool, quoted_lines: Callable[[int], int]
) -> Iterator[Record]:
    """Yield the records of a text, `width` cells each. A record with unbalanced quotes is repaired or rejected, and
    reading continues on the next line, so that an open quote does not swallow other rows. `quoted_lines`: see
    `_quoted_lines`."""
    line, waiting, taken = 1, deque[str](), list[str]()
    while True:
        reader = csv.reader(_fed(waiting, lines, taken), delimiter=separator, strict=True, skipinitialspace=spaced)
        try:
            for cells in reader:
                if len(taken) > 1 and len(cells) != width and _mended(taken, separator, width)[0]:
                    raise csv.Error
                yield (line, None, TOO_LONG) if LONG_LINE in taken else (line, cells, "")
                line += len(taken)
                taken.clear()
            return
        except csv.Error as error:
            if "field limit" in str(error) and (used := quoted_lines(line)):
                mended, how = None, TOO_LONG
                taken.extend(islice(_fed(waiting, ("" for _ in lines), []), max(0, used - len(taken))))
            else:
                mended, used, how = _mended(taken, separator, width)
            yield line, mended, how
            line += used
            waiting.extendleft(reversed(taken[used:]))
            taken.clear()


def _quoted_lines(content: Content, separator: str, first: int) -> int:
    """Return the number of lines of the record that begins in line `first` with a cell too long to parse, or 0 if its
    quote is never closed: then the next quote, if any, opens another cell."""
    with content.text() as file:
        for count, line in enumerate(islice(limits.bounded_lines(file), first, None), 2):
            _, quote, after = (line or "").replace('""', "").partition('"')
            if quote:
                return count if after[:1] in ("", "\r", "\n", separator) else 0
    return 0


def _fed(waiting: deque[str], lines: Iterator[str], taken: list[str]) -> Iterator[str]:
    while waiting:
        taken.append(waiting.popleft())
        yield taken[-1]
    for line in lines:
        taken.append(line)
        yield line


def _mended(taken: Sequence[str], separator: str, width: int) -> tuple[list[str] | None, int, str]:
    """Repair a record that is not valid CSV; return (cells, lines used, how). Handles \\" for a quote, whitespace after
    a closing quote, and literal quotes."""
    ways: list[tuple[Iterable[str], dict[str, Any], str]] = [
        ((SPACED.sub('"', line) for line in taken), {}, ""),
        (taken[:1], {"quoting": csv.QUOTE_NONE}, "quotes_as_text"),
    ]
    if '\\"' in taken[0]:
        ways.insert(0, (taken, {"escapechar": "\\"}, ""))
    for lines, settings, how in ways:
        reader = csv.reader(lines, delimiter=separator, strict=True, **settings)
        with suppress(csv.Error, StopIteration):
            cells = next(reader)
            if len(cells) == width:
                return cells, reader.line_num, how
    return None, 1, ""
