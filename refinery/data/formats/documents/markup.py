"""Markdown, text and HTML files become HTML."""

import codecs
import re
from contextlib import suppress
from html import escape
from pathlib import Path

from refinery.data import limits
from refinery.data.content import Content, readable
from refinery.data.formats.documents.passages import Unreadable, check_unpacked
from refinery.text.rendering import render_html

_FRONT_MATTER = re.compile(r"(---|\+\+\+)[ \t]*\n(?=[\w-]+ ?[:=])(?P<keys>.*?)\n(?:\1|\.\.\.)[ \t]*\n", re.DOTALL)
_COLOUR = re.compile(r"\x1b\[[\d;]*m")
_TITLE = re.compile(r"""^title ?[:=] *["']?(.+?)["']? *$""", re.MULTILINE)
_CHARSET = re.compile(rb"""<(?:meta|\?xml)\s[^<>]*(?:charset|encoding) *= *["']?([\w-]+)""", re.IGNORECASE)


def read_text(path: Path, encoding: str | None = None) -> str:
    check_unpacked(path.stat().st_size)
    with readable(path):
        with path.open("rb") as file:
            content = Content(path, file.read(limits.CHUNK))
        text = path.read_text(encoding or content.encoding, "replace").removeprefix("\ufeff")
    if "\0" in text:
        raise Unreadable("it is not text; save it again as UTF-8")
    if (damaged := text.find("\ufffd")) >= 0:
        raise Unreadable(
            f"line {text.count(chr(10), 0, damaged) + 1} has a damaged character; mend it, and save as UTF-8"
        )
    return _COLOUR.sub("", text).replace("\xa0", " ")  # as pasted from a terminal or a web page; either hides a mark


def read_html(path: Path) -> str:
    """A page that is no UTF-8 is in the encoding that it declares. As in browsers, Latin-1 means Windows-1252."""
    check_unpacked(path.stat().st_size)
    data = path.read_bytes()
    declared = _CHARSET.search(data, endpos=4096)
    is_utf8 = b"\xef\xbf\xbd" not in data.decode("utf-8", "replace").encode()
    if declared and not is_utf8:
        with suppress(LookupError):
            name = codecs.lookup(declared[1].decode()).name
            if not name.startswith("utf"):
                return read_text(path, "cp1252" if name in ("ascii", "iso8859-1") else name)
    return read_text(path)


def convert_markdown(path: Path) -> str:
    text = read_text(path)
    front = _FRONT_MATTER.match(text)
    title = front and _TITLE.search(front["keys"])
    html = render_html(text[front.end() if front else 0 :], is_mdx=path.suffix.lower() == ".mdx")
    return f"<title>{escape(title[1] if title else '')}</title>{html}"


def convert_text(path: Path) -> str:
    """Without a blank line, each line is a paragraph, unless most break off within a sentence."""
    text = read_text(path).strip()
    is_wrapped = len(re.findall(r"[a-z,] *\n[a-z]", text)) > text.count("\n") / 4
    has_paragraphs = is_wrapped or re.search(r"\n[ \t]*\n", text)
    return render_html(text if has_paragraphs else text.replace("\n", "\n\n"), is_plain=True)
