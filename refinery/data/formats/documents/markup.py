"""Every format becomes HTML, and that becomes blocks of plain text, so the same text reads the same in each.

Lists, tables and code are written as in Markdown. Emphasis, pictures and the addresses of links are left out.
"""

import re
import zipfile
from collections.abc import Iterable, Iterator
from html import escape
from itertools import groupby
from pathlib import Path
from typing import Any

from refinery.data import limits
from refinery.data.content import Content, readable
from refinery.data.formats.documents.passages import Block, Unreadable, check_unpacked
from refinery.text.markdown import render_html
from refinery.text.words import words
from refinery.versions import needed_by

MONOSPACED = re.compile(r"mono(?!type)|courier|consol|menlo|typewriter|cmtt|sftt", re.IGNORECASE)
"""In the name of a font."""
MAX_SPAN = 64
UNREAD = "refinery-unread"
"""The name of a <meta> in which a converter says what it could not read."""
_FRONT_MATTER = re.compile(r"(---|\+\+\+)[ \t]*\n(?=[\w-]+ ?[:=])(?P<keys>.*?)\n(?:\1|\.\.\.)[ \t]*\n", re.DOTALL)
_COLOUR = re.compile(r"\x1b\[[\d;]*m")
_TITLE = re.compile(r"""^title ?[:=] *["']?(.+?)["']? *$""", re.MULTILINE)
_WORD_STYLES = "\n".join(
    [
        "p[style-name='Title'] => h1.title:fresh",
        "p[style-name^='toc '] => !",
        "p[style-name='TOC Heading'] => !",
        *(f"p[style-name='{name}'] => pre:separator('\\n')" for name in ("Source Code", "Code", "HTML Preformatted")),
    ]
)
_NO_CONTENT = (
    "//head|//script|//style|//template|//noscript|//svg|//nav|//button|//select|//iframe|//*[@hidden]"
    "|//footer[not(ancestor::article or ancestor::blockquote)]|//*[@role='navigation' or @aria-hidden='true']"
    "|//*[contains(translate(@style, ' ', ''), 'display:none')]"
)
_HEADINGS = {f"h{level}": level for level in range(1, 7)}
_BLOCKS = {
    *_HEADINGS,
    *"p div section article main aside header footer blockquote figure figcaption details summary address".split(),
    *"form fieldset center hr pre ul ol li dl dt dd table caption thead tbody tfoot tr td th body".split(),
}


# ---- to HTML


def read_text(path: Path) -> str:
    check_unpacked(path.stat().st_size)
    with readable(path):
        with path.open("rb") as file:
            content = Content(path, file.read(limits.CHUNK))
        text = path.read_text(content.encoding, "replace").removeprefix("\ufeff")
    if "\0" in text:
        raise Unreadable("it is not text; save it again as UTF-8")
    if (damaged := text.find("\ufffd")) >= 0:
        raise Unreadable(
            f"line {text.count(chr(10), 0, damaged) + 1} has a damaged character; mend it, and save as UTF-8"
        )
    return _COLOUR.sub("", text).replace("\xa0", " ")  # as pasted from a terminal or a web page; either hides a mark


def convert_markdown(path: Path) -> str:
    text = read_text(path)
    front = _FRONT_MATTER.match(text)
    title = front and _TITLE.search(front["keys"])
    return f"<title>{escape(title[1] if title else '')}</title>{render_html(text[front.end() if front else 0 :])}"


def convert_text(path: Path) -> str:
    """Without a blank line, each line is a paragraph, unless most break off within a sentence."""
    text = read_text(path).strip()
    is_wrapped = len(re.findall(r"[a-z,] *\n[a-z]", text)) > text.count("\n") / 4
    has_paragraphs = is_wrapped or re.search(r"\n[ \t]*\n", text)
    return render_html(text if has_paragraphs else text.replace("\n", "\n\n"), is_plain=True)


def convert_word(path: Path) -> str:
    with needed_by("a Word file"):
        import mammoth
    with path.open("rb") as file:
        if file.read(4) == b"\xd0\xcf\x11\xe0":
            raise Unreadable("it is encrypted, or in Word's old format; save it as .docx without a password")
        with zipfile.ZipFile(file) as archive:
            check_unpacked(sum(part.file_size for part in archive.infolist() if "/media/" not in part.filename))

        def style_as_code(paragraph: Any) -> Any:
            runs = mammoth.transforms.get_descendants_of_type(paragraph, mammoth.documents.Run)
            is_code = runs and all(MONOSPACED.search(run.font or "") for run in runs)
            return paragraph.copy(style_name="Code") if is_code else paragraph

        return mammoth.convert_to_html(
            file,
            style_map=_WORD_STYLES,
            include_embedded_style_map=False,
            external_file_access=False,
            convert_image=lambda image: [],
            transform_document=mammoth.transforms.paragraph(style_as_code),
        ).value


# ---- from HTML


def read_blocks(html: str) -> list[Block]:
    from lxml.html import HTMLParser, document_fromstring

    parser = HTMLParser(encoding="utf-8", remove_comments=True, remove_pis=True, no_network=True, huge_tree=True)
    page = document_fromstring(html.encode("utf-8", "replace") + b"<p>", parser)
    if any(error.level_name == "FATAL" for error in parser.error_log):  # it would end the text there
        raise Unreadable("its tags are nested too deeply; save it again")
    title = _squeeze(page.findtext("head/title") or "")
    unread = [Block("unread", str(cause)) for cause in page.xpath(f"//meta[@name='{UNREAD}']/@content")]
    signs = [link for link in page.xpath("//a[starts-with(@href, '#')]") if not words(link.text_content())]  # ¶, ↑
    for element in dict.fromkeys([*page.xpath(_NO_CONTENT), *signs]):
        if element.tag not in ("html", "body"):
            element.drop_tree()
    for element in page.iter("sup"):  # 10<sup>3</sup> is not 103
        element.text = f"^{element.text}" if element.text else None
    content = page.xpath("//main[not(ancestor::main)]") or [page]
    blocks = [Block("title", title), *unread, *(block for element in content for block in _read_children(element))]
    return [block for block in blocks if words(block.text)]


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
        return [Block("whole", f"{fence}\n{code}\n{fence}")]
    if element.tag in ("ul", "ol"):
        return [Block("whole", "\n".join(_format_items(element)))]
    if element.tag == "table" and not element.xpath(".//table|.//h1|.//h2|.//h3|.//pre"):  # else it lays out a page
        rows = _read_cells(element)
        if len(rows) > 1 and len(rows[0]) > 1:
            lines = (f"| {' | '.join(row)} |" for row in (rows[0], ["---"] * len(rows[0]), *rows[1:]))
            captions = [Block("paragraph", _read_line(each).rstrip(":") + ":") for each in element.findall("caption")]
            return [*captions, Block("whole", "\n".join(lines))]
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
