"""The places in which a rewrite differs from its reference, of which each can be taken back by itself."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from difflib import SequenceMatcher
from itertools import accumulate, pairwise

from refinery.ops._constrained.thesaurus import read_senses
from refinery.text.words import common_subsequence, find_pieces, words

CONTEXT = 1
"""Changes with at most twice as many words between them belong together: "let you go", "allow you to go"."""
_SPACES = re.compile(r"[^\S\n]+")
_LAYOUT = re.compile(r"[\n*`\"“”()\[\]{}]")
"""It comes in pairs, or in every item of a list."""


@dataclass(frozen=True, slots=True)
class Hunk:
    old: str
    new: str
    old_span: range
    new_span: range

    @property
    def changed_words(self) -> int:
        """Of both sides."""
        old, new = words(self.old), words(self.new)
        return len(old) + len(new) - 2 * common_subsequence(old, new)


def list_hunks(reference: str, response: str) -> Iterator[Hunk]:
    old, new = _cut_units(reference), _cut_units(response)
    old_places, new_places = (list(accumulate(map(len, units), initial=0)) for units in (old, new))
    old_keys, new_keys = ([_SPACES.sub(" ", unit) for unit in units] for units in (old, new))
    for group in SequenceMatcher(None, old_keys, new_keys, autojunk=False).get_grouped_opcodes(CONTEXT):
        changes = [opcode for opcode in group if opcode[0] != "equal"]
        (_, i, _, j, _), (_, _, k, _, m) = changes[0], changes[-1]
        spans = range(old_places[i], old_places[k]), range(new_places[j], new_places[m])
        if _stands_alone(hunk := Hunk("".join(old[i:k]), "".join(new[j:m]), *spans)):
            yield hunk


def _cut_units(text: str) -> list[str]:
    """Each word or mark after its white space."""
    return [text[start:end] for start, end in pairwise([0, *(piece.end() for piece in find_pieces(text))])]


def _stands_alone(hunk: Hunk) -> bool:
    """Words that one side lacks may have moved. A mark that is mended or spelt out should be so throughout."""
    is_of_marks = not hunk.changed_words or (hunk.old and not words(hunk.old))
    is_even = len(read_senses(hunk.old)) == len(read_senses(hunk.new))
    return is_even and not is_of_marks and not _LAYOUT.search(hunk.old + hunk.new)


def revert_hunks(response: str, hunks: Iterable[Hunk]) -> str:
    for hunk in sorted(hunks, key=lambda hunk: -hunk.new_span.start):
        response = response[: hunk.new_span.start] + hunk.old + response[hunk.new_span.stop :]
    return response
