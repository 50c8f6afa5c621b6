"""Every format becomes HTML, and that becomes blocks of plain text, so the same text reads the same in each.

Lists, tables and code are written as in Markdown. Emphasis, pictures and the addresses of links are left out.
"""

import re
from collections.abc import Iterable, Iterator
from html import escape
from itertools import groupby
from typing import Any

from refinery.data.formats.documents.passages import Block, Unreadable, check_unpacked
from refinery.text.words import words

MONOSPACED = re.compile(r"mono(?!type)|courier|consol|menlo|typewriter|cmtt|sftt", re.IGNORECASE)
"""In the name of a font."""
MAX_SPAN = 64
_UNREAD = "refinery-unread"
_NO_CONTENT = (
    "//head|//script|//style|//template|//noscript|//svg|//nav|//button|//select|//iframe|//*[@hidden]"
    "|//footer[not(ancestor::article or ancestor::blockquote)]|//*[@role='navigation' or @aria-hidden='true']"
    "|//s|//strike|//del|//semantics[annotation]/*[not(self::annotation)]"  # a formula is there as TeX too
)
WITHDRAWN = re.compile(r"display: *none|visibility: *hidden|line-through", re.IGNORECASE)
_NOTES = "//*[contains(@class, 'footnote') or @role='doc-footnote' or @role='doc-endnotes']/descendant-or-self::*[@id]"
_HEADINGS = {f"h{level}": level for level in range(1, 7)}
_BLOCKS = {
    *_HEADINGS,
    *"p div section article main aside header footer blockquote figure figcaption details summary address".split(),
    *"form fieldset center hr pre ul ol li dl dt dd table caption thead tbody tfoot tr td th body".split(),
}


def note_unread(cause: str) -> str:
    """Return the HTML by which a converter says what it could not read."""
    return f'<meta name={_UNREAD} content="{escape(cause)}">'


def read_blocks(html: str) -> list[Block]:
    from lxml.html import HTMLParser, document_fromstring

    parser = HTMLParser(encoding="utf-8", remove_comments=True, remove_pis=True, no_network=True, huge_tree=True)
    page = document_fromstring(html.encode("utf-8", "replace") + b"<p>", parser)
    if any(error.level_name == "FATAL" for error in parser.error_log):  # it would end the text there
        raise Unreadable("its tags are nested too deeply; save it again")
    title = _squeeze(page.findtext("head/title") or "")
    unread = [Block("unread", str(cause)) for cause in page.xpath(f"//meta[@name='{_UNREAD}']/@content")]
    _drop(page.xpath(_NO_CONTENT))
    _drop(each for each in page.xpath("//*[@style]") if WITHDRAWN.search(each.get("style")))
    for element in page.iter("sup"):  # 10<sup>3</sup> is not 103
        element.text = f"^{element.text}" if element.text else None
    _move_footnotes(page)
    _drop(link for link in page.xpath("//a[starts-with(@href, '#')]") if not words(link.text_content()))  # ¶, ↑
    _label_components(page)
    content = page.xpath("//main[not(ancestor::main)]") or [page]
    blocks = [Block("title", title), *unread, *(block for element in content for block in _read_children(element))]
    return [block for block in blocks if words(block.text)]


def _drop(elements: Iterable[Any]) -> None:
    for element in list(elements):
        if element.tag not in ("html", "body"):
            element.drop_tree()


def _move_footnotes(page: Any) -> None:
    """Each takes the place of its mark, in brackets, since a passage is read without the end of its document."""
    notes = {f"#{each.get('id')}": each for each in page.xpath(_NOTES) if each.tag in ("li", "aside", "div", "p")}
    marks = [link for link in page.iter("a") if link.get("href") in notes]
    moved = {notes[mark.get("href")] for mark in marks}
    for note in moved:
        _drop(link for link in note.iter("a") if link.get("href", "").startswith("#") and not _has_letters(link))
    size = 0
    for mark in marks:
        text = f" ({_read_line(notes[mark.get('href')])})"
        check_unpacked(size := size + len(text))
        mark.clear(keep_tail=True)
        mark.text = text
    _drop(moved)


def _has_letters(element: Any) -> bool:
    return any(map(str.isalpha, element.text_content()))


def _label_components(page: Any) -> None:
    """In MDX, what a tab or a card is about stands in an attribute: <TabItem label="Linux">."""
    from lxml.html import defs

    for element in page.xpath("//*[@label or @title]"):
        if element.tag not in defs.tags and element.getparent() is not None:
            label = page.makeelement("p")
            label.text = f"{element.get('label') or element.get('title')}:"
            element.addprevious(label)


def _squeeze(text: str) -> str:
    """Without soft hyphens, zero-width spaces and control characters."""
    return " ".join(re.sub(r"[\xad\u200b\ufeff\x00-\x08\x0e-\x1b\x7f]", "", text).split())


def _list_parts(element: Any) -> Iterator[Any]:
    """Yield its texts and block elements in their order. Inline elements are opened, as they may hold blocks."""
    yield element.text or ""
    for child in element:
        yield from [child] if child.tag in _BLOCKS else ["\x1f"] if child.tag == "br" else _list_parts(child)
        yield child.tail or ""


def _read_children(element: Any) -> Iterator[Block]:
    for is_text, parts in groupby(_list_parts(element), lambda part: isinstance(part, str)):
        if is_text:
            lines = filter(None, map(_squeeze, "".join(parts).split("\x1f")))
            yield from [Block("paragraph", text)] if (text := "\n".join(lines)) else []
        else:
            yield from (block for part in parts for block in _read_element(part))


def _read_element(element: Any) -> Iterable[Block]:
    if level := _HEADINGS.get(element.tag):
        is_title = level == 1 and "title" in element.classes
        return [Block("heading", _read_line(element), 0 if is_title else level)]
    if element.tag == "pre":
        for each in element.iter("br"):
            each.tail = f"\n{each.tail or ''}"
        code = element.text_content().replace("\xa0", " ").strip("\n").rstrip()
        fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", code))])
        return [Block("code", f"{fence}\n{code}\n{fence}")]
    if element.tag in ("ul", "ol"):
        return [Block("list", "\n".join(_format_items(element)))]
    if element.tag == "table" and not element.xpath(".//table|.//h1|.//h2|.//h3|.//pre"):  # else it lays out a page
        rows = _read_cells(element)
        if len(rows) > 1 and len(rows[0]) > 1:
            lines = (f"| {' | '.join(row)} |" for row in (rows[0], ["---"] * len(rows[0]), *rows[1:]))
            captions = [Block("paragraph", _read_line(each).rstrip(":") + ":") for each in element.findall("caption")]
            return [*captions, Block("table", "\n".join(lines))]
    return _read_children(element)


def _read_line(element: Any) -> str:
    return _squeeze(" ".join(block.text for block in _read_children(element)))


def _format_items(element: Any) -> Iterator[str]:
    start = element.get("start", "")
    number = int(start) if start.isdecimal() else 1
    for part in _list_parts(element):
        blocks = [_squeeze(part)] if isinstance(part, str) else [block.text for block in _read_element(part)]
        if text := "\n".join(blocks):
            is_item = isinstance(part, str) or part.tag not in ("ul", "ol")
            mark = "   " if not is_item else f"{number}. " if element.tag == "ol" else "- "
            number += is_item
            yield mark + text.replace("\n", "\n" + " " * len(mark))


def _read_cells(table: Any) -> list[list[str]]:
    """A merged cell stands in each of its places."""
    rows = list(table.iter("tr"))
    grid: list[dict[int, str]] = [{} for _ in rows]
    for index, row in enumerate(rows):
        column = 0
        for cell in row.xpath("td|th"):
            while column in grid[index]:
                column += 1
            spans = (cell.get(name, "") for name in ("rowspan", "colspan"))
            down, across = (min(max(int(span), 1), MAX_SPAN) if span.isdecimal() else 1 for span in spans)
            texts = dict.fromkeys(range(column, column + across), _read_line(cell).replace("|", "\\|"))
            for below in grid[index : index + down]:
                below |= texts
    width = max((max(cells, default=-1) + 1 for cells in grid), default=0)
    return [[cells.get(column, "") for column in range(width)] for cells in grid if any(cells.values())]
