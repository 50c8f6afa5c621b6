"""An English text's content words, under keys that their inflections and synonyms share."""

import re
import unicodedata
from collections.abc import Sequence
from functools import cache, lru_cache
from typing import NamedTuple

from refinery.checks.faithfulness.claims import part_words, spell_out_scales
from refinery.ops._constrained.thesaurus import GRAMMAR, LINKS, SYNONYMS
from refinery.text.markdown import strip_list_marks
from refinery.text.numbers import read_stated

PHRASE_WORDS = 3
"""Of the thesaurus's longest entry, apart from "the"."""
_GRAMMAR = frozenset(GRAMMAR.split())
_TOKEN = re.compile(r"https?://\S*[\w/]|\d(?:st|nd|rd)\b|\d+(?:\.\d+)?|[^\W\d_]+|[<>≤≥%$£€]")
_SPELT_OUT = {
    r"[\u0300-\u036f]|(?<=\d),(?=\d{3})|(?<=\w)['’](?:s|ll|ve|re|m)\b": "",
    r"\bcan(?:not|['’]t)": "can not",
    r"\bwon['’]t": "not",
    r"n['’]t\b": " not",
    r"\bun(?=likely|able\b)": "not ",
    "°": " deg ",
    r"[-–—=]>(?! ?\d)": " ",  # an arrow
    r"['’]d\b": " would",
}
_UNSTEMMED = frozenset(
    "likely hardly nearly lately mostly highly overly really note noted notes founded evening notion notions"
    " distinction particularly additionally regarding termed".split()
)
"""Their stems are other words."""
_BRITISH = {r"(?<=\w{3})our": "or", r"[ao]e(?=\w{3}|a)": "e", r"(?<=\w{3}[iy])s(?=e|ing|ation|ion)": "z"}
_PLURAL = re.compile(r"(?<=\w\w[^su])s$")
_ENDING = re.compile(r"(?<=\w{3})(?:ation|ating|ated?|ion|ment|y?ing|ied?|ily|ly|ed|e|y)$|(?<=^us)(?:ing|ed)$")


class Word(NamedTuple):
    sense: str
    """Empty for a link."""
    said: str


def read_senses(text: str) -> list[str]:
    return [sense for sense, _ in read_words(split_plain_words(text)) if sense]


def read_words(words: Sequence[str]) -> list[Word]:
    stems, thesaurus = tuple(map(stem_word, words)), _load_thesaurus()
    found, start = [], 0
    while start < len(words):
        size = next((size for size in range(PHRASE_WORDS, 1, -1) if stems[start : start + size] in thesaurus), 1)
        said = " ".join(words[start : start + size])
        if said not in _GRAMMAR:
            found.append(Word(thesaurus.get(stems[start : start + size], stems[start]), said))
        start += size
    return found


@cache
def _load_thesaurus() -> dict[tuple[str, ...], str]:
    groups = {"": LINKS} | {line.partition(",")[0]: line for line in SYNONYMS.strip().splitlines()}
    entries = ((phrase, sense) for sense, group in groups.items() for phrase in group.split(","))
    return {tuple(map(stem_word, split_plain_words(phrase))): sense for phrase, sense in entries}


def split_plain_words(text: str) -> list[str]:
    plain = unicodedata.normalize("NFKD", part_words(spell_out_scales(strip_list_marks(text)))).lower()
    for pattern, spelling in _SPELT_OUT.items():
        plain = re.sub(pattern, spelling, plain)
    return [word for word in _TOKEN.findall(plain) if word != "the"]


@lru_cache(maxsize=1 << 16)
def stem_word(word: str) -> str:
    if word in _UNSTEMMED:
        return word
    if word.isalpha() and (stated := read_stated(word)):
        return str(min(stated))
    for pattern, american in _BRITISH.items():
        word = re.sub(pattern, american, word)
    stem = _ENDING.sub("", _PLURAL.sub("", re.sub(r"(?<=\w\w)ie[sd]$", "y", word)))
    return "use" if stem == "us" != word else re.sub(r"(?<=\w\w)(?:([a-z])\1|(\w)e)$", r"\1\2", stem)
