"""Read JSON as rows: one object per line, an array, or concatenated objects."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import chain, islice
from typing import Any, Literal, NamedTuple, TextIO

import orjson

from refinery.data import Raw, limits
from refinery.data.columns import shape, tells
from refinery.data.content import HEAD, Content, readable
from refinery.errors import UserError
from refinery.records import exact

CHUNK = 1 << 20
"""Characters read at a time."""
SPACE = " \t\r\n"
BLANK = re.compile(r"\s*")
DEEPEST = limits.DEPTH
SLIPS = {
    ("```",): "a Markdown fence",
    ("//", "/*", "#"): "a comment, which JSON does not allow",
    ("'", "True", "False", "None"): "Python's notation; write it with json.dumps",
    ("“", "”", "„"): "curly quotes, as word processors write them",
}

_DECODER = json.JSONDecoder(parse_constant=lambda _: None)
"""NaN, which Python writes for a missing value, is null."""

Span = tuple[int, int]
"""The characters of a text from the first offset up to the second."""


class ObjectTable(NamedTuple):
    """A JSON object that holds all rows."""

    rows: list[Any]
    orient: Literal["records", "split", "index", "columns"]
    """As pandas names them."""
    note: str
    key: str = ""
    """Of the list of rows, for records and split."""
    columns: tuple[str, ...] = ()
    """For split and columns, whose rows do not name them."""


def begins(content: Content) -> bool:
    """Whether the head of a text that starts with a bracket is valid JSON, allowing for truncation."""
    text = content.beginning()
    try:
        _DECODER.raw_decode(text)
    except json.JSONDecodeError as error:
        return error.pos > len(text) - 10 or error.msg.startswith("Unterminated")
    except ValueError, RecursionError:
        return True
    return True


def is_lines(content: Content) -> bool:
    """Whether the first line is a separate value and more lines follow."""
    first, _, rest = content.beginning().partition("\n")
    if first.startswith("{") and not rest and len(content.head) == HEAD:
        return _has_second_line(content)
    if not rest.strip() or first.startswith("["):
        return False
    try:
        _DECODER.decode(first.strip())
    except ValueError, RecursionError:
        with suppress(ValueError, RecursionError):
            _DECODER.raw_decode(f"{first}\n{rest}")  # a value over several lines
            return False
    return True


def _has_second_line(content: Content) -> bool:
    """Whether a first line that is longer than the head ends an object, and another object follows."""
    with readable(content.path), content.text() as file:
        ending = ""
        while (piece := file.readline(CHUNK)) and not (ending := (ending + piece)[-100:]).endswith("\n"):
            pass
        return ending.rstrip().endswith("}") and file.read(100).lstrip().startswith("{")


def _is_deep(text: str | bytes) -> bool:
    try:
        level = [json.loads(text)]
    except ValueError:
        return False
    except RecursionError:
        return True
    for _ in range(DEEPEST):
        level = [item for each in level if isinstance(each, dict | list) for item in _items(each)]
    return bool(level)


def _items(value: dict[str, Any] | list[Any]) -> Iterable[Any]:
    return value.values() if isinstance(value, dict) else value


def read_lines(content: Content) -> Iterator[Raw]:
    """Yield one row per line; blank lines are skipped. A line that is not an object is a bad row."""
    path = content.path
    utf8 = content.encoding.startswith("utf-8")
    list_, object_ = (b"[", b"{") if utf8 else ("[", "{")
    with content.bytes() if utf8 else content.text() as file:
        line: Any  # bytes if the file is UTF-8
        for number, line in enumerate(limits.bounded_lines(file), 1):
            place = f"{path}:{number}"
            if line is None:
                yield limits.too_long(place)
                continue
            if line.isspace():
                continue
            if line.count(list_) + line.count(object_) > DEEPEST and _is_deep(line):
                yield limits.too_deep(place)
                continue
            with suppress(orjson.JSONDecodeError):  # 3x faster; lines that orjson rejects take the slow path
                yield _row(place, exact(line, orjson.loads(line)))
                continue
            try:
                text = str(line, "utf-8-sig" if number == 1 else "utf-8") if isinstance(line, bytes) else line
                for value in _concatenated(text.strip()):
                    deep = isinstance(value, dict) and limits.measure(value)[1] > DEEPEST
                    yield limits.too_deep(place) if deep else _row(place, value)
            except UnicodeDecodeError:
                yield Raw(place, None, "invalid_text", "not UTF-8")
            except (ValueError, RecursionError) as error:
                yield Raw(place, None, "bad_json", str(error) or "nested too deeply", cause=_slip(error))


def _concatenated(text: str) -> Iterator[Any]:
    """Yield the values of a line: several if a concatenated file lacked its final newline, or lines end in \\r."""
    start = 0
    while start < len(text):
        try:
            value, end = _DECODER.raw_decode(text, start)
        except json.JSONDecodeError as error:  # its position is part of a bad row's id, and counts from the value
            raise json.JSONDecodeError(error.msg, text[start:], error.pos - start) from None
        yield value
        start = BLANK.match(text, end).end()  # type: ignore[union-attr]


def _slip(error: Exception) -> str:
    """Describe the error in almost-valid JSON if it is a common mistake; else return ""."""
    if not isinstance(error, json.JSONDecodeError):
        return ""
    rest = error.doc[error.pos :]
    if re.match(r",\s*[]}]", rest):
        return "a comma before a closing bracket"
    return next((words for starts, words in SLIPS.items() if rest.startswith(starts)), "")


def read_values(content: Content) -> Iterator[Raw]:
    """Yield the objects of an array, or concatenated objects, in any line layout. Raises UserError at invalid JSON.

    A single object that holds a list of rows (under "data"), or one list per column, is expanded into those rows.
    """
    return (raw for raw, _ in locate_values(content))


def locate_values(content: Content) -> Iterator[tuple[Raw, Span | ObjectTable]]:
    """Yield the rows of `read_values`, each with its span in `content.text()` or the object that it is part of."""
    with content.text() as file:
        scanner = _Values(content, file)
        values = iter(scanner)
        leading = list(islice(values, 2))
        if len(leading) == 1 and not scanner.had_array and isinstance(whole := leading[0][1], Mapping):
            if not whole:
                raise UserError(f"{content.path}: a .json file must be an array of rows, and this holds none")
            if table := _find_table(whole):
                del scanner  # it holds the whole text
                for number, value in enumerate(table.rows, 1):
                    note = f"{content.path}: {table.note}" if number == 1 else ""
                    yield _row(f"{content.path}, row {number}", value, note), table
                return
        for line, value, span in chain(leading, values):
            yield _row(f"{content.path}:{line}", value), span


class _Values:
    """Iterates over (line, value, span) for each JSON value in a text, reading in chunks."""

    def __init__(self, content: Content, file: TextIO):
        self.content, self.path, self.file = content, content.path, file
        self.text, self.line, self.seen = file.read(CHUNK), 1, 0
        self.at = int(self.text.startswith("\ufeff"))
        self.offset = 0
        """Of `text` in the file."""
        self.had_array = False

    def __iter__(self) -> Iterator[tuple[int, Any, Span]]:
        inside, comma = False, True
        while mark := self._next():
            if mark == "[" and not inside:
                self.had_array = inside = comma = True
                self.at += 1
            elif mark == "]" and inside:
                inside, comma = False, True  # concatenated files: another array may follow
                self.at += 1
            elif mark == "," and not comma:
                comma = True
                self.at += 1
            elif inside and not comma:
                raise self._wrong("expected , or ] after a row")
            else:
                yield self._value()
                comma = False
        if inside:
            raise self._wrong("the array has no end: the file may be cut")

    def _next(self) -> str:
        """Return the next non-whitespace character, or "" at the end."""
        while True:
            while self.at < len(self.text) and self.text[self.at] in SPACE:
                self.at += 1
            if self.at < len(self.text) or not self._more(CHUNK):
                return self.text[self.at : self.at + 1]

    def _more(self, size: int) -> bool:
        more = self.file.read(size)
        if more:
            self._count()
            self.offset += self.at
            self.text, self.at, self.seen = self.text[self.at :] + more, 0, 0
        return bool(more)

    def _count(self) -> None:
        self.line += self.text.count("\n", self.seen, self.at)
        self.seen = self.at

    def _value(self) -> tuple[int, Any, Span]:
        size = CHUNK
        while True:
            try:
                value, end = _DECODER.raw_decode(self.text, self.at)
                if end < len(self.text) or not self._more(size):  # else a number may be truncated
                    break
            except RecursionError:
                raise self._over(limits.too_deep("").cause) from None
            except ValueError as error:
                said = getattr(error, "msg", str(error))
                cut = getattr(error, "pos", 0) > len(self.text) - 10 or said.startswith("Unterminated")
                if not cut or not self._more(self._allowed(size)):
                    raise self._wrong(_slip(error) or said) from None
            size *= 2
        brackets = self.text.count("[", self.at, end) + self.text.count("{", self.at, end)
        if brackets > DEEPEST and _is_deep(self.text[self.at : end]):
            raise self._over(limits.too_deep("").cause)
        self._count()
        start, self.at = self.at, end
        return self.line, value, (self.offset + start, self.offset + end)

    def _allowed(self, size: int) -> int:
        """Return how many more characters to read for the current value, `size` at most if it is a row. Raises
        UserError if it is over its limit."""
        room = limits.ROW_BYTES - (len(self.text) - self.at)
        if room >= 0:
            return min(size, room + 1)
        if self.had_array or not self.text.startswith("{", self.at):
            raise self._over(f"a row is too long: {limits.too_long('').detail}; remove it")
        if self.content.is_larger_than(limits.DOCUMENT_BYTES):  # one object may hold all rows
            limit = f"more than the limit of {limits.megabytes(limits.DOCUMENT_BYTES)}"
            raise self._over(f"too large for one JSON object: {limit}; save its rows as JSON lines")
        return -1

    def _over(self, limit: str) -> UserError:
        self._count()
        return UserError(f"{self.path}:{self.line}: {limit}")

    def _wrong(self, what: str) -> UserError:
        self._count()
        return UserError(f"{self.path}:{self.line}: not JSON: {what}")


def _find_table(value: Mapping[str, Any]) -> ObjectTable | None:
    """None if the object is one row."""
    lists = {key: each for key, each in value.items() if isinstance(each, list) and each and isinstance(each[0], dict)}
    key = "train" if "train" in lists else next(iter(lists), "")
    if key == "train" or (len(lists) == 1 and not _is_chat(key, lists[key][0])):
        left = "".join(f", not {other}" for other in lists if other != key)
        return ObjectTable(lists[key], "records", f'the rows are those of its key "{key}"{left}', key)
    names, table = value.get("columns"), value.get("data")  # as pandas and Weights & Biases write a table
    if isinstance(names, list) and isinstance(table, list) and table:
        if all(isinstance(row, list) and len(row) == len(names) for row in table):
            rows = [dict(zip(map(str, names), row, strict=True)) for row in table]
            return ObjectTable(rows, "split", "it names the columns apart", "data", tuple(map(str, names)))
    if value and all(isinstance(each, dict) for each in value.values()) and _are_rows(list(value.values())):
        return ObjectTable(list(value.values()), "index", "each of its keys holds a row")
    columns = [list(each.values()) if isinstance(each, dict) else each for each in value.values()]
    even = len(columns) > 1 and all(isinstance(each, list) and len(each) == len(columns[0]) for each in columns)
    if even and not any(isinstance(cell, dict | list) for each in columns for cell in each):
        rows = [dict(zip(value, row, strict=True)) for row in zip(*columns, strict=True)]
        return ObjectTable(rows, "columns", "it holds a list for each column", columns=tuple(value))
    return None


def _are_rows(objects: list[dict[str, Any]]) -> bool:
    """Whether these are rows under their ids, and not columns that hold a value under each row's number."""
    names = {name for each in objects for name in each}
    are_named = 0 < 2 * len(names) < len(objects) and not any(name.isdecimal() for name in names)
    return are_named or all(shape(tuple(each)).is_whole() for each in objects)


def _is_chat(key: str, first: dict[str, Any]) -> bool:
    """Whether a list inside an object holds one row's turns rather than rows."""
    is_turn = ("role" in first or "parts" in first) and not tells(tuple(first))
    return is_turn or key.lower() in ("messages", "conversations", "conversation")


def _row(place: str, value: Any, note: str = "") -> Raw:
    if isinstance(value, dict):
        return Raw(place, value, note=note)
    return Raw(place, None, "wrong_type", f"a row is an object, this is {type(value).__name__}", note)
