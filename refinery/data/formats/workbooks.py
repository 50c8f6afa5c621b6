"""Where a workbook's cells are, and whether it is too large to load.

calamine allocates every cell between a sheet's first and last used one, and aborts the process if it cannot. So the
last used row and column are first read from the archive, in one pass with little memory. An .xls sheet has at most
65,536 by 256 cells and needs no check.
"""

import re
import zipfile
import zlib
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import IO
from xml.etree import ElementTree

from refinery.data import limits
from refinery.errors import UserError

USED_CELL = re.compile(rb"""<(?:\w+:)?c\s[^<>]*?\br=["']([A-Z]{1,3})(\d{1,10})["'][^<>]*(?<!/)>(?!</)""")
"""A cell with content; one that is only formatted has none, and calamine skips it."""
TABLE, OFFICE = (f"{{urn:oasis:names:tc:opendocument:xmlns:{name}:1.0}}" for name in ("table", "office"))
BINARY_ROW, BINARY_CELLS = 0, range(2, 12)
"""Record types of .xlsb: BrtRowHdr, and BrtCellRk to BrtFmlaError. Each begins with its row or column, from 0."""

Extent = tuple[str, int, int]
"""(sheet, last used row, last used column), counted from 1."""


def check_workbook(path: Path) -> None:
    """Raise UserError if the workbook is over a limit. A damaged one passes: its reader says what is wrong."""
    damaged = zipfile.BadZipFile, zlib.error, ElementTree.ParseError
    with suppress(*damaged, KeyError, ValueError, NotImplementedError), zipfile.ZipFile(path) as archive:
        unpacked = sum(member.file_size for member in archive.infolist())
        limits.check_unpacked(unpacked, path.stat().st_size, str(path), "save its sheet as CSV")
        for sheet, rows, columns in _extents(archive):
            if rows * columns > limits.CELLS:
                raise UserError(
                    f'{path}: the sheet "{sheet}" is used up to row {rows:,} and column {name_column(columns)}, which '
                    f"is more than the limit of {limits.CELLS:,} cells; delete stray cells (Ctrl+End finds the last), "
                    "or save the sheet as CSV"
                )


def _extents(archive: zipfile.ZipFile) -> Iterator[Extent]:
    names = archive.namelist()
    if "content.xml" in names:
        with archive.open("content.xml") as file:
            widths = Counter[str]()
            for sheet, rows, columns, _ in list_open_cells(file):
                widths[sheet] = max(widths[sheet], columns.stop)
                yield sheet, rows.stop, widths[sheet]
    elif "xl/workbook.xml" in names:
        for sheet, member in list_visible_sheets(archive):
            with archive.open(member) as file:
                yield sheet, *_xml_extent(file)
    else:
        for member in (name for name in names if re.fullmatch(r"xl/worksheets/[^/]+\.bin", name)):
            with archive.open(member) as file:
                yield Path(member).stem, *_binary_extent(file)


def list_visible_sheets(archive: zipfile.ZipFile) -> Iterator[tuple[str, str]]:
    """Yield (name, member of the archive)."""
    relations = ElementTree.fromstring(archive.read("xl/_rels/workbook.xml.rels"))
    targets = {each.attrib["Id"]: each.attrib["Target"] for each in relations}
    for sheet in ElementTree.fromstring(archive.read("xl/workbook.xml")).iterfind(".//{*}sheet"):
        ids = [value for key, value in sheet.attrib.items() if key.endswith("}id")]
        if ids and sheet.get("state", "visible") == "visible":
            yield sheet.attrib["name"], "xl/" + targets[ids[0]].removeprefix("/").removeprefix("xl/")


def find_cells(pattern: re.Pattern[bytes], file: IO[bytes]) -> Iterator[list[tuple[bytes, ...]]]:
    """Yield the matches of each chunk. One near its end may come twice."""
    overlap = b""
    while chunk := file.read(limits.CHUNK):
        yield pattern.findall(overlap + chunk)
        overlap = chunk[-500:]


def _xml_extent(file: IO[bytes]) -> tuple[int, int]:
    rows, letters = 0, set[bytes]()
    for cells in find_cells(USED_CELL, file):
        rows = max([rows, *(int(row) for _, row in cells)])
        letters.update(column for column, _ in cells)
    return rows, max((number_column(each.decode()) for each in letters), default=0)


def _binary_extent(file: IO[bytes]) -> tuple[int, int]:
    row = rows = columns = 0
    while (kind := _variable_integer(file)) is not None:
        index = int.from_bytes(file.read(_variable_integer(file) or 0)[:4], "little") + 1
        if kind == BINARY_ROW:
            row = index
        elif kind in BINARY_CELLS:
            rows, columns = max(rows, row), max(columns, index)
    return rows, columns


def _variable_integer(file: IO[bytes]) -> int | None:
    """Read up to four bytes of seven bits each, the lowest first; None at the end of the file."""
    value = 0
    for shift in range(0, 28, 7):
        if not (byte := file.read(1)):
            return None
        value |= (byte[0] & 0x7F) << shift
        if byte[0] < 0x80:
            break
    return value


def list_open_cells(file: IO[bytes]) -> Iterator[tuple[str, range, range, ElementTree.Element]]:
    """Yield (sheet, rows, columns, cell) for the cells with a value. OpenDocument gives no cell's position, only how
    often a row or a cell is repeated."""
    sheet, rows, columns = "", range(0), range(0)
    for event, element in ElementTree.iterparse(file, ("start", "end")):
        match event, element.tag.removeprefix(TABLE):
            case "start", "table":
                sheet, rows = element.get(f"{TABLE}name", ""), range(0)
            case "start", "table-row":
                rows, columns = range(rows.stop, rows.stop + _count_repeats(element, "rows")), range(0)
            case "end", "table-row":
                element.clear()
            case "end", "table-cell" | "covered-table-cell":
                columns = range(columns.stop, columns.stop + _count_repeats(element, "columns"))
                if f"{OFFICE}value-type" in element.attrib:
                    yield sheet, rows, columns, element


def _count_repeats(element: ElementTree.Element, what: str) -> int:
    return int(element.get(f"{TABLE}number-{what}-repeated", 1))


def name_column(column: int) -> str:
    """A for 1, AA for 27."""
    return name_column((column - 1) // 26) + chr(65 + (column - 1) % 26) if column else ""


def number_column(letters: str) -> int:
    return sum((ord(letter) - 64) * 26**power for power, letter in enumerate(letters[::-1]))
