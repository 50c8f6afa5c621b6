"""Whether a rewrite is its reference again."""

from refinery.checks.faithfulness.claims import Texts
from refinery.checks.faithfulness.options import remove_choice
from refinery.checks.spelling import find_respellings
from refinery.checks.texts import is_within
from refinery.models.local.constraint import ARTICLES
from refinery.text.words import common_subsequence, rouge_l, words

BARE_WORDS = 8
"""Of an answer that may become a sentence's subject."""
MIN_NEW_WORDS, MIN_NEW_SHARE = 3, 0.06
"""Of a longer answer, apart from articles. One swapped phrase makes no new text."""
MAX_ROUGE_L = 0.9
MAX_SAME_LETTERS = 0.96
"""ROUGE-L over letters, above which texts differ by a hyphen, an article or a mended typo."""


def is_mere_copy(texts: Texts) -> bool:
    """ "The answer is B" or "Here is the list" before a copy makes no new text, but a sentence around a bare answer
    does."""
    explanations = remove_choice(texts)
    old, new = words(explanations.reference), words(explanations.response)
    if not old or not new:
        return words(texts.reference) == words(texts.response)
    respelt = find_respellings(old, new)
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
