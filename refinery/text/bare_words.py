"""The words of a short answer, with the signs that make it another answer: -5 is not 5, and 60% is not 60."""

import re
import unicodedata
from functools import cache

from refinery.text.words import CHARACTER, UNSPACED, is_unspaced, marks

_PHRASES = re.compile(r"[\s—–]+")
_LABEL = re.compile(r"(?<=[^\W\d_]{2})[:=](?=[-\w])")
"""Matches the separator after "Answer" in Answer:42."""
_TENS = re.compile(r"(?:twen|thir|for|fif|six|seven|eigh|nine)ty-\w+")


def bare_words(text: str) -> list[str]:
    """Return casefolded words, split at white space and long dashes, with punctuation and symbols stripped off.

    A minus sign before a digit and a percent sign after one belong to the word. A sentence of
    a language without spaces is one word here; `split_compounds` takes it apart.
    """
    plain = unicodedata.normalize("NFKC", text).replace("−", "-").casefold()
    return [bare for piece in _PHRASES.split(_LABEL.sub(" ", plain)) if (bare := _bare(piece))]


@cache
def _glue(accents: str) -> re.Pattern[str]:
    """Regex for punctuation that joins words without a space: Paris-based, and/or, London,Paris. It does not match in
    3.5, 12:30 or it's, nor accents."""
    letter, mark = r"[^\W\d_]", rf"[^\w\s'’.\-{accents}]"
    return re.compile(
        rf"(?<={letter}){mark}(?=\w)|(?<=\w){mark}(?={letter})|(?<=\w)-(?={letter})"
        rf"|(?<={letter}{{2}})\.(?={letter}{{2}})|(?<=\d)\.(?={letter})"
    )


def split_compounds(text: str) -> list[str]:
    """Return the words with compounds split (Paris-based, but not twenty-five). Chinese, Japanese, Korean, Thai and the
    like are split into characters, each with the signs that belong to it."""
    found = []
    for word in bare_words(text):
        glue = _glue("" if word.isascii() else marks())
        parts = [word] if _TENS.fullmatch(word) else glue.sub(" ", word).split()
        found += [part for each in parts for part in (split_glued(each) if is_glued(each) else [each])]
    return found


def is_glued(text: str) -> bool:
    return is_unspaced(text) or (not text.isascii() and _HANGUL.search(text) is not None)


_HANGUL = re.compile("[가-힣]")
_UNIT = re.compile(rf"{CHARACTER}|[가-힣]|-?[^\W{UNSPACED}가-힣](?:[^\W{UNSPACED}가-힣]|[.,:/'’-](?=\w))*%?")


def split_glued(text: str) -> list[str]:
    return _UNIT.findall(text)


def _bare(word: str) -> str:
    start, end = 0, len(word)
    while start < end and _is_mark(word[start]):
        start += 1
    while end > start and _is_mark(word[end - 1]):
        end -= 1
    if start < end and word[start].isdigit() and word[:start].endswith("-"):
        start -= 1
    if start < end and word[end - 1].isdigit() and word[end:].startswith("%"):
        end += 1
    return word[start:end]


def _is_mark(char: str) -> bool:
    return unicodedata.category(char)[0] in "PS"
