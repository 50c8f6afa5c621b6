"""Whether a rewrite is its reference again."""

from refinery.checks.texts import is_within
from refinery.checks.words import common_subsequence, rouge_l, words
from refinery.ops._claims import Texts
from refinery.ops._options import remove_choice

MAX_ROUGE_L = 0.9


def is_mere_copy(texts: Texts) -> bool:
    """ "The answer is B" or "Here is the list" before a copy makes no new text, but a sentence around a bare answer
    does."""
    explanations = remove_choice(texts)
    old, new = words(explanations.reference), words(explanations.response)
    if not old or not new:
        return words(texts.reference) == words(texts.response)
    is_reworded = len(new) - common_subsequence(old, new) > 1
    is_framed = is_within(tuple(old), tuple(new)) and len(old) > len(new) / 2
    return not is_reworded or is_framed or rouge_l(old, new) > MAX_ROUGE_L
