"""The places in which a rewrite differs from its reference, of which each can be taken back by itself."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from difflib import SequenceMatcher
from itertools import accumulate

from refinery.checks.faithfulness.claims import part_words
from refinery.ops._constrained.content_words import read_senses
from refinery.text.words import common_subsequence, words

CONTEXT = 1
"""Changes with at most twice as many words between them belong together: "let you go", "allow you to go"."""
_UNIT = re.compile(r"\s*(?:\w+|\S)")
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
    old, new = _UNIT.findall(reference.rstrip()), _UNIT.findall(response.rstrip())
    old_places, new_places = (list(accumulate(map(len, units), initial=0)) for units in (old, new))
    old_keys, new_keys = ([_SPACES.sub(" ", unit) for unit in units] for units in (old, new))
    for group in SequenceMatcher(None, old_keys, new_keys, autojunk=False).get_grouped_opcodes(CONTEXT):
        changes = [opcode for opcode in group if opcode[0] != "equal"]
        (_, i, _, j, _), (_, _, k, _, m) = changes[0], changes[-1]
        spans = range(old_places[i], old_places[k]), range(new_places[j], new_places[m])
        if _stands_alone(hunk := Hunk("".join(old[i:k]), "".join(new[j:m]), *spans)):
            yield hunk


def _stands_alone(hunk: Hunk) -> bool:
    """Words that one side lacks may have moved. A mark that is mended or spelt out should be so throughout, and
    lines that ran together should stay apart."""
    is_of_marks = not hunk.changed_words or (hunk.old and not words(hunk.old))
    is_even = len(read_senses(hunk.old)) == len(read_senses(hunk.new))
    is_parted = part_words(hunk.old) != hunk.old or (hunk.old[:1].isalnum() and not hunk.new[:1].isalnum())
    return is_even and not is_of_marks and not is_parted and not _LAYOUT.search(hunk.old + hunk.new)


def revert_hunks(response: str, hunks: Iterable[Hunk]) -> str:
    for hunk in sorted(hunks, key=lambda hunk: -hunk.new_span.start):
        response = response[: hunk.new_span.start] + hunk.old + response[hunk.new_span.stop :]
    return response
