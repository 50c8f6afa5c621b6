"""The lines of a PDF's page, from the pieces of text that pdf_oxide finds on it.

Text is read in the order in which it is drawn, which is column by column in what word processors and TeX write.
"""

import math
import re
import unicodedata
from bisect import bisect
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise, product
from typing import Any, NamedTuple

from refinery.data.formats.documents.blocks import MONOSPACED
from refinery.text.markdown import find_list_marks
from refinery.text.words import is_unspaced

MARGIN = 0.1
"""Of a page's height, at its top and bottom: where running heads and page numbers stand."""
WORD_GAP, CELL_GAP = 0.15, 0.9
"""In font sizes."""
SLACK = 3
"""In points: ruled lines this near each other are one."""
STAMPED_LINES = 2
"""A scanner or an archive may put as many on a page."""
_BULLET = re.compile(r"^[●○◦▪■□➢✓\x7f\ue000-\uf8ff]\s*")
"""Symbol fonts draw their bullets at private code points."""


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


class Span(NamedTuple):
    """Text in one font, placed as if the page were turned so that it stands upright."""

    text: str
    left: float
    right: float
    base: float
    size: float
    font: str
    is_bold: bool
    turn: int
    """In quarters."""
    drawn: Any
    """pdf_oxide's own."""


type Box = tuple[float, float, float, float]
"""As pdf_oxide gives it: left, bottom, width and height, from the bottom left of the page."""


class Rule(NamedTuple):
    """A straight line, across the page or down it."""

    place: float
    start: float
    end: float


def read_lines(document: Any, page: int) -> list[Line]:
    _, _, width, height = document.page_media_box(page)
    boxes: list[Box] = [path["bbox"] for path in document.extract_paths(page)]
    strokes = [Rule(y + up / 2, x, x + across) for x, y, across, up in boxes if up < 2 < across]
    dots = [(x + across, height - y) for x, y, across, up in boxes if 1 < across < 7 and abs(across - up) < 1]
    drawn = sorted((span for span in document.extract_spans(page) if span.text.strip()), key=lambda span: span.sequence)
    spans = [_place(each, _blank_struck(each, strokes), width, height) for each in drawn]
    if any(_runs_leftwards(span.text) for span in spans):
        letters = document.extract_chars(page)
        spans = [_start_at_right(span, letters) for span in spans]
    runs = [run for run in _group_spans(spans) if any(span.text.strip() for span in run)]
    turns = Counter(run[0].turn for run in runs)
    tables = _find_tables(document, page) if len(boxes) > 1 else []

    def find_table(span: Span) -> Box | None:
        x, y = span.left + 1, height - span.base + span.size / 3
        return next((box for box in tables if not span.turn and _holds(box, x, y)), None)

    lines, seen = list[Line](), set[Box]()
    for run in runs:
        first = run[0]
        if first.turn and turns[first.turn] <= min(STAMPED_LINES, len(runs) / 2):
            continue
        table = find_table(first)
        if table is None:
            is_item = any(0 < first.left - x < 20 and abs(first.base - y) < 5 for x, y in dots)  # as browsers draw it
            lines.append(_join_spans(run, page, width if first.turn % 2 else height, "• " * is_item))
        elif table not in seen:
            seen.add(table)
            inside = [span for each in runs if find_table(each[0]) == table for span in each]
            rows = _read_rows(inside, [box for box in boxes if _holds(table, box[0], box[1])], height)
            lines.append(Line((), page, first.left, first.left, first.base, rows=rows))
    return lines


def _place_letters(span: Any) -> tuple[float, ...]:
    """Return how far each letter's middle is from the span's start."""
    widths = span.char_widths if len(span.char_widths) == len(span.text) else [1] * len(span.text)
    stretch = span.bbox[2] / (sum(widths) or 1)
    return tuple(stretch * (start + end) / 2 for start, end in pairwise(accumulate(widths, initial=0)))


def _blank_struck(span: Any, strokes: Sequence[Rule]) -> str:
    """A PDF does not mark struck text; it draws a line through it."""
    x, y, _, size = span.bbox
    through = [each for each in strokes if 0.18 < (each.place - y) / (size or 1) < 0.5]
    if not through or span.bbox != span.page_bbox:
        return span.text
    are_struck = [any(each.start < x + middle < each.end for each in through) for middle in _place_letters(span)]
    return "".join(" " if is_struck else letter for letter, is_struck in zip(span.text, are_struck, strict=True))


def _place(span: Any, text: str, width: float, height: float) -> Span:
    """`bbox` starts where the text does, and `page_bbox` encloses it; so the two tell its direction."""
    x, y, length, _ = span.bbox
    turn = {(False, False): 0, (True, False): 1, (True, True): 2, (False, True): 3}[
        span.page_bbox[0] < x - 1, span.page_bbox[1] < y - 1
    ]
    left, base = [(x, height - y), (y, x), (width - x, y), (height - y, width - x)][turn]
    is_bold = span.is_bold or re.search("bold|black|cmbx", span.font_name, re.IGNORECASE) is not None
    return Span(text, left, left + length, base, round(span.font_size, 1) or 1, span.font_name, is_bold, turn, span)


def _start_at_right(span: Span, letters: Sequence[Any]) -> Span:
    """pdf_oxide leaves some Hebrew and Arabic words in the order of the page, if each letter is drawn alone."""
    word, (x, y, length, _) = span.text.strip(), span.drawn.bbox
    if not (word.isalpha() and _runs_leftwards(word)):
        return span
    inside = [each for each in letters if abs(each.origin_y - y) < 1 and x - 1 <= each.origin_x < x + length - 1]
    from_left = "".join(each.char for each in sorted(inside, key=lambda each: each.origin_x)).strip()
    return span._replace(text=span.text[::-1]) if from_left == word else span


def _group_spans(spans: Sequence[Span]) -> list[list[Span]]:
    runs = [[span] for span in spans[:1]]
    for last, span in pairwise(spans):
        is_level = span.turn == last.turn and abs(span.base - last.base) < 0.6 * max(last.size, span.size)
        if is_level and (span.left > last.left or _runs_leftwards(span.text + last.text)):
            runs[-1].append(span)
        else:
            runs.append([span])
    return [sorted(run, key=lambda span: span.left) for run in runs]


def _runs_leftwards(text: str) -> bool:
    if text.isascii():
        return False
    directions = Counter(map(unicodedata.bidirectional, text))
    return directions["R"] + directions["AL"] > directions["L"]


def _join_spans(run: Sequence[Span], page: int, height: float, mark: str) -> Line:
    main = max(run, key=lambda span: sum(len(each.text) for each in run if each.size == span.size))
    is_code = all(MONOSPACED.search(span.font) for span in run)
    gaps = [span.left - before.right for before, span in pairwise(run)]
    is_justified = len(gaps) > 1 and max(gaps) - min(gaps) < 0.1
    ordered = list(run)
    if _runs_leftwards("".join(span.text for span in run)):
        ordered, gaps = ordered[::-1], gaps[::-1]
    cells = [mark + _BULLET.sub("• ", ordered[0].text)]
    for (before, span), gap in zip(pairwise(ordered), gaps, strict=True):
        is_mark = before is ordered[0] and bool(find_list_marks(f"{cells[0].strip()} x")) and len(cells[0].split()) == 1
        if gap > CELL_GAP * main.size and not (is_code or is_mark or is_justified):
            cells.append(span.text)
        elif is_code:
            cells[-1] += " " * (round(gap / (0.6 * main.size)) - before.text.endswith(" ")) + span.text
        else:
            starts_raised = _is_raised(span, main) and not _is_raised(before, main)  # 10⁵ is not 105
            cells[-1] += " " * (gap > WORD_GAP * main.size) + "^" * starts_raised + span.text
    texts = [cell.rstrip() if is_code else " ".join(cell.split()) for cell in cells]
    first = run[0].text.strip() or "?"
    return Line(
        tuple(unicodedata.normalize("NFC", text).replace("\xad", "-") for text in texts),  # what is drawn is visible
        page,
        run[0].left,
        run[-1].right,
        main.base,
        main.size,
        is_bold=all(span.is_bold for span in run),
        is_code=is_code,
        is_marginal=not MARGIN < (main.base - main.size / 3) / height < 1 - MARGIN,
        first_word=(run[0].right - run[0].left) * len(first.split()[0]) / len(first),
    )


def _is_raised(span: Span, main: Span) -> bool:
    return span.size < 0.9 * main.size and main.base - span.base > 0.2 * main.size


# ---- ruled tables


def _find_tables(document: Any, page: int) -> list[Box]:
    """Only their places are taken. pdf_oxide's rows skip a merged cell, which moves the others to wrong columns."""
    found = document.extract_tables(page, table_settings={"horizontal_strategy": "lines", "vertical_strategy": "lines"})
    return [table["bbox"] for table in found if table["row_count"] > 1 and table["col_count"] > 1]


def _holds(box: Box, x: float, y: float) -> bool:
    left, bottom, across, up = box
    return left - SLACK <= x <= left + across + SLACK and bottom - SLACK <= y <= bottom + up + SLACK


def _list_borders(rules: Sequence[Rule]) -> list[float]:
    places = sorted(rule.place for rule in rules)
    return [place for before, place in pairwise([-math.inf, *places]) if place - before > SLACK]


def _read_rows(spans: Sequence[Span], boxes: Sequence[Box], height: float) -> tuple[tuple[str, ...], ...]:
    """A merged cell stands in each of its places."""
    downs, acrosses = list[Rule](), list[Rule]()
    for x, y, wide, up in boxes:
        top, bottom = height - y - up, height - y
        if up > SLACK:
            downs += [Rule(x, top, bottom), Rule(x + wide, top, bottom)]
        if wide > SLACK:
            acrosses += [Rule(top, x, x + wide), Rule(bottom, x, x + wide)]
    xs = _list_borders(downs)
    spanning = [rule for rule in acrosses if any(abs(rule.start - x) <= SLACK or rule.start < x < rule.end for x in xs)]
    ys = _list_borders(spanning)  # not what underlines a word
    origins: dict[tuple[int, int], tuple[int, int]] = {}
    for row, column in product(range(len(ys) + 1), range(len(xs) + 1)):
        origins[row, column] = row, column
        if 0 < row < len(ys) and 0 < column < len(xs):
            if column > 1 and not _is_ruled(downs, xs[column - 1], (ys[row - 1] + ys[row]) / 2):
                origins[row, column] = origins[row, column - 1]
            elif row > 1 and not _is_ruled(acrosses, ys[row - 1], (xs[column - 1] + xs[column]) / 2):
                origins[row, column] = origins[row - 1, column]
    cells: defaultdict[tuple[int, int], list[Span]] = defaultdict(list)
    for span in spans:
        row = bisect(ys, span.base - span.size / 3)
        places = [span.left + middle for middle in _place_letters(span.drawn)]
        owners = [origins[row, bisect(xs, place)] for place in places]
        for cell in dict.fromkeys(owners):  # in a tight table, the texts of two cells come as one
            start, end = owners.index(cell), len(owners) - owners[::-1].index(cell)
            left, right = places[start] if start else span.left, places[end - 1] if owners[end:] else span.right
            cells[cell].append(span._replace(text=span.text[start:end], left=left, right=right))
    rows, columns = sorted({row for row, _ in cells}), sorted({column for _, column in cells})
    return tuple(tuple(_read_cell(cells[origins[row, column]]) for column in columns) for row in rows)


def _is_ruled(rules: Sequence[Rule], place: float, along: float) -> bool:
    return any(abs(rule.place - place) <= SLACK and rule.start <= along <= rule.end for rule in rules)


def _read_cell(spans: Sequence[Span]) -> str:
    runs = _group_spans(sorted(spans, key=lambda span: span.drawn.sequence))
    return join_lines([_join_spans(run, 0, 1, "").text for run in runs]).strip()


def join_lines(texts: Sequence[str]) -> str:
    """A hyphen between lower-case letters at a line's end is taken for a word's division, unless that has others."""
    joined = re.sub(r"(?<![\w-])(\w+[a-zß-ÿ])[-‐]\n(?=[a-zß-ÿ]++(?!-))|\xad\n|(?<=\w[-–])\n", r"\1", "\n".join(texts))
    return re.sub(r"(.?)\n", lambda end: end[1] + " " * (not is_unspaced(end[1])), joined)
