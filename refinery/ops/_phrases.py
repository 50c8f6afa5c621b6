"""The phrases that a response has replaced or cut between words that it has kept. A cross-encoder passes a
sentence if most of it follows, so it takes "native" for "endemic"."""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from difflib import SequenceMatcher
from itertools import pairwise

from refinery.checks.names import FUNCTION_WORDS
from refinery.ops._alignment import Passage
from refinery.ops._claims import STEM, part_words, read_parted_stems, read_stems, split_sentences, split_words

PHRASE_WORDS = 4
"""A longer change has mostly rebuilt its sentence."""
CLAUSE_WORDS = 3
"""The content words that a stretch must lose, beyond those that it brings, to have lost a statement."""
_TOKEN = re.compile(r"\w+(?:['’]\w+)?|[^\w\s,]")


@dataclass(frozen=True, slots=True)
class Replacement:
    """What stands between the same two stretches of both texts, with its spaces and commas."""

    reference: str
    response: str
    start: int
    """In the passage's response."""
    context: int
    """The tokens of the shorter stretch."""


def list_replacements(passage: Passage) -> Iterator[Replacement]:
    """Yield those that lose a content word, and move none within the passage."""
    old, new = list(_TOKEN.finditer(passage.reference)), list(_TOKEN.finditer(passage.response))
    had, has = [each[0].lower() for each in old], [each[0].lower() for each in new]
    blocks = SequenceMatcher(None, had, has).get_matching_blocks()[:-1]
    lost, brought = _compare_stems(passage.reference, passage.response)
    for left, right in pairwise(each for each in blocks if each.size > 1 or had[each.a] not in FUNCTION_WORDS):
        i, j = left.a + left.size, left.b + left.size
        reference = passage.reference[old[i - 1].end() : old[right.a].start()]
        response = passage.response[new[j - 1].end() : new[right.b].start()]
        gone, come = _compare_stems(reference, response)
        if gone and gone <= lost and come <= brought and max(right.a - i, right.b - j) <= PHRASE_WORDS:
            yield Replacement(reference, response, new[j - 1].end(), min(left.size, right.size))


def list_lost_clauses(passage: Passage) -> Iterator[str]:
    """Yield each stretch of the reference that is gone from its passage. New words elsewhere do not make up for it, nor
    does a question or another sentence that has its words."""
    sides = split_sentences(passage.reference), split_sentences(passage.response)
    copied = set(sides[0]) & set(sides[1])
    reference, response = (" ".join(each for each in side if each not in copied) for side in sides)
    old, new = split_words(part_words(reference)), split_words(part_words(response))
    if not new:  # a whole sentence may only have repeated another
        return
    had, has = read_parted_stems(reference), read_parted_stems(response)
    for _, i, k, j, m in SequenceMatcher(None, old, new).get_opcodes():
        clause = " ".join(old[i:k])
        lost = {stem for stem in read_stems(clause) - has if len(stem) > 1}
        brought = read_stems(" ".join(new[j:m])) - had
        is_cut_conjunct = clause.startswith("and ") and j == m and bool(lost)
        if is_cut_conjunct or len(lost) - len(brought) >= CLAUSE_WORDS:
            yield clause


def _compare_stems(reference: str, response: str) -> tuple[Counter[str], Counter[str]]:
    """Return the content words that are lost, and those that are brought. Each occurrence counts."""
    had, has = (
        Counter(word[:STEM] for word in split_words(part_words(text)) if word.isalpha() and word not in FUNCTION_WORDS)
        for text in (reference, response)
    )
    return had - has, has - had
