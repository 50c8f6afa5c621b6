"""The answers' style: mark-up, lists, code, worked steps, hedges, first person. Word markers are English only."""

import re
from collections.abc import Callable

import numpy as np

from refinery.diagnostics._numbers import Meanings, Row, side_rows
from refinery.diagnostics._pairs import Pairs
from refinery.text.markdown import CODE, find_list_marks, read_blocks

VERSION = 3
NEEDS, USES, LIBRARIES = (), (), ()

LIMIT = 10_000
"""Pairs read at most: a share is then known to within one point."""


def _has_heading(text: str) -> bool:
    """With words: "#### 42" ends a solution."""
    return "#" in text and any(any(map(str.isalpha, text[start:end])) for _, start, end in read_blocks(text, "heading"))


MARKERS: dict[str, tuple[str, str | Callable[[str], object]]] = {
    "headings": ("Markdown headings", _has_heading),
    "bold": ("bold text", r"\*\*(?=\S)[^*\n]+(?<=\S)\*\*"),
    "bullets": ("bulleted lists", lambda text: find_list_marks(text, ["bullet"])),
    "numbered": ("numbered lists", lambda text: find_list_marks(text, ["number"])),
    "code": ("code", lambda text: "```" in text or CODE.search(text)),
    "tables": ("tables", lambda text: "|" in text and read_blocks(text, "table")),
    "steps": (
        "words of worked steps (first, then, therefore)",
        r"(?i)\bstep \d|\b(?:first|second|third)(?:ly)?,|\b(?:next|then|finally|therefore|thus),",
    ),
    "hedges": (
        "hedges (might, perhaps, typically)",
        r"(?i)\b(?:might|may|perhaps|possibly|probably|seems?|likely|could be|i think|i believe|generally|typically)\b",
    ),
    "first_person": ("the first person", r"\b(?:I|I['’](?:m|ve|d|ll)|[Mm]e|[Mm]y|[Ww]e|[Oo]ur)\b"),
    "courtesy": (
        "a courteous opening (Sure, Here is)",
        r"(?i)\A\W*(?:sure|certainly|of course|absolutely|great|here(?: is|['’]s| are))\b",
    ),
    "refusals": (
        "apologies and refusals",
        r"(?i)\b(?:i(?:['’]m| am) sorry|i can(?:no|['’])t|as an ai|i(?:['’]m| am) unable)\b",
    ),
    "questions": ("questions", r"\?(?=\s|$)"),
    "exclamations": ("exclamation marks", r"!(?=\s|$)"),
}
"""Maps each marker's name to (description, regex or test)."""

MEANINGS: Meanings = {
    f"{name}_change": (f"answers with {words}, change", "Above 0: the model will learn to do it more.")
    for name, (words, _) in MARKERS.items()
}


def measure(pairs: Pairs, *, seed: int = 0) -> list[Row]:
    """Rows of the family "style": for each of MARKERS the share of references and of responses that hold it
    (<name>_raw, <name>_refined, Wilson intervals) and the mean paired difference (<name>_change, t interval)."""
    chosen = pairs.sample(LIMIT, seed)
    rows: list[Row] = []
    for name in MARKERS:
        raw = np.array([has_marker(pair.raw, name) for pair in chosen], dtype=bool)
        refined = np.array([has_marker(pair.refined, name) for pair in chosen], dtype=bool)
        rows += side_rows("style", name, raw, refined)
    return rows


def has_marker(text: str, name: str) -> bool:
    _, marker = MARKERS[name]
    return bool(re.search(marker, text) if isinstance(marker, str) else marker(text))
