"""Words that a response has only spelt otherwise: "yrs" as "years", "upto" as "up to", "map" as "maps"."""

import re
from collections import defaultdict
from collections.abc import Container, Sequence
from itertools import pairwise

from refinery.checks.names import FUNCTION_WORDS
from refinery.checks.words import common_subsequence, rouge_l

MIN_LIKENESS = 0.8
"""ROUGE-L over letters, between a typo and the word that mends it."""


def find_respellings(old: Sequence[str], new: Sequence[str]) -> dict[str, str]:
    """Return the new spelling of each content word that `new` has only in another."""
    by_initial = defaultdict(list)
    for word in sorted(set(new)):
        by_initial[word[0]].append(word)
    parted = {first + second: f"{first} {second}" for first, second in pairwise(new)}
    respellings = {
        word: parted.get(word) or next((each for each in by_initial[word[0]] if _is_respelt(word, each)), "")
        for word in filter(str.isalpha, set(old) - set(new) - FUNCTION_WORDS)
    }
    return {word: spelling for word, spelling in respellings.items() if spelling}


def _is_respelt(old: str, new: str) -> bool:
    is_spelt_out = common_subsequence(old, new) == len(old) >= len(new) / 2
    return is_spelt_out or rouge_l(old, new) >= MIN_LIKENESS


def part_compounds(words: Sequence[str], other: Sequence[str]) -> list[str]:
    """Write as two words what the other text does: "upto", "bladder-wrack"."""
    parted = {first + second: (first, second) for first, second in pairwise(other) if (first + second).isalpha()}
    whole = set(other)
    return [part for word in words for part in ((word,) if word in whole else parted.get(word, (word,)))]


def mend_typos(old: Sequence[str], new: Sequence[str], vocabulary: Container[str]) -> list[str]:
    typos = [word for word in set(old) - set(new) if word.isalpha() and not is_known(word, vocabulary)]
    spellings = dict.fromkeys([*new, *map(" ".join, pairwise(new))])
    mended = {typo: next((each for each in spellings if _mends_typo(typo, each, vocabulary)), typo) for typo in typos}
    return [part for word in old for part in mended.get(word, word).split()]


def _mends_typo(typo: str, mended: str, vocabulary: Container[str]) -> bool:
    """Which of two unknown spellings is right cannot be told, so a term may only get its missing letters back. Another
    first letter may be a prefix that turns the meaning."""
    letters = mended.replace(" ", "")
    if typo[0] != letters[0] or rouge_l(typo, letters) < MIN_LIKENESS:
        return False
    return is_known(mended, vocabulary) or common_subsequence(typo, letters) == len(typo)


def is_known(spelling: str, vocabulary: Container[str]) -> bool:
    stems = {word: re.sub(r"(?<=\w{4})(?:ing|ly|ed|e?s|e)$", "", word) for word in spelling.split()}
    return all(word in vocabulary or stem in vocabulary or f"{stem}e" in vocabulary for word, stem in stems.items())
