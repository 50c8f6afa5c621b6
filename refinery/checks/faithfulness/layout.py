"""Whether lists, tables, code and a closing line keep their form, and steps and cells their places."""

import re
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from itertools import combinations
from statistics import median
from typing import Literal

from refinery.checks.faithfulness.records import Doubt, Leeway, Texts
from refinery.text.grammar import FUNCTION_WORDS
from refinery.text.literals import read_literals
from refinery.text.markdown import find_list_marks, read_blocks, split_cells, strip_list_marks
from refinery.text.sentences import is_finished
from refinery.text.stems import read_stems, stem_word
from refinery.text.words import count, words

Part = Literal["lists", "tables", "code", "closing_line"]
Table = list[list[str]]

SAME_CELL = 0.5
"""The share of their words that two cells have in common, from which one may be the other."""
CLOSING_WORDS = 8
_CLOSING = re.compile(
    r"(?P<mark>####|--|—|<\w+>)|.*(?P<box>\\boxed)|\W*(?P<label>[^\W\d]+(?: [^\W\d]+){0,2})[* ]{0,2}(?::\**\s|：)"
)
"""A result, a signature or a labelled line, such as "Source: ..."."""


def find_changed_layout(texts: Texts, parts: Collection[Part], leeway: Leeway) -> Doubt | None:
    """Where details may be dropped, so may items, rows and code."""
    keeps: dict[Part, Callable[[Texts, Leeway], bool]] = {
        "lists": _keeps_lists,
        "tables": _keeps_tables,
        "code": _keeps_code,
        "closing_line": _keeps_closing_line,
    }
    changed = next((part for part in parts if not keeps[part](texts, leeway)), None)
    return changed and Doubt("changed_layout", "changed", "", changed.replace("_", " "))


def _fits_count(had: int, has: int, leeway: Leeway) -> bool:
    return has == had or (leeway.may_drop and 0 < has < had) or (leeway.may_add and has > had)


def _keeps_lists(texts: Texts, leeway: Leeway) -> bool:
    had, has = (
        Counter(mark.style == "bullet" for mark in find_list_marks(text)) for text in (texts.reference, texts.response)
    )
    return had.total() < 2 or all(_fits_count(had[kind], has[kind], leeway) for kind in had)


def _keeps_tables(texts: Texts, leeway: Leeway) -> bool:
    had, has = _read_tables(texts.reference), _read_tables(texts.response)
    same = (len(old[0]) == len(new[0]) and _fits_count(len(old), len(new), leeway) for old, new in zip(had, has))  # noqa: B905
    return len(has) >= len(had) and all(same)


def _keeps_code(texts: Texts, leeway: Leeway) -> bool:
    had, has = (read_literals(text, "code") for text in (texts.reference, texts.response))
    return had <= has or (leeway.may_drop and has <= had)


def _keeps_closing_line(texts: Texts, leeway: Leeway) -> bool:
    """A closing line has a mark, or is a few words that stand apart and make no sentence, such as a name."""
    (body, _, last), (new_body, _, new_last) = (
        text.strip().rpartition("\n") for text in (texts.reference, texts.response)
    )
    if not body or find_list_marks(last) or last.lstrip().startswith(("|", "```")):
        return True
    if closing := _read_closing(last.strip(), leeway):
        return closing == _read_closing(new_last.strip(), leeway)
    stands_apart = is_finished(body) or body.rstrip("\r").endswith(("\n", ","))
    if stands_apart and not is_finished(last) and count(last) <= CLOSING_WORDS:
        return bool(new_body) and not is_finished(new_last)
    return True


def _read_closing(line: str, leeway: Leeway) -> str | None:
    """Return what marks the line. A label may be translated."""
    if not (found := _CLOSING.match(line)):
        return None
    return found["mark"] or found["box"] or (":" if leeway.is_translation else found["label"].strip().casefold())


def _read_tables(text: str) -> list[Table]:
    """Without the line under the header."""
    tables = (text[block.start : block.end].strip().splitlines() for block in read_blocks(text, "table"))
    cells = lambda line: split_cells(line.strip().removeprefix("|").removesuffix("|"))  # noqa: E731
    return [list(map(cells, [lines[0], *lines[2:]])) for lines in tables] if "|" in text else []


def find_moved_step(texts: Texts) -> Doubt | None:
    """Return a numbered step that comes before an earlier one. A step stands where the words stand that it alone has,
    so the response need not be a list."""
    marks = find_list_marks(texts.reference, ("number", "step"))
    steps = [texts.reference[mark.end :].strip().partition("\n")[0] for mark in marks]
    if len(steps) < 2:
        return None
    had = Counter(_list_stems(texts.reference))
    said = _list_stems(texts.response)
    places = {stem: place for place, stem in enumerate(said) if had[stem] == 1 == said.count(stem)}
    anchors = [(step, [places[stem] for stem in read_stems(step) if stem in places]) for step in steps]
    located = [(step, median(found)) for step, found in anchors if found]
    moved = next((later for (_, first), (later, second) in combinations(located, 2) if second < first), None)
    return Doubt("moved_step", "changed", moved) if moved else None


def _list_stems(text: str) -> list[str]:
    return [stem_word(word) for word in words(strip_list_marks(text)) if word not in FUNCTION_WORDS]


def find_moved_cell(texts: Texts) -> Doubt | None:
    """Return a row with a cell that is more like another of the reference's cells than like the one in its place."""
    for old, new in zip(_read_tables(texts.reference), _read_tables(texts.response), strict=False):
        if any(len(row) != len(old[0]) for row in (*old, *new)):
            continue
        for row, original in zip(new, _pair_rows(old, new), strict=True):
            for cell, own in zip(row, original, strict=True):
                likeness = _compare_cells(cell, own)
                nearest = max(_compare_cells(cell, other) for each in old for other in each) if likeness < 1 else 1
                if nearest > likeness and nearest >= SAME_CELL:
                    return Doubt("moved_cell", "contradicted", f"|{'|'.join(row)}|", cell.strip())
    return None


def _pair_rows(old: Table, new: Table) -> Sequence[list[str]]:
    """Return the reference's row for each new one: by place, or by its first cell if rows were added or dropped."""
    if len(old) == len(new):
        return old
    return [max(old, key=lambda each: _compare_cells(row[0], each[0])) for row in new]


def _compare_cells(first: str, second: str) -> float:
    """A cell without words may be a tick or a cross."""
    one, other = (set(words(cell)) or {cell.strip()} for cell in (first, second))
    return len(one & other) / len(one | other)
