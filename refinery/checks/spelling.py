"""Words that a response has only spelt otherwise: "yrs" as "years", "upto" as "up to", "map" as "maps"."""

from collections import defaultdict
from collections.abc import Sequence
from itertools import pairwise

from refinery.text.names import FUNCTION_WORDS
from refinery.text.words import common_subsequence, rouge_l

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


def mends_typo(typo: str, word: str) -> bool:
    """One wrong letter may be anywhere. Beyond that, another first letter may be a prefix that turns the meaning,
    another ending may make another term ("peptidyl"), and a short typo is near too many words."""
    if len(typo) == len(word) > 3 and sum(map(str.__ne__, typo, word)) == 1:
        return True
    is_near = len(typo) > 4 and typo[0] == word[0] and abs(len(word) - len(typo)) <= 2
    keeps_ending = typo[-1] == word[-1] or typo.startswith(word) or word.startswith(typo)
    return is_near and keeps_ending and rouge_l(typo, word) >= MIN_LIKENESS
