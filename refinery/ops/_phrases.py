"""The phrases that a response has replaced, cut or added between words that it has kept. A cross-encoder passes a
sentence if most of it follows, so it takes "native" for "endemic"."""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from difflib import SequenceMatcher
from itertools import pairwise

from refinery.checks.names import FUNCTION_WORDS
from refinery.ops._alignment import Passage
from refinery.ops._claims import STEM, part_words, split_words

PHRASE_WORDS = 4
"""A longer change has mostly rebuilt its sentence."""
MIN_CONTEXT = 2
"""The unchanged tokens on either side, for a phrase to fit back in."""
_PLAIN = re.compile(r"(?:[^\W\d]|[ ,'’])*")
_SYNTAX = re.compile(r"ing\b|\b(?:which|that|who|and|is|are|was|were)\b")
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

    @property
    def is_reversible(self) -> bool:
        """Not if it has a number, a mark whose partner may stand elsewhere, or builds its clause otherwise."""
        is_rebuilt = set(_SYNTAX.findall(self.response)) != set(_SYNTAX.findall(self.reference))
        return _PLAIN.fullmatch(self.reference + self.response) is not None and not is_rebuilt

    def revert(self, response: str) -> str:
        return response[: self.start] + self.reference + response[self.start + len(self.response) :]


def list_replacements(passage: Passage) -> Iterator[Replacement]:
    """Yield those that lose or bring a content word, and move none within the passage."""
    old, new = list(_TOKEN.finditer(passage.reference)), list(_TOKEN.finditer(passage.response))
    had, has = [each[0].lower() for each in old], [each[0].lower() for each in new]
    blocks = SequenceMatcher(None, had, has).get_matching_blocks()[:-1]
    lost, brought = _compare_stems(passage.reference, passage.response)
    for left, right in pairwise(each for each in blocks if each.size > 1 or had[each.a] not in FUNCTION_WORDS):
        i, j = left.a + left.size, left.b + left.size
        reference = passage.reference[old[i - 1].end() : old[right.a].start()]
        response = passage.response[new[j - 1].end() : new[right.b].start()]
        gone, come = _compare_stems(reference, response)
        if (gone or come) and gone <= lost and come <= brought and max(right.a - i, right.b - j) <= PHRASE_WORDS:
            yield Replacement(reference, response, new[j - 1].end(), min(left.size, right.size))


def _compare_stems(reference: str, response: str) -> tuple[Counter[str], Counter[str]]:
    """Return the content words that are lost, and those that are brought. Each occurrence counts."""
    had, has = (
        Counter(word[:STEM] for word in split_words(part_words(text)) if word.isalpha() and word not in FUNCTION_WORDS)
        for text in (reference, response)
    )
    return had - has, has - had
