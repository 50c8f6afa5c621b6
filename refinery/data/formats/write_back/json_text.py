"""Replace strings inside JSON text. All else keeps its spelling: escapes, spaces, 1.10, NaN, a doubled key."""

import json
import re
from collections.abc import Iterator
from itertools import count
from typing import Any

from refinery.data.formats.write_back.splicing import Changes, splice_text
from refinery.data.json_rows import Span

_SKIPPER = json.JSONDecoder(object_hook=lambda _: None, parse_int=str)
"""Finds where a value ends, without holding its objects."""
_GAP = re.compile(r"[\s,:\ufeff]*")
_UNSAFE = re.compile(r"[\x85\u2028\u2029\ud800-\udfff]")
"""What `splitlines` takes for the end of a line, and what UTF-8 cannot hold."""


def format_json(value: Any, *, is_ascii: bool = False) -> str:
    return _UNSAFE.sub(escape_character, json.dumps(value, ensure_ascii=is_ascii))


def escape_character(match: re.Match[str]) -> str:
    return f"\\u{ord(match[0]):04x}"


def uses_escapes(text: str | bytes) -> bool:
    """Whether JSON was written as ASCII on purpose, as json.dumps does by default."""
    return text.isascii() and (b"\\u" in text if isinstance(text, bytes) else "\\u" in text)


def find_value(text: str, at: int = 0) -> Span:
    """Return the span of the next value or key."""
    start = _skip_gap(text, at)
    return start, _SKIPPER.raw_decode(text, start)[1]


def _skip_gap(text: str, at: int) -> int:
    return _GAP.match(text, at).end()  # type: ignore[union-attr]


def list_members(text: str, at: int = 0) -> Iterator[tuple[str | int, Span]]:
    """Yield (key or index, span of the value) for the next object or array."""
    at = _skip_gap(text, at)
    is_object, at = text[at] == "{", at + 1
    for index in count():
        if text[at := _skip_gap(text, at)] in "]}":
            return
        key, at = _SKIPPER.raw_decode(text, at) if is_object else (index, at)
        start, at = find_value(text, at)
        yield key, (start, at)


def patch_json(text: str, changes: Changes | str, *, is_ascii: bool = False) -> str:
    """Return the text of one value with these changes. A key that it lacks is added."""
    if isinstance(changes, str):
        return format_json(changes, is_ascii=is_ascii)
    if not changes:
        return text
    spans, splices = dict(list_members(text)), []
    for key, change in changes.items():
        if key in spans:
            start, end = spans[key]
            splices.append((start, end, patch_json(text[start:end], change, is_ascii=is_ascii)))
        else:
            end = max(spans.values())[1]
            splices.append((end, end, f", {format_json(key)}: {format_json(change, is_ascii=is_ascii)}"))
    return "".join(splice_text(text, sorted(splices)))
