"""How much of an answer a question has to be trained on, so that it chooses that answer."""

from collections.abc import Iterable, Sequence
from itertools import pairwise, takewhile

from refinery.text.words import cut_at_spaces

OPENING_WORDS = 1


def find_openings(answers: Iterable[str]) -> dict[str, str]:
    """Return the start of each answer: the first word that sets it apart from all others, and OPENING_WORDS more. The
    question decides no more than that, and the rest follows from it."""
    parts = sorted((cut_at_spaces(answer), answer) for answer in set(answers))
    shared = [0, *(_count_shared(one, other) for (one, _), (other, _) in pairwise(parts)), 0]
    openings = {}
    for (own, answer), before, after in zip(parts, shared, shared[1:], strict=False):
        length = max(before, after) + 1 + OPENING_WORDS
        openings[answer] = "".join(own[:length]) if length < len(own) else answer
    return openings


def _count_shared(one: Sequence[str], other: Sequence[str]) -> int:
    return sum(takewhile(bool, map(str.__eq__, one, other, strict=False)))
