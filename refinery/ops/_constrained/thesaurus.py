"""The phrases of thesaurus.toml with their inflections, and the senses of a text's content words."""

import re
import tomllib
from collections import defaultdict
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from refinery.text.grammar import FUNCTION_WORDS, GRAMMAR
from refinery.text.stems import stem_word
from refinery.text.words import find_terms

PHRASE_WORDS = 4
"""Of the longest phrase."""
LINK = ""
"""The sense of the links."""
_DOUBLING = re.compile(r"[^aeiou][aeiou][bgmnprt]$")


@dataclass(frozen=True)
class Thesaurus:
    senses: dict[str, str]
    """Each form of a phrase, with the first phrase of its group."""
    forms: dict[str, set[str]]
    """By sense."""
    alternatives: dict[str, set[str]]
    """Each form of a phrase has all forms of its alternatives. Non-words are left to the writer."""
    claiming: frozenset[str]
    not_offered: frozenset[str]


@cache
def load_thesaurus() -> Thesaurus:
    lists = tomllib.loads(Path(__file__).with_suffix(".toml").read_text("utf-8"))
    groups = {LINK: lists["links"]} | {group.partition(",")[0]: group for group in _split_groups(lists["synonyms"])}
    listed = {phrase: sense for sense, group in groups.items() for phrase in _split_list(group)}
    others = {*_split_list(lists["not_inflections"]), *FUNCTION_WORDS}
    senses = {form: sense for phrase, sense in listed.items() for form in _inflect(phrase) if form not in others}
    senses |= listed
    forms, alternatives = defaultdict[str, set[str]](set), defaultdict[str, set[str]](set)
    for form, sense in senses.items():
        forms[sense].add(form)
    for phrase, offered in (group.split(": ") for group in _split_groups(lists["alternatives"])):
        for form in _inflect(phrase):
            alternatives[form].update(*map(_inflect, _split_list(offered)))
    claiming, not_offered = (frozenset(_split_list(lists[key])) for key in ("claiming", "not_offered"))
    return Thesaurus(senses, dict(forms), dict(alternatives), claiming, not_offered)


def _split_groups(text: str) -> list[str]:
    return re.split(r"; |\n", text.strip())


def _split_list(text: str) -> list[str]:
    return [phrase.strip() for phrase in text.split(",")]


def _inflect(phrase: str) -> list[str]:
    word, gap, rest = phrase.partition(" ")
    if word in FUNCTION_WORDS or not word.isalpha():
        return [phrase]
    base = re.sub(r"(?<=[^aeiou])y$", "i", word)
    plural = base + ("es" if base.endswith(("i", "o", "s", "x", "ch", "sh")) else "s")
    forms = word, plural, base.removesuffix("e") + "ed", re.sub(r"(?<!e)e$", "", word) + "ing"
    doubled = [word + word[-1] + ending for ending in ("ed", "ing") if _DOUBLING.search(word)]
    return [form + gap + rest for form in (*forms, *doubled)]


def read_senses(text: str) -> list[str]:
    """Return for each content word or set phrase a key that its inflections and synonyms share."""
    terms, known = [term[0] for term in find_terms(text.lower())], load_thesaurus().senses
    senses, start = [], 0
    while start < len(terms):
        size = next((n for n in range(PHRASE_WORDS, 1, -1) if " ".join(terms[start : start + n]) in known), 1)
        phrase = " ".join(terms[start : start + size])
        if phrase not in GRAMMAR and any(map(str.isalnum, phrase)):
            senses.append(known.get(phrase, stem_word(phrase)))
        start += size
    return [sense for sense in senses if sense != LINK]
