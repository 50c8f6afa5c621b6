"""The largest input that is read, and the checks for it. docs/limits.md lists all limits in one table.

Each limit is tested before the memory for what exceeds it is spent, as far as the format allows.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import IO, Any

from refinery.data import Raw
from refinery.errors import UserError

ROW_BYTES = 64_000_000
"""Of a line or a row; in decoded text a character counts as a byte. A context of a million tokens is about 4 MB."""
COLUMNS = 10_000
"""Distinct column names of a source."""
DEPTH = 200
"""Nesting of lists and objects: parts of a run could not serialize deeper values."""
DOCUMENT_BYTES = 1_000_000_000
"""Of a JSON file that is one value, and so must be parsed at once."""
UNPACKED_BYTES, UNPACKED_RATIO = 512_000_000, 250
"""A compressed file is refused if it exceeds both. Text shrinks to a third or a tenth."""
PROSE_FILE_BYTES, PROSE_BYTES = 200_000_000, 32_000_000
"""Of a document that is cut into passages: its file, and its text and markup when unpacked, without pictures."""
PROSE_SECONDS = 300
"""For converting one PDF or office file. A page takes some hundredths of a second."""
CELLS = 20_000_000
"""From A1 to a sheet's last used row and column: the workbook reader allocates them all."""
CHUNK = 1 << 20


def megabytes(size: int) -> str:
    return f"{size / 1e6:,g} MB"


def too_long(place: str) -> Raw:
    """Return the bad row that stands for one over ROW_BYTES."""
    return Raw(place, None, "too_long", f"longer than the limit of {megabytes(ROW_BYTES)} for a row")


def too_deep(place: str) -> Raw:
    """Return the bad row that stands for one over DEPTH."""
    return Raw(place, None, "bad_json", "nested too deeply", cause=f"nested too deeply: more than {DEPTH} levels")


def check_columns(count: int, place: str) -> None:
    if count > COLUMNS:
        cure = "a row is an example and a column one of its fields; transpose the table, or leave columns out"
        raise UserError(f"{place}: {count:,} columns, more than the limit of {COLUMNS:,}; {cure}")


def check_unpacked(unpacked: int, packed: int, place: str, cure: str) -> None:
    if unpacked > UNPACKED_BYTES and unpacked > UNPACKED_RATIO * packed:
        limit = f"more than {megabytes(UNPACKED_BYTES)} at over {UNPACKED_RATIO} times its size"
        raise UserError(f"{place}: too large: it unpacks to {limit}; {cure}")


def bounded_lines(file: IO[Any]) -> Iterator[Any]:
    """Yield a file's lines, and None for each that is longer than ROW_BYTES, which is never held whole."""
    while line := file.readline(ROW_BYTES + 1):
        if len(line) <= ROW_BYTES:
            yield line
            continue
        ends = (b"\n",) if isinstance(line, bytes) else ("\n", "\r")
        while line and line[-1:] not in ends:
            line = file.readline(CHUNK)
        yield None


def bounded_rows(rows: Iterable[Raw], *, measured: bool = False) -> Iterator[Raw]:
    """Yield the rows, those over ROW_BYTES or DEPTH as bad ones. Raises UserError at too many columns. `measured`: the
    reader has checked size and depth already."""
    names: set[str] = set()
    for raw in rows:
        if raw.values is not None:
            names.update(raw.values)
            check_columns(len(names), raw.place)
            size, depth = (0, 0) if measured else measure(raw.values)
            if size > ROW_BYTES or depth > DEPTH:
                raw = (too_deep if depth > DEPTH else too_long)(raw.place)._replace(note=raw.note)
        yield raw


def measure(value: Any, level: int = 0, seen: dict[int, tuple[int, int]] | None = None) -> tuple[int, int]:
    """Return (approximate size as text, depth) of a container; any depth over DEPTH may be given as DEPTH + 1. `seen`
    caches containers by identity, since YAML's aliases can repeat one a billion times."""
    seen = {} if seen is None else seen
    if id(value) in seen:
        return seen[id(value)]
    if level > DEPTH:
        return 0, 1
    size = depth = 0
    for item in (*value, *value.values()) if isinstance(value, Mapping) else value:
        if isinstance(item, str | bytes):
            size += len(item) + 1
        elif isinstance(item, dict | list | tuple):
            inner_size, inner_depth = measure(item, level + 1, seen)
            size, depth = size + inner_size, max(depth, inner_depth)
            if level + depth > DEPTH:
                break
        else:
            size += 1
    seen[id(value)] = size + 1, depth + 1
    return size + 1, depth + 1
