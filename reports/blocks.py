"""The blocks that sections are made of. HTML, Markdown, LaTeX and the terminal all render them.

A block holds plain text only, never markup. Row texts, names and prompts are untrusted: the formats escape them.
"""

import itertools
import re
import unicodedata
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal, Self

# ---- text


@dataclass(frozen=True)
class Strong:
    """Emphasised text."""

    text: str


@dataclass(frozen=True)
class Mono:
    """A name, a digest or a command, shown verbatim in a fixed-width face."""

    text: str


@dataclass(frozen=True)
class See:
    """The name of a heading in the report; a link to it where the format has links."""

    text: str


@dataclass(frozen=True)
class Aside:
    """A few words that qualify those before them; the page sets them smaller, and keeps them on one line."""

    text: str


Span = str | Strong | Mono | See | Aside
Text = Span | Sequence[Span]
"""A span, or several without a space between them."""


def spans(text: Text) -> list[Span]:
    return [text] if isinstance(text, Span) else list(text)


def plain(text: Text) -> str:
    """The text without its emphasis."""
    return "".join(span if isinstance(span, str) else span.text for span in spans(text))


def listed(names: Sequence[str]) -> list[Span]:
    """Names with commas between them."""
    found: list[Span] = []
    for name in names:
        found += [", ", Mono(name)]
    return found[1:]


LIMIT = 4000
"""Maximum characters of a row's text in a report; the store has the full text."""

_UNSHOWABLE = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\ud800-\udfff\ufffe\uffff]")
_REORDERING = re.compile("[\u202a-\u202e\u2066-\u2069]")


def clean(text: str) -> str:
    """Replace each character that HTML forbids, or that reorders the surrounding text, with a visible mark."""
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    return _REORDERING.sub("\u241b", _UNSHOWABLE.sub("\ufffd", text))


def abridge(text: str, characters: int) -> str:
    """Return the text with a mark where it is cut."""
    short, left = shorten(text, characters)
    return f"{short} […]" if left else short


def shorten(text: str, limit: int = LIMIT) -> tuple[str, int]:
    """The first `limit` characters, and how many were left out. A letter keeps its combining marks."""
    if len(text) <= limit:
        return text, 0
    end = limit
    while end > limit - 20 and (
        unicodedata.combining(text[end]) or text[end] in "\u200d\ufe0f" or text[end - 1] == "\u200d"
    ):
        end -= 1
    return text[:end], len(text) - end


def slug(text: str) -> str:
    """An id for a heading: lower-case ASCII letters, digits and hyphens."""
    return re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-") or "section"


def numbered(name: str, taken: Container[str], first: int = 2) -> str:
    """Return the name with the lowest numeric suffix that makes it unique."""
    return next(each for number in itertools.count(first) if (each := f"{name}-{number}") not in taken)


# ---- blocks


@dataclass(frozen=True)
class Heading:
    """Level 2 opens a section and appears in the table of contents; levels 3 and 4 divide the section."""

    text: str
    level: int = 2


@dataclass(frozen=True)
class Paragraph:
    """A paragraph: a text, or a list of texts, `Mono` and `Strong`."""

    text: Text
    kind: Literal["plain", "lead", "note", "warning"] = "plain"
    """lead: the main finding; note: how to read nearby content; warning: a caveat that the reader must not miss."""


@dataclass(frozen=True)
class Bullets:
    """A bulleted list."""

    items: Sequence[Text]
    kind: Literal["plain", "lead"] = "plain"


Cells = dict[str, Text]
"""A table row: maps column title to cell."""


@dataclass(frozen=True)
class Column:
    title: str
    align: Literal["left", "right"] = "left"


@dataclass(frozen=True)
class Table:
    """Each of `rows` holds one formatted cell per column; the first column names the row."""

    columns: Sequence[Column]
    rows: Sequence[Sequence[Text]]
    caption: str = ""
    note: str = ""
    name: str = ""
    """The name of its CSV file and its LaTeX label; by default derived from the caption or the heading."""

    def __post_init__(self) -> None:
        for row in self.rows:
            if len(row) != len(self.columns):
                titles = ", ".join(column.title for column in self.columns)
                raise ValueError(f"a row of {len(row)} cells in a table of {len(self.columns)} columns: {titles}")
            for column, cell in zip(self.columns, row, strict=True):
                if not isinstance(cell, Span | Iterable):
                    raise TypeError(f'column "{column.title}" holds {cell!r}, not text: format it with reports.numbers')

    @classmethod
    def of(
        cls, rows: Sequence[Cells], caption: str = "", note: str = "", name: str = "", *, words: Sequence[str] = ()
    ) -> Self:
        """Build a table from dict rows. The first column and those in `words` are text (left-aligned); the others are
        numbers. Missing cells are empty."""
        titles = list(dict.fromkeys(title for row in rows for title in row))
        columns = [Column(title, "left" if title in (*titles[:1], *words) else "right") for title in titles]
        return cls(columns, [[row.get(title, "") for title in titles] for row in rows], caption, note, name)


Drawing = Callable[[str, str, str], str]
"""Renders a chart (see reports/charts/svg.py). Takes an id that is unique in the page, a title and a description;
returns two SVG elements, for a page and for a phone, which are inserted unescaped."""


@dataclass(frozen=True)
class Figure:
    """A chart with its underlying numbers; `chart` is None if matplotlib is not installed."""

    title: str
    description: str
    """What the chart shows, for a reader who cannot see it."""
    chart: Drawing | None
    data: Table
    caption: str = ""
    marks: str = ""
    """How to read the chart; shown only if it is drawn."""
    file: str = ""
    """The SVG file that Markdown shows in place of `data`."""


@dataclass(frozen=True)
class Code:
    """Verbatim text."""

    text: str
    language: str = ""
    copy: bool = False
    """Whether the page shows a copy button."""


@dataclass(frozen=True)
class Side:
    """Texts next to each other, each under its label: (label, text, remark)."""

    columns: Sequence[tuple[str, str, str]]
    is_brief: bool = False
    """Each text is one line, so Markdown lists them."""


@dataclass(frozen=True)
class Item:
    """One benchmark item; `answers` and `values` are in the order of the arms, the base first."""

    id: str
    prompt: str
    target: str
    answers: Sequence[str]
    values: Sequence[float]
    """From 0, wrong, to 1, right."""


@dataclass(frozen=True)
class ItemSet:
    """The items of one benchmark that an arm lost or gained."""

    name: str
    kind: str
    total: int
    """The number of items in the benchmark."""
    changed: int
    """How many were lost or gained; `items` holds some of them."""
    items: Sequence[Item]


@dataclass(frozen=True)
class Explorer:
    """Browsable items: the HTML page shows any two arms side by side; the other formats show `counts`."""

    arms: Sequence[str]
    """The base first."""
    sets: Sequence[ItemSet]
    counts: Table
    """How many items each arm lost and gained, and how many of them are in `sets`."""


@dataclass(frozen=True)
class Details:
    """Collapsible blocks."""

    summary: Text
    blocks: Sequence[Block] = field(default_factory=list)
    open: bool = False


Block = Heading | Paragraph | Bullets | Table | Figure | Code | Side | Explorer | Details
"""Any part of a section."""


def lowered(block: Block) -> Block:
    """Adapt a block for a report of several specs: demote headings by one level and remove links to headings, which are
    no longer unique."""

    def unlinked(text: Text) -> list[Span]:
        return [span.text if isinstance(span, See) else span for span in spans(text)]

    match block:
        case Heading():
            return replace(block, level=min(4, block.level + 1))
        case Details():
            return replace(block, blocks=[lowered(one) for one in block.blocks])
        case Figure():
            return replace(block, file="")
        case Paragraph():
            return replace(block, text=unlinked(block.text))
        case Bullets():
            return replace(block, items=list(map(unlinked, block.items)))
    return block
