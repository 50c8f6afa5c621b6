"""Find benchmark items inside longer texts, by their sequences of words (n-grams).

An item is known by the n-grams that no other item has, so that an instruction or a passage which the items share does
not make every row with the same template a match.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Sequence

from refinery.text.words import ngrams, words

SIZE = 8
"""Words of an n-gram."""
SHORTEST = 5
"""A line of this many words or more, but fewer than SIZE, is one n-gram. Shorter ones occur anywhere by chance."""

Gram = tuple[str, ...]

_OPERATOR = re.compile(r"(?<=\d) ?([-+*/×÷^]) ?(?=\d)")
_CHOICE = re.compile(r"\(?[a-j][.):] ")


def _tokens(text: str) -> list[str]:
    """Words, and the operators between numbers: 3 + 4 is not 3 * 4."""
    return words(_OPERATOR.sub(lambda sign: f" _{ord(sign[1])} ", text))


def _grams(lines: Sequence[str]) -> set[Gram]:
    tokens = (each for each in map(_tokens, lines) if len(each) >= SHORTEST)
    return {gram for each in tokens for gram in ngrams(each, min(SIZE, len(each)))}


class ItemIndex:
    """The n-grams of a benchmark's items, which are given in lower case."""

    def __init__(self, texts: Sequence[str]):
        first = {text: number for number, text in reversed(list(enumerate(texts)))}
        views = {number: self._views(text) for text, number in first.items()}
        counts = Counter(gram for each in views.values() for gram in set().union(*each))
        self._sizes: dict[int, int] = {}
        self._items: dict[Gram, list[int]] = defaultdict(list)
        for number, (stem, by_line, whole) in views.items():
            rare = [{gram for gram in view if counts[gram] == 1} for view in (stem, by_line, whole)]
            grams = rare[0] if len(rare[0]) > 2 else rare[1] or rare[2] or whole
            self._sizes[number] = len(grams)
            for gram in grams:
                self._items[gram].append(number)
        self._lengths = sorted({len(gram) for gram in self._items})

    @staticmethod
    def _views(text: str) -> tuple[set[Gram], set[Gram], set[Gram]]:
        """Return the n-grams within (the lines that are no choices, all lines, the whole text): rows often arrange an
        item's lines differently, or leave its choices out."""
        lines = text.split("\n")
        return _grams([line for line in lines if not _CHOICE.match(line)]), _grams(lines), _grams([" ".join(lines)])

    def find(self, text: str) -> tuple[int, float] | None:
        """Return (the item of which the text contains most, the share of that item's n-grams), or None."""
        tokens = _tokens(text)
        shared = {gram for length in self._lengths for gram in filter(self._items.__contains__, ngrams(tokens, length))}
        hits = Counter(number for gram in shared for number in self._items[gram])
        best = min(hits, key=lambda number: (-hits[number] / self._sizes[number], number), default=None)
        return None if best is None else (best, hits[best] / self._sizes[best])
