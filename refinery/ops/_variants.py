"""Variants of English questions, made by rules and picked by an encoder. They need no writer.

    swapped   "Is smoking permitted?" → "Is tobacco allowed?": words give way to their neighbours in the encoder
    crossed   "Can I bring a kayak?" → "Can I smoking a permitted?": the key words stand in another row's question

Few are good English. They teach that the key words choose the answer, and that the sentence around them does not.
"""

import random
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Self

import numpy as np

from refinery.checks.names import FUNCTION_WORDS
from refinery.checks.numbers import all_numbers
from refinery.models.encoder import list_vocabulary
from refinery.ops._context import Context
from refinery.records import Example

NEIGHBOURS, MIN_WORD_COSINE = 8, 0.58
MIN_COSINE, MIN_LEAD = 0.4, 0.04
"""Between a variant and its row, and over every row with another answer."""
SWAPPED_SHARE = 0.45
SWAP_CHANCE, CROSSED_SWAP_CHANCE = 0.5, 0.35
"""For each content word."""
TRIES = 3
"""Candidates for each variant that is wanted."""
_WORD = re.compile(r"(?<![\w'’])[A-Za-z]{3,}(?![\w'’])")


@dataclass(frozen=True)
class _Lexicon:
    """The content words of a file's questions, in lower case."""

    vectors: Mapping[str, np.ndarray]
    neighbours: Mapping[str, list[str]]
    """The nearest first."""

    @classmethod
    async def embed(cls, texts: Iterable[str], encoder: str, ctx: Context) -> Self:
        used = sorted({word.lower() for text in texts for word in _WORD.findall(text)} - FUNCTION_WORDS)
        vocabulary = [word for word in list_vocabulary(encoder) if word not in FUNCTION_WORDS]
        vectors = dict(zip(used, await ctx.embed(encoder, used), strict=True))
        candidates = await ctx.embed(encoder, vocabulary)

        def find_neighbours(word: str) -> list[str]:
            cosines = candidates @ vectors[word]
            near = sorted(np.flatnonzero(cosines >= MIN_WORD_COSINE), key=lambda index: -cosines[index])
            return [vocabulary[index] for index in near if vocabulary[index] != word][:NEIGHBOURS]

        return cls(vectors, {word: find_neighbours(word) for word in used})

    def rank_key_words(self, text: str, topic: np.ndarray) -> list[str]:
        content = dict.fromkeys(word for word in map(str.lower, _WORD.findall(text)) if word in self.vectors)
        return sorted(content, key=lambda word: -float(self.vectors[word] @ topic))

    def swap_word(self, word: str, chance: float, draw: random.Random) -> str:
        near = self.neighbours.get(word.lower())
        return near[int(len(near) * draw.random() ** 1.5)] if near and draw.random() < chance else word


async def make_variants(
    rows: Sequence[Example],
    wordings: Mapping[int, Sequence[str]],
    is_allowed: Callable[[int, str], bool],
    count: int,
    encoder: str,
    ctx: Context,
) -> dict[int, list[str]]:
    """Return up to `count` variants for each index in `wordings`, which holds the texts to start from."""
    lexicon = await _Lexicon.embed((text for texts in wordings.values() for text in texts), encoder, ctx)
    topics = await _embed_topics(rows, encoder, ctx)
    answers, indices = np.unique([row.answer for row in rows], return_inverse=True)[1], list(wordings)

    def swap(index: int, draw: random.Random) -> str:
        text = draw.choice([rows[index].question, *wordings[index]])
        return _WORD.sub(lambda word: lexicon.swap_word(word[0], SWAP_CHANCE, draw), text)

    def cross(index: int, draw: random.Random) -> str:
        other = draw.choice(indices)
        frame = draw.choice(wordings[other])
        slots = lexicon.rank_key_words(frame, topics[other])[: draw.choice((2, 3))]
        own = lexicon.rank_key_words(rows[index].question, topics[index])[: len(slots)]
        own = [lexicon.swap_word(word, CROSSED_SWAP_CHANCE, draw) for word in draw.sample(own, len(own))]
        fillers = dict.fromkeys(slots, "") | dict(zip(slots, own, strict=False))
        filled = _WORD.sub(lambda word: fillers.get(word[0].lower(), word[0]), frame)
        return re.sub(r" +(?=[ ?.,!]|$)", "", filled).strip()

    async def keep_fitting(index: int, texts: Iterable[str]) -> list[str]:
        numbers = all_numbers(rows[index].question)
        texts = [text for text in dict.fromkeys(texts) if all_numbers(text) == numbers and is_allowed(index, text)]
        if not texts:
            return []
        cosines = await ctx.embed(encoder, texts) @ topics.T
        rivals = cosines[:, answers != answers[index]].max(axis=1, initial=-1)
        fits = cosines[:, index] >= np.maximum(MIN_COSINE, rivals + MIN_LEAD)
        return [text for text, fit in zip(texts, fits, strict=True) if fit]

    variants = {}
    for index in indices:
        draw, picked = random.Random(rows[index].question), list[str]()
        for make, wanted in ((swap, round(SWAPPED_SHARE * count)), (cross, count)):
            made = [make(index, draw) for _ in range(TRIES * (wanted - len(picked)))]
            picked += await keep_fitting(index, (text for text in made if text not in (*picked, *wordings[index])))
            del picked[wanted:]
        variants[index] = picked
    return variants


async def _embed_topics(rows: Sequence[Example], encoder: str, ctx: Context) -> np.ndarray:
    """The answer tells what a short question is about."""
    questions = await ctx.embed(encoder, [row.question for row in rows])
    topics = questions + await ctx.embed(encoder, [f"{row.question} {row.answer}" for row in rows])
    unit: np.ndarray = topics / np.maximum(np.linalg.norm(topics, axis=1, keepdims=True), 1e-9)
    return unit
