"""The answers' style: mark-up, lists, code, worked steps, hedges, first person. Word markers are English only."""

import re

import numpy as np

from refinery.diagnostics._numbers import Meanings, Row, side_rows
from refinery.diagnostics._pairs import Pairs

VERSION = 2
NEEDS, USES, LIBRARIES = (), (), ()

LIMIT = 10_000
"""Pairs read at most: a share is then known to within one point."""

MARKERS = {
    "headings": ("Markdown headings", r"(?m)^#{1,6} [^\n]*?[^\W\d_]"),  # words: "#### 42" ends a solution
    "bold": ("bold text", r"\*\*(?=\S)[^*\n]+(?<=\S)\*\*"),
    "bullets": ("bulleted lists", r"(?m)^[ \t]*[-*•] +\S"),
    "numbered": ("numbered lists", r"(?m)^[ \t]*\d{1,2}[.)] +\S"),
    "code": ("code", r"```|`[^`\n]+`"),
    "tables": ("tables", r"(?m)^[ \t]*\|.*\|[ \t]*$"),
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
"""Maps each marker's name to (description, regex)."""

MEANINGS: Meanings = {
    f"{name}_change": (f"answers with {words}, change", "Above 0: the model will learn to do it more.")
    for name, (words, _) in MARKERS.items()
}


def measure(pairs: Pairs, *, seed: int = 0) -> list[Row]:
    """Rows of the family "style": for each of MARKERS the share of references and of responses that hold it
    (<name>_raw, <name>_refined, Wilson intervals) and the mean paired difference (<name>_change, t interval)."""
    chosen = pairs.sample(LIMIT, seed)
    rows: list[Row] = []
    for name, (_, pattern) in MARKERS.items():
        raw = np.array([bool(re.search(pattern, pair.raw)) for pair in chosen], dtype=bool)
        refined = np.array([bool(re.search(pattern, pair.refined)) for pair in chosen], dtype=bool)
        rows += side_rows("style", name, raw, refined)
    return rows
