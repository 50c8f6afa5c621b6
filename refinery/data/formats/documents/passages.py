"""Cut a document's blocks into passages. None spans two sections, so an edit changes only its own section's."""

import math
import re
from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

from refinery.data import limits
from refinery.text.sentences import cut_sentences, is_finished
from refinery.text.words import estimate_words

HEADING_WORDS = 8
"""Of a line that is taken for a heading in a document without any."""
WHOLE_WORDS = 200
"""A paragraph, a table or a list up to this length is not cut for its words."""
TABLE_ROWS = 10
"""In a passage, since a writer is asked for at most ten direct questions on it."""


class Unreadable(Exception):
    """Its text is the cause and the cure, without the file's name."""


class Block(NamedTuple):
    kind: Literal["title", "heading", "paragraph", "table", "list", "code", "unread"]
    """title: that of the file's properties. unread: why a part of it is missing."""
    text: str
    level: int = 0
    """Of a heading."""


def check_unpacked(size: int) -> None:
    if size > limits.PROSE_BYTES:
        limit = limits.megabytes(limits.PROSE_BYTES)
        raise Unreadable(f"too large: its text and markup unpack to more than the limit of {limit}; split it")


def cut_passages(blocks: Sequence[Block], name: str, max_words: int) -> Iterator[tuple[str, str]]:
    """Yield (the title and the headings above it, text). `name` stands in for a title."""
    name = next((block.text for block in blocks if block.kind == "title"), name.replace("_", " "))
    blocks = _find_headings([block for block in blocks if block.kind not in ("title", "unread")])
    headings = [block for block in blocks if block.kind == "heading"]
    has_title = bool(headings) and all(each.level > headings[0].level for each in headings[1:])
    above, section = [Block("title", headings[0].text if has_title else name, -1)], list[Block]()
    for block in [*blocks, Block("heading", "")]:
        if block.kind != "heading":
            section.append(block)
            continue
        path = " > ".join(dict.fromkeys(each.text for each in above))
        yield from ((path, "\n\n".join(texts)) for texts in _pack(_list_units(section, max_words), max_words))
        above, section = [*(each for each in above if each.level < block.level), block], []


def _find_headings(blocks: list[Block]) -> list[Block]:
    """In plain text, or where headings were only made bold, one is a short line without a stop before longer text."""
    if any(block.kind == "heading" for block in blocks):
        return blocks
    are_short = [
        block.kind == "paragraph"
        and estimate_words(block.text) <= HEADING_WORDS
        and not (block.text[0].islower() or is_finished(block.text) or block.text.endswith((":", ",", ";")))
        for block in blocks
    ]
    are_headings = [
        short and not following for short, following in zip(are_short, [*are_short[1:], True], strict=False)
    ]
    has_title = are_short[:1] == [True] and not all(are_short)
    return [
        Block("heading", block.text, 1 + bool(index)) if are_headings[index] or (has_title and not index) else block
        for index, block in enumerate(blocks)
    ]


def _list_units(section: Sequence[Block], max_words: int) -> list[str]:
    """Return the texts between which a passage may end. A line that ends in a colon stays with what it announces,
    and with each part of a table or a list."""
    units: list[str] = []
    for block in section:
        pieces = _cut_block(block, max(max_words, WHOLE_WORDS))
        if units and units[-1].endswith((":", "：")) and (block.kind != "paragraph" or "\n\n" not in units[-1]):
            lead = units.pop()
            again = "" if block.kind == "paragraph" else lead.rpartition("\n\n")[2] + "\n\n"
            pieces = [f"{lead}\n\n{pieces[0]}", *(again + piece for piece in pieces[1:])]
        units += pieces
    return units


def _cut_block(block: Block, max_words: int) -> list[str]:
    if block.kind == "table":
        names, rule, *rows = block.text.split("\n")
        return ["\n".join([names, rule, *part]) for part in _pack(rows, max_words)]
    if block.kind == "code" or estimate_words(block.text) <= max_words:
        return [block.text]
    if block.kind == "list":
        return ["\n".join(items) for items in _pack(re.split(r"\n(?! )", block.text), max_words)]
    sentences = [part for each in cut_sentences(block.text) for part in _cut_endless(each, max_words)]
    return ["".join(each).strip() for each in _pack(sentences, max_words)]


def _cut_endless(sentence: str, max_words: int) -> list[str]:
    """A transcript may have no full stop. It is cut at spaces, if it has any."""
    size = estimate_words(sentence)
    if size <= max_words:
        return [sentence]
    width = math.ceil(len(sentence) / size * max_words / 10)
    return re.findall(rf"(?s).{{1,{width}}}(?:\s|\Z)|.{{1,{width}}}[^\s]{{0,40}}\s?", sentence)


def _measure(text: str, max_words: int) -> float:
    """In words. A table's row counts as at least its share of a passage."""
    rows = len(re.findall(r"^\| ", text, re.MULTILINE)) - 2 * text.count("\n| --- ")
    return max(estimate_words(text), rows * max_words / TABLE_ROWS)


def _pack(texts: Sequence[str], max_words: int) -> Iterator[list[str]]:
    """Yield runs of about equal length, so that no last sentence is left without its context."""
    sizes = [_measure(text, max_words) for text in texts]
    even = sum(sizes) / max(1, math.ceil(sum(sizes) / max_words))
    run, filled = list[str](), 0.0
    for text, size in zip(texts, sizes, strict=True):
        if run and (filled + size > max_words or filled >= even):
            yield run
            run, filled = [], 0.0
        run.append(text)
        filled += size
    if run:
        yield run
