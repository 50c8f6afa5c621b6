"""A workbook's sheet as CSV, or the whole workbook.

openpyxl would drop charts, pictures and the stored results of formulas. So the new cells are put into the sheet's XML,
and the rest of the archive is copied.
"""

import copy
import csv
import io
import itertools
import re
import shutil
import zipfile
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO
from xml.sax.saxutils import escape

from refinery.data import Raw, tables
from refinery.data.content import Content
from refinery.data.formats.workbooks import list_visible_sheets, name_column, number_column
from refinery.data.formats.write_back.delimited import Guard, index_columns, number_changes
from refinery.data.formats.write_back.editor import APART, Editor
from refinery.data.formats.write_back.splicing import read_pieces, splice_text
from refinery.errors import UserError, list_some
from refinery.records import Spool

BOOK, STRINGS = "xl/workbook.xml", "xl/sharedStrings.xml"
CELL_CHARACTERS = 32_767
_ROW, _CELL = (re.compile(rf"<((?:\w+:)?){tag}\b([^<>]*?)(?:/>|>(.*?)</\1{tag}>)", re.DOTALL) for tag in ("row", "c"))
"""Groups: the namespace's prefix, the attributes, the content."""
_REFERENCE = re.compile(r"""\sr=["']([A-Z]*)(\d+)""")
_NUMBER = re.compile(r"-?[^\w=+@]?[\d.,]+(?:e[+-]\d+| ?\W)?")
_STYLE = re.compile(r"""\ss=["']\d+["']""")
_FORMULA = re.compile(r"<(?:\w+:)?f[\s/>]")
_STRING = re.compile(rb"<((?:\w+:)?)si\b[^<>]*?(?:/>|>.*?</\1si>)", re.DOTALL)
_STRING_NUMBER = re.compile(r"""\st=["']s["'][^<>]*>\s*<(?:\w+:)?v>\s*(\d+)""")
_DIMENSION = re.compile(r"<((?:\w+:)?dimension)\b[^<>]*>(?:</\1>)?")
_CALCULATION = re.compile(rb"(<(?:\w+:)?calcPr\b)(?![^<>]*fullCalcOnLoad)")
_NOT_IN_XML = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]|_(?=x[0-9A-Fa-f]{4}_)")
"""Excel writes these as _x001B_, and so the underscore of a text that looks like that."""

Row = tuple[int, list[str], Raw | None]
"""(number from 1, cells, the row that they are read as); None for a header."""


def _list_rows(table: tables.Records) -> Iterator[Row]:
    for index, ((number, cells, _), raw) in enumerate(table.pair_rows()):
        if number and cells and index >= table.above and any(map(str.strip, cells)):
            yield number, cells, raw


# ---- as CSV


def write_sheet(content: Content, editor: Editor, to: Path) -> list[str]:
    sheet = tables.load_sheet(content.path)
    table, guard = sheet.open_records(has_header=editor.source.layout == "auto"), Guard()
    used: set[int] = set()
    count = last = 0
    with Spool() as rows:
        for last, cells, raw in _list_rows(table):
            new = number_changes(raw, cells, editor.edit_row(raw)) if raw else {}
            values = sheet.values[last - 1]
            texts = {index: cell for index, cell in enumerate(cells) if not _is_number(values[index], cell)}
            row = [*cells, "" if raw else APART]
            for index, text in (texts | new).items():
                row[index] = guard.protect(text)
            used.update(new, (index for index, cell in enumerate(cells) if cell))
            if not (raw and editor.is_removed):
                rows.add(row)
            count += 1
        kept = sorted(used)
        with to.open("w", encoding="utf-8-sig", newline="") as file:  # without the mark, Excel expects a code page
            csv.writer(file).writerows([row[index] for index in kept] for row in rows)
    titles = sum(any(cells) for cells in sheet.cells[: table.above])
    left_out = {
        f"other sheets ({list_some(sheet.other_sheets)})": sheet.other_sheets,
        f"rows above the header ({titles:,})": titles,
        f"empty rows ({last - count - titles:,})": last - count - titles,
        "formulas (their results stay), error values, styles, links and comments": True,
    }
    cure = "--whole gives the workbook back" if can_write_whole(content.path) else "--whole keeps all of an .xlsx"
    without = ", ".join(what for what, is_there in left_out.items() if is_there)
    return [f'the sheet "{sheet.name}" is written as CSV, without {without}; {cure}', *guard.list_notes()]


def _is_number(value: object, shown: str) -> bool:
    """It may begin with a minus. Its format may also add any text to it."""
    return not isinstance(value, str) and bool(_NUMBER.fullmatch(shown))


# ---- whole


def can_write_whole(path: Path) -> bool:
    """Whether it is .xlsx or .xlsm, and not .xls, .xlsb or .ods."""
    if not zipfile.is_zipfile(path):
        return False
    with zipfile.ZipFile(path) as archive:
        return BOOK in archive.namelist()


def write_workbook(content: Content, editor: Editor, to: Path) -> list[str]:
    sheet = tables.load_sheet(content.path)
    with zipfile.ZipFile(content.path) as old, zipfile.ZipFile(to, "w") as new, Spool() as pieces:
        member, patcher = dict(list_visible_sheets(old))[sheet.name], _SheetPatcher(sheet, editor)
        with old.open(member) as file:
            for piece in patcher.edit_rows(file):
                pieces.add(piece)
        for info in old.infolist():
            with old.open(info) as given, new.open(copy.copy(info), "w") as written:
                if info.filename == member:
                    written.writelines(text.encode("utf-8", "surrogateescape") for text in patcher.finish(pieces))
                elif info.filename == STRINGS and patcher.has_changed:
                    used = _list_used_strings(old, member, (text for text, _ in pieces))
                    written.write(_empty_other_strings(given.read(), used))
                elif info.filename == BOOK and patcher.has_changed:
                    written.write(_CALCULATION.sub(rb'\1 fullCalcOnLoad="1"', given.read()))
                else:
                    shutil.copyfileobj(given, written)
    note = "formulas keep their old results until a spreadsheet calculates them again"
    return [note] if patcher.has_formulas and patcher.has_changed else []


def _list_used_strings(archive: zipfile.ZipFile, edited: str, edited_xml: Iterable[str]) -> set[int]:
    """Return the numbers of the shared strings that a cell of any sheet still shows."""
    used = {int(number) for text in edited_xml for number in _STRING_NUMBER.findall(text)}
    for name in archive.namelist():
        if name.endswith(".xml") and name not in (edited, STRINGS):
            with archive.open(name) as file:
                used.update(int(number) for text, _ in _split_rows(file) for number in _STRING_NUMBER.findall(text))
    return used


def _empty_other_strings(xml: bytes, used: set[int]) -> bytes:
    """A replaced answer would else stay in the file. Cells name a string by its position, so each keeps its place."""
    numbers = itertools.count()

    def empty(string: re.Match[bytes]) -> bytes:
        return string[0] if next(numbers) in used else string.expand(rb"<\1si><\1t/></\1si>")

    return _STRING.sub(empty, xml)


class _SheetPatcher:
    def __init__(self, sheet: tables.Sheet, editor: Editor):
        self.sheet, self.editor = sheet, editor
        self.has_changed = self.has_formulas = self.adds_column = False
        self._shared: dict[int, set[int]] = defaultdict(set)
        """By row number, the columns whose cell belongs to other rows too."""
        for (top, left), (bottom, _) in sheet.merged:
            for row in range(top, min(bottom + 1, len(sheet.cells))) if bottom > top else ():
                self._shared[row + 1].add(left)

    def edit_rows(self, file: IO[bytes]) -> Iterator[tuple[str, int]]:
        """Yield the sheet's XML in pieces, each with its row number if it is a header, else 0."""
        rows = _list_rows(self.sheet.open_records(has_header=self.editor.source.layout == "auto"))
        waiting, number = next(rows, None), 0
        for text, row in _split_rows(file):
            if row:
                number = int(reference[2]) if (reference := _REFERENCE.search(row[2])) else number + 1
            while waiting and waiting[0] < number:
                self._skip_row(*waiting)
                waiting = next(rows, None)
            if row and waiting and waiting[0] == number:
                yield self._edit_row(text, *waiting)
                waiting = next(rows, None)
            else:
                yield text, 0
        for absent in filter(None, [waiting, *rows]):
            self._skip_row(*absent)

    def _skip_row(self, number: int, cells: list[str], raw: Raw | None) -> None:
        """The XML may lack a row that holds only the lower part of merged cells."""
        if raw and (self.editor.edit_row(raw) or self.editor.is_removed):
            raise UserError(f"{raw.place}: has no cell of its own for the new answer; unmerge it, or leave out --whole")

    def _edit_row(self, xml: str, number: int, cells: list[str], raw: Raw | None) -> tuple[str, int]:
        if raw is None:
            return xml, number
        fixed = self._shared.get(number, set())
        if _FORMULA.search(xml):  # other cells may share it, and the workbook lists where its formulas are
            self.has_formulas = True
            fixed = fixed | {index for index, cell in _list_cells(xml) if _FORMULA.search(cell[0])}
        names = [name for name, index in index_columns(raw, cells).items() if index in fixed] if fixed else []
        new = number_changes(raw, cells, self.editor.edit_row(raw, names))
        if self.editor.is_removed:
            if fixed:
                raise UserError(f"{raw.place}: a dropped row has a formula or a merged cell; leave out --whole")
            self.has_changed = True
            return _CELL.sub("", xml), 0
        if any(len(text) > CELL_CHARACTERS for text in new.values()):
            raise UserError(f"{raw.place}: the new answer is too long for a cell; leave out --whole")
        self.has_changed |= bool(new)
        self.adds_column |= len(cells) in new
        return _set_cells(xml, number, new) if new else xml, 0

    def finish(self, pieces: Iterable[tuple[str, int]]) -> Iterator[str]:
        """Name the new column, if there is one. The sheet's stated size would hide it from some readers."""
        for text, header in pieces:
            if self.adds_column:
                text = (
                    _set_cells(text, header, {len(self.sheet.cells[0]): APART}) if header else _DIMENSION.sub("", text)
                )
            yield text


def _split_rows(file: IO[bytes]) -> Iterator[tuple[str, re.Match[str] | None]]:
    """Yield XML in pieces: a row's with its match, and what lies between with None."""
    rest = ""
    for piece in read_pieces(io.TextIOWrapper(file, "utf-8", "surrogateescape", newline="")):
        rest, end = rest + piece, 0
        for row in _ROW.finditer(rest):
            if row.start() > end:
                yield rest[end : row.start()], None
            yield row[0], row
            end = row.end()
        rest = rest[end:]
    yield rest, None


def _list_cells(xml: str) -> Iterator[tuple[int, re.Match[str]]]:
    """Yield (column from 0, cell). One that states no place follows the last."""
    index = -1
    for cell in _CELL.finditer(xml):
        index = number_column(reference[1]) - 1 if (reference := _REFERENCE.search(cell[2])) else index + 1
        yield index, cell


def _set_cells(xml: str, number: int, texts: dict[int, str]) -> str:
    """Return a row with these texts by column. An inline string is no formula, and leaves the shared ones alone."""
    prefix = xml[1 : xml.index("row")]
    xml = f"{xml[:-2]}></{prefix}row>" if xml.endswith("/>") else xml
    cells, splices = dict(_list_cells(xml)), []
    for index, text in sorted(texts.items()):
        earlier = (cell.end() for other, cell in cells.items() if other < index)
        start, end = cells[index].span() if index in cells else (max(earlier, default=xml.index(">") + 1),) * 2
        style = "".join(_STYLE.findall(cells[index][2])) if index in cells else ""
        text = escape(_NOT_IN_XML.sub(lambda match: f"_x{ord(match[0]):04X}_", text), {"\r": "&#13;"})
        inline = f'<{prefix}is><{prefix}t xml:space="preserve">{text}</{prefix}t></{prefix}is>'
        place = f"{name_column(index + 1)}{number}"
        splices.append((start, end, f'<{prefix}c r="{place}"{style} t="inlineStr">{inline}</{prefix}c>'))
    return "".join(splice_text(xml, splices))
