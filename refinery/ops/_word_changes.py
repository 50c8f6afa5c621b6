"""The content words that an English passage has lost, gained or swapped.

A cross-encoder passes a sentence if most of it follows, and takes a rare term for one that looks like it.
"""

import re
from collections import Counter
from collections.abc import Awaitable, Callable, Container, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from refinery.checks.words import common_subsequence
from refinery.ops._alignment import Passage
from refinery.ops._claims import Change, Doubt, split_sentences
from refinery.ops._content_words import Word, read_senses, read_table, read_words, split_plain_words
from refinery.ops._spelling import is_known, mend_typos, part_compounds
from refinery.ops._thesaurus import LIGHT, QUALIFIERS, UNITS

ENCODER = "all-MiniLM-L6-v2"
MIN_COSINE = 0.3
"""Of two words under `ENCODER`, for one to stand for the other. Opposites pass too, and are left to entailment."""
MAX_LOST = 2
"""Light and repeated words that a passage may lose."""
MAX_NEW = 1
"""Everyday words that it may gain."""
_NAME = re.compile(r"(?<=[a-z,] )[A-Z]\w*|\b[A-Z]{2,}\b")
_HEADING = re.compile(r"^(?:[A-Z]{2,}\W+){2,}")

Embed = Callable[[list[str]], Awaitable[np.ndarray]]


@dataclass(frozen=True, slots=True)
class WordChanges:
    distance: float
    """0 if only grammar, synonyms and spelling differ. Each other word adds up to 1."""
    doubt: Doubt | None


class Swap(NamedTuple):
    old: Word
    new: Word
    cosine: float


@dataclass(frozen=True, slots=True)
class Allowance:
    """The senses that a passage may treat more or less freely than others."""

    asked: set[str]
    """The request's, apart from those that it lists: these are to be sorted or chosen from."""
    fixed: set[str]
    """Nothing may stand for them."""
    repeated: set[str]
    """The response still has them elsewhere."""
    vocabulary: Container[str]

    def is_everyday(self, word: Word) -> bool:
        is_plain = not re.search(r"[^a-z ]", word.sense)
        return is_plain and word.sense not in self.fixed and is_known(word.said, self.vocabulary)


async def compare_words(
    passage: Passage, request: str, vocabulary: Container[str], embed: Embed, *, is_opening: bool
) -> WordChanges:
    """A word that `vocabulary` lacks is a term or a typo. The opening may take up the request's words."""
    old, new = split_plain_words(passage.reference), split_plain_words(passage.response)
    old, new = part_compounds(old, new), part_compounds(new, old)
    had, has = read_words(mend_typos(old, new, vocabulary)), read_words(new)
    allowed = _read_allowance(passage, request, new, has, vocabulary)

    lost, brought = _subtract_words(had, has), _subtract_words(has, had)
    substitutes = [word for word in brought if allowed.is_everyday(word) and word.sense not in allowed.asked]
    swaps = await _pair_words([*filter(allowed.is_everyday, lost)], substitutes, embed)
    may_go = {"", *allowed.repeated & (allowed.asked | _read_matches(_HEADING, passage.reference))}
    may_come = {"", *(allowed.asked if is_opening else ()), *(word.sense for word in had)}
    lost = [word for word in _subtract_words(lost, [each.old for each in swaps]) if word.sense not in may_go]
    brought = [word for word in _subtract_words(brought, [each.new for each in swaps]) if word.sense not in may_come]
    return WordChanges(
        sum(1 - each.cosine for each in swaps) + (len(lost) + len(brought) + len(_drop_light(brought))) / 2,
        _doubt_first(_list_dropped(lost, allowed), "lost_word", "dropped", passage.reference)
        or _doubt_first(_list_added(brought, allowed), "new_word", "added", passage.response)
        or _doubt_first(_list_turned(old, new), "turned_comparison", "contradicted", passage.response),
    )


def _read_allowance(
    passage: Passage, request: str, new: list[str], has: list[Word], vocabulary: Container[str]
) -> Allowance:
    listed, qualifiers = _read_listed(request), read_table(QUALIFIERS)
    asked = {word.sense for word in read_words(mend_typos(split_plain_words(request), new, vocabulary))}
    names = _read_matches(_NAME, f"{passage.reference}\n{passage.response}")
    return Allowance(
        asked=asked - {"", "not", *listed, *_read_own_conjuncts(passage.response, passage.reference)},
        fixed=listed | qualifiers | names | read_table(UNITS),
        repeated={word.sense for word in has} - qualifiers - _read_own_conjuncts(passage.reference, passage.response),
        vocabulary=vocabulary,
    )


def _list_dropped(lost: list[Word], allowed: Allowance) -> list[Word]:
    return [word for word in _drop_light(lost) if word.sense not in allowed.repeated] + lost[MAX_LOST:]


def _list_added(brought: list[Word], allowed: Allowance) -> list[Word]:
    telling = _drop_light(brought)
    return [word for word in telling if not allowed.is_everyday(word)] + telling[MAX_NEW:]


def _drop_light(words: list[Word]) -> list[Word]:
    return [word for word in words if word.sense not in read_table(LIGHT)]


def _subtract_words(words: Sequence[Word], others: Sequence[Word]) -> list[Word]:
    """Each occurrence counts. Of two synonyms, the one that the others lack is left."""
    spare = Counter(word.sense for word in (Counter(others) - Counter(words)).elements() if word.sense)
    left = []
    for word in (Counter(words) - Counter(others)).elements():
        spare[word.sense] -= 1
        if spare[word.sense] < 0:
            left.append(word)
    return left


async def _pair_words(lost: list[Word], brought: list[Word], embed: Embed) -> list[Swap]:
    """Return the words that stand for each other, the most alike first."""
    if not lost or not brought:
        return []
    vectors = await embed([word.said for word in lost + brought])
    cosines = vectors[: len(lost)] @ vectors[len(lost) :].T
    old, new, swaps = dict(enumerate(lost)), dict(enumerate(brought)), []
    for i, j in sorted(np.argwhere(cosines >= MIN_COSINE).tolist(), key=lambda pair: -cosines[tuple(pair)]):
        if i in old and j in new and (old[i].sense or new[j].sense):
            swaps.append(Swap(old.pop(i), new.pop(j), float(cosines[i, j])))
    return swaps


def _list_turned(old: list[str], new: list[str]) -> list[Word]:
    """Return the word after "than", if it now stands only before it."""
    if "than" not in old or "than" not in new:
        return []
    before, after = read_words(new[: new.index("than")]), read_words(new[new.index("than") :])
    return [word for word in read_words(old[old.index("than") :])[:1] if word in before and word not in after]


def _read_listed(request: str) -> set[str]:
    return _read_matches(r"\b\w+(?=,)|(?<=, )\w+", request) if request.count(",") > 1 else set()


def _read_own_conjuncts(text: str, other: str) -> set[str]:
    """An item counts, though its word stands elsewhere too: "long toes, with spots on its back and toes"."""
    had, has = (_read_matches(r"\band (?:the )?(\w+)", each) for each in (text, other))
    return had - has


def _read_matches(pattern: re.Pattern[str] | str, text: str) -> set[str]:
    return set(read_senses(" ".join(re.findall(pattern, text))))


def _doubt_first(words: Sequence[Word], reason: str, change: Change, text: str) -> Doubt | None:
    if not words:
        return None
    said, sentences = words[0].said, split_sentences(text)
    sentence = max(sentences, key=lambda each: common_subsequence(said.split(), split_plain_words(each)), default="")
    return Doubt(reason, change, sentence, said)
