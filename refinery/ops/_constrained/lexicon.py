"""The words that a constrained rewrite may draw on: an encoder's, and the thesaurus's."""

import asyncio
import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Self

import numpy as np

from refinery.checks.spelling import mends_typo
from refinery.errors import UserError
from refinery.models.encoder import DEFAULT, list_vocabulary
from refinery.ops._constrained.content_words import read_words, split_plain_words, stem_word
from refinery.ops._constrained.thesaurus import ALTERNATIVES, LINKS, SYNONYMS
from refinery.ops._context import Context

MIN_COSINE, NEIGHBOURS = 0.58, 60
"""Of the words that may be derived from another."""
_SUFFIX = r"(?:e|s|r?y|ed|ing|al|ic|ly|ity|ness|ous|ive|(?:a?t|s)?ion|[ae]?n(?:t|ce|cy)|is){0,2}"
_SAME_ROOT = re.compile(rf"(\w{{4,}}){_SUFFIX} \1{_SUFFIX}")
_DOUBLING = re.compile(r"[^aeiou][aeiou][bgmnprt]$")
CLAIMING = set("as since when than then this these those including involving i me my ans answer ref".split())
"""Grammar and links that say something of their own, so the writer adds none."""


@dataclass(frozen=True)
class Lexicon:
    """An encoder's whole words."""

    words: Sequence[str]
    places: Mapping[str, int]
    vectors: np.ndarray
    by_sense: Mapping[str, Sequence[str]]
    """With the thesaurus's phrases. The links are under ""."""

    @classmethod
    async def embed(cls, encoder: str, ctx: Context) -> Self:
        if not (words := await asyncio.to_thread(list_vocabulary, encoder)):
            raise UserError(f'word_encoder "{encoder}" has no WordPiece vocabulary; name one such as {DEFAULT}')
        places = {word: place for place, word in enumerate(words)}
        return cls(words, places, await ctx.embed(encoder, words), _group_by_sense(words))

    def list_derived(self, word: str) -> list[str]:
        """Such as "absence" for "absent". Other near words shift the meaning, as "hiking" does for "walking"."""
        if word not in self.places:
            return []
        near = rank_words(self.vectors, self.vectors[self.places[word]], MIN_COSINE)
        return [self.words[place] for place in near[:NEIGHBOURS] if _SAME_ROOT.fullmatch(f"{word} {self.words[place]}")]

    def list_spellings(self, typo: str) -> list[str]:
        """Also as two words: "theoak"."""
        halves = [(typo[:cut], typo[cut:]) for cut in range(2, len(typo) - 1)]
        halves = [pair for pair in halves if len(pair[0]) > 2 or pair[0] in ("is", "of", "to")]  # not "in active"
        parted = [" ".join(pair) for pair in halves if any(len(half) > 2 and half in self.places for half in pair)]
        return [*parted, *(word for word in self.words if mends_typo(typo, word))]


@cache
def load_alternatives() -> dict[str, set[str]]:
    """Each inflection of a phrase has all inflections of its alternatives. Non-words are left to the writer."""
    alternatives = defaultdict[str, set[str]](set)
    for phrase, others in re.findall(r"(\w[\w ]*): ([^;\n]+)", ALTERNATIVES):
        for form in _inflect(phrase):
            alternatives[form].update(*map(_inflect, others.split(", ")))
    return dict(alternatives)


def _inflect(phrase: str) -> list[str]:
    word, gap, rest = phrase.partition(" ")
    stem = re.sub(r"(?<=[^aeiou])y$", "i", word)
    plural = stem + ("es" if stem.endswith(("i", "o", "s", "x", "ch", "sh")) else "s")
    forms = word, plural, stem.removesuffix("e") + "ed", re.sub(r"(?<!e)e$", "", word) + "ing"
    doubled = [word + word[-1] + ending for ending in ("ed", "ing") if _DOUBLING.search(word)]
    return [form + gap + rest for form in (*forms, *doubled)]


def rank_words(word_vectors: np.ndarray, vector: np.ndarray, min_cosine: float) -> np.ndarray:
    """Return the indices of the words that are this near, the nearest first."""
    cosines = word_vectors @ vector
    near = np.flatnonzero(cosines >= min_cosine)
    return near[np.argsort(-cosines[near], kind="stable")]


def _group_by_sense(words: Sequence[str]) -> dict[str, list[str]]:
    """A word that only shares an entry's stem is left out: "foundation" is no form of "found"."""
    entries = [each.strip() for each in re.split(r"[,\n]", LINKS + SYNONYMS) if each.strip()]
    listed = {stem_word(entry) for entry in entries}
    forms = [form for entry in entries for form in _inflect(entry)]
    adverbs = {f"{entry}ly" for entry in entries}
    unlisted = [word for word in words if stem_word(word) not in listed or word in adverbs]
    by_sense = defaultdict(list)
    for phrase in dict.fromkeys([*unlisted, *forms]):
        if len(read := read_words(split_plain_words(phrase))) == 1:
            by_sense[read[0].sense].append(phrase)
    return dict(by_sense)
