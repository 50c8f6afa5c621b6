"""A PDF has letters and their places, but no structure. That is told from sizes, fonts, gaps and ruled lines.

Text is read in the order in which it is drawn, which is column by column in what word processors and TeX write.
"""

import logging
import re
import unicodedata
import zlib
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from html import escape
from itertools import groupby, pairwise
from pathlib import Path
from typing import Any

from refinery.data import limits
from refinery.data.formats.documents.markup import MONOSPACED, UNREAD
from refinery.data.formats.documents.passages import Unreadable, check_unpacked
from refinery.errors import list_some
from refinery.text.markdown import find_list_marks
from refinery.text.sentences import is_finished
from refinery.text.words import is_unspaced
from refinery.versions import needed_by

MARGIN = 0.1
"""Of a page's height, at its top and bottom: where running heads and page numbers stand."""
COLUMN = 200
"""Lines that begin within such a band of points are taken to share a right edge."""
CELL_GAP, PARAGRAPH_GAP = 0.9, 0.2
"""In font sizes: between two cells of a line, and between two paragraphs beyond the usual leading."""
HEADING_WORDS = 20
STAMPED_LINES = 2
"""A scanner may put as many on a page."""
OCR = "run text recognition (OCR) on it first"
_BULLET = re.compile(r"^(?:[●○◦▪■□➢✓\x7f\ue000-\uf8ff]|\(cid:\d+\)(?= ))\s*")
"""Symbol fonts draw their bullets at private code points."""
_PAGE_NUMBER = re.compile(r"\W*(?:page )?\d+(?:\W+(?:of )?\d+)?\W*", re.IGNORECASE)
_WORDS: dict[str, Any] = {"use_text_flow": True, "x_tolerance_ratio": 0.15, "return_chars": True}


@dataclass(frozen=True)
class Line:
    """Or a ruled table. Places are in points from the top left."""

    cells: tuple[str, ...]
    """Its text, cut at wide gaps."""
    page: int
    left: float
    right: float
    top: float
    size: float = 0
    is_bold: bool = False
    is_code: bool = False
    is_marginal: bool = False
    first_word: float = 0
    """Its width."""
    rows: tuple[tuple[str, ...], ...] = ()

    @property
    def text(self) -> str:
        return " ".join(self.cells)


def convert_pdf(path: Path) -> str:
    with needed_by("a PDF"):
        import pdfplumber
        from pdfminer.pdfdocument import PDFEncryptionError
        from pdfplumber.utils.exceptions import PdfminerException
    logging.getLogger("pdfminer").setLevel(logging.ERROR)  # it warns of each odd font
    lines, scanned = list[Line](), list[str]()
    try:
        with pdfplumber.open(path) as document:
            _check_streams(document.doc)
            for page in document.pages:
                on_page, pictured = _read_lines(page), sum(each["width"] * each["height"] for each in page.images)
                is_scanned = len(on_page) <= STAMPED_LINES and pictured > page.width * page.height / 2
                scanned += [str(page.page_number)] * is_scanned
                lines += [] if is_scanned else on_page
                page.close()
            pages = len(document.pages)
    except PdfminerException as error:
        if isinstance(error.args[0], PDFEncryptionError):
            raise Unreadable("it is encrypted; save it without a password") from None
        raise
    if not lines:
        raise Unreadable(f"it has no text, as in a scan; {OCR}")
    if sum("(cid:" in line.text for line in lines) > len(lines) / 2:
        raise Unreadable(f"its fonts do not say which letters they draw; {OCR}")
    unread = f"<meta name='{UNREAD}' content='its scanned pages ({list_some(scanned)}) have no text; {OCR}'>"
    return unread * bool(scanned) + "".join(_format_blocks(_drop_running_heads(lines, pages)))


def _check_streams(document: Any) -> None:
    """pdfminer unpacks a stream whole, whatever its size. It leaves pictures packed."""
    from pdfminer import pdftypes
    from pdfminer.ascii85 import ascii85decode

    size = 0
    for number in {each for xref in document.xrefs for each in xref.get_objids() if xref.get_pos(each)[0] is None}:
        with suppress(pdftypes.PDFException, zlib.error, ValueError):  # reading the pages tells whether that matters
            stream = document.getobj(number)
            if isinstance(stream, pdftypes.PDFStream) and stream.rawdata and "Width" not in stream:
                data = stream.rawdata
                if stream.decipher:
                    data = stream.decipher(number, stream.genno or 0, data, stream.attrs)
                for name, _ in stream.get_filters():
                    if name in pdftypes.LITERALS_ASCII85_DECODE:
                        data = ascii85decode(data)
                    elif name in pdftypes.LITERALS_FLATE_DECODE:
                        data = zlib.decompressobj().decompress(data, limits.PROSE_BYTES + 1)
                    check_unpacked(size + len(data))
                size += len(data)


# ---- lines


def _read_lines(page: Any) -> list[Line]:
    tables = [table for table in page.find_tables() if len(table.rows) > 1 and len(table.columns) > 1]
    dots = [each for each in page.curves if each["width"] < 7 and abs(each["width"] - each["height"]) < 1]
    runs: list[list[dict[str, Any]]] = []
    for word in page.extract_words(**_WORDS):
        last = runs[-1][-1] if runs else None
        if last and abs(word["bottom"] - last["bottom"]) < 0.6 * last["height"] and word["x0"] > last["x0"]:
            runs[-1].append(word)
        elif word["upright"]:
            runs.append([word])
    lines, seen = [], set[int]()
    for run in runs:
        left, middle = run[0]["x0"] + 1, (run[0]["top"] + run[0]["bottom"]) / 2
        boxes = enumerate(table.bbox for table in tables)
        index = next((i for i, (x0, top, x1, bottom) in boxes if x0 <= left <= x1 and top <= middle <= bottom), None)
        if index is None:
            is_item = any(0 < left - dot["x1"] < 20 and abs(dot["top"] - middle) < 5 for dot in dots)  # as browsers do
            lines.append(_join_words(run, page, "• " * is_item))
        elif index not in seen:
            seen.add(index)
            texts = tables[index].extract(x_tolerance_ratio=_WORDS["x_tolerance_ratio"])
            rows = tuple(tuple(_join_lines((cell or "").split("\n")) for cell in row) for row in texts)
            lines.append(Line((), page.page_number, left, left, middle, rows=rows))
    return lines


def _join_words(run: Sequence[dict[str, Any]], page: Any, mark: str) -> Line:
    letters = [letter for word in run for letter in word["chars"]]
    size = Counter(round(letter["size"], 1) for letter in letters).most_common(1)[0][0] or 1
    is_code = all(MONOSPACED.search(letter["fontname"]) for letter in letters)
    cells = [mark + _BULLET.sub("• ", run[0]["text"] + " ").strip()]
    gaps = [word["x0"] - before["x1"] for before, word in pairwise(run)]
    is_justified = len(gaps) > 1 and max(gaps) - min(gaps) < 0.1
    for (before, word), gap in zip(pairwise(run), gaps, strict=True):
        is_mark = len(cells) == 1 and before is run[0] and bool(find_list_marks(f"{cells[0]} x"))
        if gap > CELL_GAP * size and not (is_code or is_mark or is_justified):
            cells.append(word["text"])
        else:
            cells[-1] += " " * (max(1, round(gap / (0.6 * size))) if is_code else 1) + word["text"]
    return Line(
        tuple(unicodedata.normalize("NFC", cell).replace("\xad", "-") for cell in cells),  # what is drawn is visible
        page.page_number,
        run[0]["x0"],
        run[-1]["x1"],
        run[0]["bottom"],
        size,
        is_bold=all(re.search("bold|black|cmbx", letter["fontname"], re.IGNORECASE) for letter in letters),
        is_code=is_code,
        is_marginal=not MARGIN < (run[0]["top"] + run[0]["bottom"]) / 2 / page.height < 1 - MARGIN,
        first_word=run[0]["width"],
    )


def _drop_running_heads(lines: list[Line], pages: int) -> list[Line]:
    """They stand in the margin of most pages at one height, and differ only in their numbers."""

    def identify(line: Line) -> tuple[str, int]:
        return re.sub(r"\d+", "0", line.text), round(line.top)

    def is_running(line: Line) -> bool:
        return times[identify(line)] > max(1, pages / 3) or _PAGE_NUMBER.fullmatch(line.text) is not None

    body, times = _find_body_size(lines), Counter(identify(line) for line in lines if line.is_marginal)
    return [line for line in lines if not (line.is_marginal and line.size <= body and is_running(line))]


def _find_body_size(lines: Sequence[Line]) -> float:
    letters = Counter[float]()
    for line in lines:
        letters[line.size] += len(line.text)
    return max(letters, key=letters.__getitem__, default=0)


def _join_lines(texts: Sequence[str]) -> str:
    """A hyphen between lower-case letters at a line's end is taken for a word's division, unless that has others."""
    joined = re.sub(r"(?<![\w-])(\w+[a-zß-ÿ])[-‐]\n(?=[a-zß-ÿ]++(?!-))|\xad\n|(?<=\w[-–])\n", r"\1", "\n".join(texts))
    return re.sub(r"(.?)\n", lambda end: end[1] + " " * (not is_unspaced(end[1])), joined)


# ---- blocks


def _group_lines(lines: Sequence[Line]) -> list[list[Line]]:
    """Return the lines of each paragraph, item, heading, row and piece of code."""
    steps = Counter(
        round((line.top - above.top) / line.size, 1)
        for above, line in pairwise(lines)
        if line.size == above.size > 0 and line.top > above.top and line.text[0].islower() and not line.is_code
    )
    leading = steps.most_common(1)[0][0] if steps else 1.2
    edges = {line.left // COLUMN: line.right for line in sorted(lines, key=lambda line: line.right)}

    def goes_on(above: Line, line: Line) -> bool:
        if above.rows or line.rows or (above.size, above.is_code) != (line.size, line.is_code):
            return False
        if line.is_code:
            return True
        has_moved = line.page != above.page or line.top < above.top
        is_near = has_moved or line.top - above.top <= (leading + PARAGRAPH_GAP) * line.size
        had_room = above.right + line.first_word + line.size < edges[above.left // COLUMN]
        has_ended = is_finished(above.text) or above.text.endswith(":")
        starts_anew = {
            "item": bool(find_list_marks(line.text))
            and (had_room or has_ended or not line.text.startswith(("-", "–"))),
            "row": len(line.cells) > 1 or len(above.cells) > 1,
            "heading": above.is_bold != line.is_bold and had_room,
            "paragraph": (has_ended and (had_room or has_moved)) or (has_moved and had_room),
        }
        return is_near and not any(starts_anew.values())

    groups = [[line] for line in lines[:1]]
    for above, line in pairwise(lines):
        if goes_on(above, line):
            groups[-1].append(line)
        else:
            groups.append([line])
    return groups


def _format_blocks(lines: Sequence[Line]) -> Iterator[str]:
    if sum(line.is_code for line in lines) > 0.9 * len(lines):  # a typescript
        lines = [replace(line, is_code=False) for line in lines]
    body, groups = _find_body_size(lines), _group_lines(lines)

    def classify(group: list[Line]) -> str:
        first, text = group[0], _join_lines([line.text for line in group])
        is_set_off = first.size > 1.05 * body or (all(line.is_bold for line in group) and not is_finished(text))
        kinds = {
            "table": first.rows or (len(first.cells) > 1 and len(group) == 1 and first.size <= 1.05 * body),
            "code": first.is_code,
            "heading": is_set_off and len(text.split()) <= HEADING_WORDS and not text.endswith(":"),
            "list": find_list_marks(text),
        }
        return next((kind for kind, holds in kinds.items() if holds), "paragraph")

    sizes = sorted({group[0].size for group in groups if classify(group) == "heading"}, reverse=True)
    for kind, run in groupby(groups, classify):
        if kind in ("table", "list"):
            yield (_format_table if kind == "table" else _format_list)(list(run))
            continue
        for group in run:
            tag = {"code": "pre", "paragraph": "p"}.get(kind) or f"h{min(sizes.index(group[0].size) + 1, 6)}"
            text = _join_code(group) if kind == "code" else _join_lines([line.text for line in group])
            yield f"<{tag}>{escape(text)}</{tag}>"


def _join_code(lines: Sequence[Line]) -> str:
    left = min(line.left for line in lines)
    steps = [max(0.0, line.top - above.top) for above, line in pairwise(lines)]
    step = min(filter(None, steps), default=1)
    breaks = ["", *("\n" * (1 + (each > 1.5 * step)) for each in steps)]
    indents = (" " * round((line.left - left) / (0.6 * line.size)) for line in lines)
    return "".join(gap + indent + line.text for gap, indent, line in zip(breaks, indents, lines, strict=True))


def _format_table(groups: Sequence[list[Line]]) -> str:
    """A table that goes on over a page may repeat its header there."""
    rows = [row for (line,) in groups for row in line.rows or [line.cells]]
    if len(rows) == 1:
        return f"<p>{escape(' '.join(rows[0]))}</p>"
    kept = [rows[0], *(row for row in rows[1:] if row != rows[0])]
    return "<table>" + "".join("<tr>" + "".join(f"<td>{escape(cell)}" for cell in row) for row in kept) + "</table>"


def _format_list(items: Sequence[list[Line]]) -> str:
    html, opened = "", list[tuple[float, str]]()
    for item in items:
        text, left, slack = _join_lines([line.text for line in item]), item[0].left, 0.7 * item[0].size
        mark = find_list_marks(text)[0]
        tag = "ul" if mark.style == "bullet" else "ol"
        while opened and (opened[-1][0] > left + slack or (opened[-1][0] > left - slack and opened[-1][1] != tag)):
            html += f"</{opened.pop()[1]}>"
        if not opened or left > opened[-1][0] + slack:
            html += f"<{tag} start='{''.join(filter(str.isdecimal, mark.text))}'>"
            opened.append((left, tag))
        html += f"<li>{escape(text[mark.end :])}"
    return html + "".join(f"</{tag}>" for _, tag in reversed(opened))
