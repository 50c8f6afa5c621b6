"""A PDF has letters and their places, but no structure. That is told from sizes, fonts, gaps and ruled lines.

The converters of xberg, pdf_oxide, anydoc and docling (without its models) are not used. Each keeps struck text, joins
words, parts a table's columns or drops pages, and no check of a pair against its passage could see that.
"""

import json
import math
import os
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from html import escape
from itertools import groupby, pairwise
from pathlib import Path
from typing import Any

from refinery.data import limits
from refinery.data.formats.documents.blocks import note_unread
from refinery.data.formats.documents.passages import Unreadable, check_unpacked
from refinery.data.formats.documents.pdf_lines import STAMPED_LINES, Line, join_lines, read_lines
from refinery.errors import list_some
from refinery.text.markdown import find_list_marks
from refinery.text.sentences import is_finished
from refinery.versions import needed_by

COLUMN = 200
"""Lines that begin within such a band of points are taken to share a right edge."""
PARAGRAPH_GAP = 0.2
"""In font sizes, beyond the usual leading."""
HEADING_WORDS = 20
OCR = "run text recognition (OCR) on it first"
_PAGE_NUMBER = re.compile(r"\W*(?:page )?\d+(?:\W+(?:of )?\d+)?\W*", re.IGNORECASE)


def convert_pdf(path: Path) -> str:
    os.environ["PDF_OXIDE_MAX_DECOMPRESS_MB"] = str(math.ceil(limits.PROSE_BYTES / 1e6))
    with needed_by("a PDF"):
        import pdf_oxide
    pdf_oxide.set_preserve_unmapped_glyphs(True)  # as U+FFFD; else they would be left out in silence
    document: Any = pdf_oxide.PdfDocument.from_bytes(path.read_bytes())
    if document.is_encrypted() and not document.authenticate(""):
        raise Unreadable("it is encrypted; save it without a password")
    lines, size = list[Line](), 0
    unread: defaultdict[str, list[str]] = defaultdict(list)
    for page in range(document.page_count):
        on_page = read_lines(document, page)
        check_unpacked(size := size + sum(len(line.text) for line in on_page))
        if cause := _find_loss(document, page, on_page):
            unread[cause].append(str(page + 1))
        else:
            lines += on_page
    causes = [cause.format(list_some(pages)) for cause, pages in unread.items()]
    if not lines:
        raise Unreadable(causes[0] if causes else f"it has no text, as in a scan; {OCR}")
    blocks = _format_blocks(_drop_running_heads(lines, int(document.page_count)))
    return "".join([*map(note_unread, causes), *blocks])


def _find_loss(document: Any, page: int, lines: Sequence[Line]) -> str | None:
    """Return why the page cannot be read, with a place for the numbers of all such pages."""
    if sum("\ufffd" in line.text for line in lines) > len(lines) / 2:
        return "on pages ({}) its fonts do not say which letters they draw; " + OCR
    if len(lines) <= STAMPED_LINES and json.loads(document.classify_page(page))["signals"]["image_area_ratio"] > 0.5:
        return "its scanned pages ({}) have no text; " + OCR
    faults = {each["category"] for each in document.structured_warnings() if each["page"] == page}
    if "operator_cap_exceeded" in faults or (faults and not lines):
        return (
            f"its pages ({{}}) are broken, or unpack to more than the limit of {limits.megabytes(limits.PROSE_BYTES)}"
        )
    return None


def _drop_running_heads(lines: list[Line], pages: int) -> list[Line]:
    """They stand in the margin of most pages at one height, and differ only in their numbers."""

    def identify(line: Line) -> tuple[str, int]:
        return re.sub(r"\d+", "0", line.text), round(line.top)

    def is_running(line: Line) -> bool:
        if line.size > body and len(line.text.split()) <= 2:  # a heading such as "Lesson 4"
            return False
        return times[identify(line)] > max(1, pages / 3) or _PAGE_NUMBER.fullmatch(line.text) is not None

    body, times = _find_body_size(lines), Counter(identify(line) for line in lines if line.is_marginal)
    return [line for line in lines if not (line.is_marginal and is_running(line))]


def _find_body_size(lines: Sequence[Line]) -> float:
    letters = Counter[float]()
    for line in lines:
        letters[line.size] += len(line.text)
    return max(letters, key=letters.__getitem__, default=0)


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
        first, text = group[0], join_lines([line.text for line in group])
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
            text = _join_code(group) if kind == "code" else join_lines([line.text for line in group])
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
        text, left, slack = join_lines([line.text for line in item]), item[0].left, 0.7 * item[0].size
        mark = find_list_marks(text)[0]
        tag = "ul" if mark.style == "bullet" else "ol"
        while opened and (opened[-1][0] > left + slack or (opened[-1][0] > left - slack and opened[-1][1] != tag)):
            html += f"</{opened.pop()[1]}>"
        if not opened or left > opened[-1][0] + slack:
            html += f"<{tag} start='{''.join(filter(str.isdecimal, mark.text))}'>"
            opened.append((left, tag))
        html += f"<li>{escape(text[mark.end :])}"
    return html + "".join(f"</{tag}>" for _, tag in reversed(opened))
