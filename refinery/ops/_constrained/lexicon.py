"""The words of an encoder that a constrained rewrite may use for one of the reference's."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Self

import numpy as np

from refinery.checks.copies import MIN_LIKENESS
from refinery.errors import UserError
from refinery.models.encoder import DEFAULT, list_vocabulary
from refinery.ops._context import Context
from refinery.ops._cosines import rank_words
from refinery.text.stems import stem_word
from refinery.text.words import rouge_l

MIN_COSINE, NEIGHBOURS = 0.58, 60
"""Of the words that may be forms of another. Their stem alone would make "department" one of "depart"."""


@dataclass(frozen=True)
class Lexicon:
    """An encoder's whole words."""

    words: Sequence[str]
    places: Mapping[str, int]
    vectors: np.ndarray

    @classmethod
    async def embed(cls, encoder: str, ctx: Context) -> Self:
        if not (words := await asyncio.to_thread(list_vocabulary, encoder)):
            raise UserError(f'word_encoder "{encoder}" has no WordPiece vocabulary; name one such as {DEFAULT}')
        places = {word: place for place, word in enumerate(words)}
        return cls(words, places, await ctx.embed(encoder, words))

    def list_forms(self, word: str) -> list[str]:
        """Such as "walks" for "walking". Other near words shift the meaning, as "hiking" does."""
        if word not in self.places:
            return []
        near = rank_words(self.vectors, self.vectors[self.places[word]], MIN_COSINE)[:NEIGHBOURS]
        return [self.words[place] for place in near if stem_word(self.words[place]) == stem_word(word)]

    def list_spellings(self, typo: str) -> list[str]:
        return [word for word in self.words if _mends_typo(typo, word)]


def _mends_typo(typo: str, word: str) -> bool:
    """One wrong letter may be anywhere. Beyond that, another first letter may be a prefix that turns the meaning,
    another ending may make another term ("peptidyl"), and a short typo is near too many words."""
    if len(typo) == len(word) > 3 and sum(map(str.__ne__, typo, word, strict=True)) == 1:
        return True
    is_near = len(typo) > 4 and typo[0] == word[0] and abs(len(word) - len(typo)) <= 2
    keeps_ending = typo[-1] == word[-1] or typo.startswith(word) or word.startswith(typo)
    return is_near and keeps_ending and rouge_l(typo, word) >= MIN_LIKENESS
