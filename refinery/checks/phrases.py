"""Find a phrase in a text as whole words, ignoring case and the amount of white space between them.

In languages without spaces (refinery/text/words.py) a phrase may start and end at any character. In Korean, particles
may follow it.
"""

import re
from functools import lru_cache

from refinery.text.words import UNSPACED, is_unspaced, marks

OTHER_LETTERS = "\u0130\u0131\u017f\u212a"
"""Dotted and dotless i, long s and the Kelvin sign, which case-insensitive regexes match as i, s and k."""


def holds(phrase: str, text: str) -> bool:
    if phrase.isascii() and (lower := _lower(text)) is not None:
        if not all(word in lower for word in phrase.lower().split()):
            return False  # the usual case, at a hundredth of the regex search's cost
    before, words, after = _pattern(phrase, is_unspaced(text))
    return re.search(before + words + after, text, re.IGNORECASE) is not None


def begins(phrase: str, text: str, after: str = r"\W*") -> bool:
    """Whether `text` begins with `phrase`. `after` is a pattern for what may precede it, by default punctuation and
    white space. A phrase may end in punctuation: "Answer:" begins Answer:42."""
    _, words, end = _pattern(phrase, is_unspaced(text))
    return re.match(after + words + (end if re.search(r"\w\s*$", phrase) else ""), text, re.IGNORECASE) is not None


@lru_cache(4)
def _lower(text: str) -> str | None:
    return None if any(letter in text for letter in OTHER_LETTERS) else text.lower()


@lru_cache(1024)
def _pattern(phrase: str, unspaced: bool) -> tuple[str, str, str]:
    """Return regexes for (the word boundary before the phrase, its words, the word boundary after it)."""
    words = phrase.split()
    letter = rf"[^\W{UNSPACED}]" if unspaced else r"\w"
    before = "" if is_unspaced(words[0][0]) else f"(?<!{letter})"
    after = "" if is_unspaced(words[-1][-1]) or "가" <= words[-1][-1] <= "힣" else f"(?!{letter})"
    return before, r"\s+".join(map(re.escape, words)), after + (f"(?![{marks()}])" if unspaced else "")
