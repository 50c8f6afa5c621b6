"""Rules on the words of an answer that hold for every skill."""

import re
import unicodedata
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from refinery.text.markdown import find_list_marks, strip_list_marks, strip_markdown
from refinery.text.stems import stem_word
from refinery.text.words import is_unspaced, ngrams, repeated, words

STOCK_ANSWERS = 3
"""A phrase is stock if this many answers to other prompts have it too."""

_SYLLABLES = re.compile(r"(\S{1,12}?)\1{7,}")
_UNSPEAKABLE = re.compile(r"^[^aeiouy]{4,}$|[^aeiouy]{5}|q[^u]|[jqvx][^aeiouyrctp]|^[^aeiouys][^aeiouylrhwns]")


def mentions(text: str, alternatives: str) -> bool:
    """Whether the text has one of the `|`-separated words or phrases, whatever their case and accents. A trailing `*`
    stands for any ending. The numbers of a numbered list are no words."""
    is_list = len(find_list_marks(text, ["number"])) > 1
    said = f" {_fold(strip_list_marks(text) if is_list else text)} "
    for phrase in alternatives.split("|"):
        wanted = _fold(phrase)
        if wanted and is_unspaced(phrase) and wanted.replace(" ", "") in said.replace(" ", ""):
            return True
        if wanted and re.search(f" {re.escape(wanted)}{'[^ _]*' * phrase.endswith('*')} ", said):
            return True
    return False


def shares_stem(text: str, other: str) -> bool:
    """Whether the text has one of the other's words, in any form."""
    return not {*map(stem_word, words(_fold(text)))}.isdisjoint(map(stem_word, words(_fold(other))))


def _fold(text: str) -> str:
    """Inner underscores stay, so that the label `blue_sky` does not say "sky"."""
    bare = "".join(char for char in unicodedata.normalize("NFKD", text.casefold()) if not unicodedata.combining(char))
    return " ".join(word.strip("_") for word in words(bare))


def without_echo(text: str, question: str) -> str:
    """Return the text without the question, where it repeats all of it."""
    echo = re.escape(question.strip().rstrip(".?!")) + r"(?![a-z])[.?!]*"
    return re.sub(echo, "", text, flags=re.IGNORECASE).strip()


def without_markdown(text: str) -> str:
    """A StockReply stays one."""
    return type(text)(strip_markdown(text))


def loops(text: str) -> bool:
    """Whether the text loops: a phrase occurs three or more times in a row with at least 12 repeated words, a line four
    times in a row, a syllable eight times in a row, or over 30% of the 4-grams are repeats. A recurring chorus stays
    below this."""
    lines = [said for line in text.splitlines() if (said := _said(line))]
    return (
        _in_a_row(lines, 1) >= 3
        or loops_in_a_row(text)
        or any(re.search(r"[^\W\d_]", found[1]) for found in _SYLLABLES.finditer(text))
        or repeated(_said(text), 4) > 0.3
    )


def loops_in_a_row(text: str) -> bool:
    """The kind of loop that no further words undo."""
    said = _said(text)
    return any(_in_a_row(said, size) >= max(2 * size, 12) for size in range(1, len(said) // 3 + 1))


def _said(text: str) -> list[str]:
    return [word for word in words(text) if not word.isdecimal()]


def _in_a_row(said: Sequence[Any], size: int) -> int:
    """The longest run of words, or lines, that each equal the one `size` places before."""
    longest = run = 0
    for before, word in zip(said, said[size:], strict=False):
        run = run + 1 if word == before else 0
        longest = max(longest, run)
    return longest


def is_gibberish(text: str) -> bool:
    """Whether over a third of the words in Latin letters, and three at least, could not be spoken."""
    latin = [word for word in words(text) if len(word) > 2 and word.isascii() and word.isalpha()]
    unspeakable = sum(_UNSPEAKABLE.search(word) is not None for word in latin)
    return unspeakable >= 3 and unspeakable > len(latin) / 3


class StockReply(str):
    """An answer that a model gives to many prompts."""


def mark_stock_replies(answers: Sequence[Sequence[str]], docs: Sequence[Mapping[str, Any]]) -> list[Any]:
    """An lm-eval filter, since a scorer sees one item alone. An answer is stock if most of its phrases of four words
    are, so that a name or the request pasted into a fixed reply does not hide it. `answers`: each item's samples."""
    phrases = [[_phrases(text, doc["question"]) for text in each] for each, doc in zip(answers, docs, strict=True)]
    prompts = Counter(phrase for each in phrases for phrase in set().union(*each))

    def mark(text: str, own: set[tuple[str, ...]]) -> str:
        return StockReply(text) if sum(prompts[phrase] > STOCK_ANSWERS for phrase in own) > len(own) / 2 else text

    marked = [list(map(mark, texts, own, strict=True)) for texts, own in zip(answers, phrases, strict=True)]
    return [each[0] if len(each) == 1 else each for each in marked]


def _phrases(text: str, question: str) -> set[tuple[str, ...]]:
    said = words(without_echo(strip_markdown(text), question))
    return set(ngrams(said, 4)) or {tuple(said)}
