"""Copy a text with some parts replaced, and save it in the encoding that it came in."""

import codecs
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TextIO

from refinery.data import limits
from refinery.data.content import MARKS, Content
from refinery.records import Spool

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


def save_like(pieces: Iterable[str], content: Content, to: Path) -> list[str]:
    """Return a note if the encoding had to change."""
    mark = next((mark for mark, _ in MARKS if content.head.startswith(mark)), b"")
    codec = CODECS.get(mark, content.encoding)
    if codec == "utf-8":
        save_text(pieces, to, codec, mark)
        return []
    with Spool() as spool:
        for piece in pieces:
            spool.add(piece)
        try:
            save_text(spool, to, codec, mark)
        except UnicodeEncodeError as error:
            save_text(spool, to, mark=codecs.BOM_UTF8)  # without the mark, Excel takes UTF-8 for a code page
            return [f"{content.path} is written as UTF-8, since its {codec} has no {error.object[error.start]!r}"]
    return []
