"""Copy a text with some parts replaced, and save it in the encoding that it came in."""

import codecs
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TextIO

from refinery.data import limits
from refinery.data.content import Content

type Changes = dict[str | int, Changes | str]
"""The new texts of a row, nested as the row is: {"messages": {3: {"content": "..."}}}."""
Splice = tuple[int, int, str]
"""(start, end, the text that takes this place)."""

CODECS = {
    codecs.BOM_UTF8: "utf-8",
    codecs.BOM_UTF32_LE: "utf-32-le",
    codecs.BOM_UTF32_BE: "utf-32-be",
    codecs.BOM_UTF16_LE: "utf-16-le",
    codecs.BOM_UTF16_BE: "utf-16-be",
}
"""By a file's mark. These write none of their own, so that its byte order stays."""


def splice_text(text: str, splices: Iterable[Splice]) -> Iterator[str]:
    """Yield the pieces of the new text. `splices` are in order."""
    at = 0
    for start, end, new in splices:
        yield text[at:start]
        yield new
        at = end
    yield text[at:]


def read_pieces(file: TextIO) -> Iterator[str]:
    return iter(lambda: file.read(limits.CHUNK), "")


def save_text(pieces: Iterable[str], to: Path, codec: str = "utf-8", mark: bytes = b"") -> None:
    to.write_bytes(mark)
    with to.open("a", encoding=codec, errors="surrogateescape", newline="") as file:  # a stray byte stays
        file.writelines(pieces)


def save_like(pieces: Iterable[str], content: Content, to: Path) -> None:
    mark = next((mark for mark in CODECS if content.head.startswith(mark)), b"")
    save_text(pieces, to, CODECS.get(mark, content.encoding), mark)
