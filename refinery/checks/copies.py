"""Whether a rewrite is its reference again."""

from collections import defaultdict
from collections.abc import Sequence
from itertools import pairwise

from refinery.checks.faithfulness import Texts, remove_choice
from refinery.checks.texts import is_within
from refinery.text.grammar import ARTICLES, FUNCTION_WORDS
from refinery.text.words import common_subsequence, rouge_l, words

BARE_WORDS = 8
"""Of an answer that may become a sentence's subject."""
MIN_NEW_WORDS, MIN_NEW_SHARE = 3, 0.06
"""Of a longer answer, apart from articles. One swapped phrase makes no new text."""
MAX_ROUGE_L = 0.9
MAX_SAME_LETTERS = 0.96
"""ROUGE-L over letters, above which texts differ by a hyphen, an article or a mended typo."""
MIN_LIKENESS = 0.8
"""ROUGE-L over letters, between a typo and the word that mends it."""


def is_mere_copy(texts: Texts) -> bool:
    """ "The answer is B" or "Here is the list" before a copy makes no new text, but a sentence around a bare answer
    does."""
    explanations = remove_choice(texts)
    old, new = words(explanations.reference), words(explanations.response)
    if not old or not new:
        return words(texts.reference) == words(texts.response)
    respelt = _find_respellings(old, new)
    old = [part for word in old for part in respelt.get(word, word).split()]
    is_framed = len(old) > len(new) / 2 and _holds_copy(new, old)
    is_continued = len(old) > BARE_WORDS and new[: len(old)] == old
    return not _has_new_words(old, new) or is_framed or is_continued or rouge_l(old, new) > MAX_ROUGE_L


def _has_new_words(old: list[str], new: list[str]) -> bool:
    had, has = ([word for word in text if word not in ARTICLES] for text in (old, new))
    least = 1 if len(old) <= BARE_WORDS else max(MIN_NEW_WORDS, MIN_NEW_SHARE * len(had))
    return len(new) - common_subsequence(old, new) > 1 and len(has) - common_subsequence(had, has) >= least


def _holds_copy(new: list[str], old: list[str]) -> bool:
    """Word for word anywhere, or nearly so after a lead-in."""
    letters = "".join(old)
    return is_within(tuple(old), tuple(new)) or rouge_l(letters, "".join(new)[-len(letters) :]) > MAX_SAME_LETTERS


def _find_respellings(old: Sequence[str], new: Sequence[str]) -> dict[str, str]:
    """Return the new spelling of each content word that `new` has only in another: "yrs" as "years"."""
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
