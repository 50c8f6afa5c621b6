"""A number that has gained or lost a bound: "40 stalls" and "more than 40 stalls". A cross-encoder can pass both."""

import re
from fractions import Fraction

from refinery.checks.faithfulness.claims import Doubt, Texts, split_sentences
from refinery.text.numbers import read_stated

WORDS_BEFORE, WORDS_AFTER = 8, 5
"""Around a number, where its bound may stand."""
_BOUND = re.compile(
    r"\b(?:(?:more|less|fewer) than|at (?:least|most)|a (?:min|max)imum of|(?<!add )(?<!adds )up ?to)"
    r" [$£€]?\d+(?:[.,]\d+)*",
    re.IGNORECASE,
)
_MAY_BOUND = re.compile(
    r"[<>≤≥+]|\d\s?[-–]\s?\d|\bto [$£€]?\d|\bas \w+ as\b|\bor \w+er\b|\b(?:than|more|less|least|most|over|under|above"
    r"|below|beyond|within|after|before|until|plus|max\w*|min(?:imum)?|up(?:to|wards?)?"
    r"|exce[es]\w+|limit\w*|cap(?:s|ped|acity)?)\b",
    re.IGNORECASE,
)
"""Any way of saying one. Whether it is the same bound is left to the cross-encoder."""


def find_changed_bound(texts: Texts) -> Doubt | None:
    """Return the first bound on a number that the other text states bare."""
    old, new = split_sentences(texts.reference), split_sentences(texts.response)
    if added := _find_bound(new, [*old, texts.request]):
        return Doubt("new_bound", "contradicted", *added)
    if lost := _find_bound(old, new):
        return Doubt("lost_bound", "dropped", *lost)
    return None


def _find_bound(sentences: list[str], others: list[str]) -> tuple[str, str] | None:
    bounds = [(sentence, bound) for sentence in sentences for bound in _BOUND.findall(sentence)]
    if not bounds:
        return None
    bare, bounded = set[Fraction](), set[Fraction]()
    for parts in map(str.split, others):
        for place, part in enumerate(parts):
            if stated := read_stated(part):
                around = " ".join(parts[max(0, place - WORDS_BEFORE) : place + 1 + WORDS_AFTER])
                (bounded if _MAY_BOUND.search(around) else bare).update(stated)
    bare -= bounded
    return next(((sentence, bound) for sentence, bound in bounds if read_stated(bound) & bare), None)
