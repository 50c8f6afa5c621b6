"""A workbook's numbers as a spreadsheet shows them, which calamine does not say."""

import re
import zipfile
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain, product
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from refinery.data.formats.number_formats import BUILT_IN, show_number
from refinery.data.formats.workbooks import find_cells, list_open_cells, list_visible_sheets, number_column

STYLED_CELL = re.compile(rb"""<(?:\w+:)?c(?=[^<>]*\ss=["'](\d+)["'])[^<>]*\sr=["']([A-Z]{1,3})(\d{1,10})["']""")


def show_numbers(path: Path, sheet: str, values: list[list[Any]]) -> dict[tuple[int, int], str] | None:
    """Return the texts of a sheet's formatted numbers, by row and column from 0. None for .xls and .xlsb."""
    numbers = {
        (row, column): float(value)
        for row, cells in enumerate(values)
        if cells.count("") < len(cells)
        for column, value in enumerate(cells)
        if type(value) in (int, float)
    }
    if not numbers:
        return {}
    with suppress(zipfile.BadZipFile), zipfile.ZipFile(path) as archive:
        if "content.xml" in archive.namelist():
            return {place: text for place, text in _list_open_texts(archive, sheet) if place in numbers}
        if "xl/workbook.xml" in archive.namelist():
            codes = _list_format_codes(archive, sheet)
            return {place: show_number(numbers[place], code) for place, code in codes if place in numbers}
    return None


def _list_open_texts(archive: zipfile.ZipFile, sheet: str) -> Iterator[tuple[tuple[int, int], str]]:
    """OpenDocument stores what it shows."""
    with archive.open("content.xml") as file:
        for name, rows, columns, cell in list_open_cells(file):
            if name == sheet and (shown := cell.find("{*}p")) is not None:
                yield from ((place, "".join(shown.itertext())) for place in product(rows, columns))


def _list_format_codes(archive: zipfile.ZipFile, sheet: str) -> Iterator[tuple[tuple[int, int], str]]:
    if "xl/styles.xml" not in archive.namelist():
        return
    styles = ElementTree.fromstring(archive.read("xl/styles.xml"))
    stated = {each.get("numFmtId", ""): each.get("formatCode", "") for each in styles.iterfind("{*}numFmts/*")}
    known = BUILT_IN | stated
    ids = (each.get("numFmtId", "") for each in styles.iterfind("{*}cellXfs/*"))
    codes = {style: known[each] for style, each in enumerate(ids) if each in known}
    if not codes:
        return
    with archive.open(dict(list_visible_sheets(archive))[sheet]) as file:
        for style, column, row in chain.from_iterable(find_cells(STYLED_CELL, file)):
            if code := codes.get(int(style)):
                yield (int(row) - 1, number_column(column.decode()) - 1), code
