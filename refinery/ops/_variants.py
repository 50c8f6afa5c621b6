"""Variants of English questions, made by rules and picked by an encoder. They need no writer.

    swapped   "Is smoking permitted?" → "Is tobacco allowed?": words give way to their neighbours in the encoder
    crossed   "Can I bring a kayak?" → "Can I smoking a permitted?": the key words stand in another row's question

Few are good English. They teach that the key words choose the answer, and that the sentence around them does not.
"""

import random
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Self

import numpy as np

from refinery.checks.names import FUNCTION_WORDS
from refinery.checks.numbers import all_numbers
from refinery.models.encoder import list_vocabulary
from refinery.ops._claims import STEM
from refinery.ops._context import Context
from refinery.records import Example

NEIGHBOURS, MIN_WORD_COSINE = 8, 0.58
TEST_NEIGHBOURS, MIN_TEST_WORD_COSINE = 40, 0.45
"""Training has taken the nearest."""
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
    async def embed(cls, texts: Iterable[str], encoder: str, ctx: Context, neighbours: int, min_cosine: float) -> Self:
        used = sorted({word.lower() for text in texts for word in _WORD.findall(text)} - FUNCTION_WORDS)
        vocabulary = [word for word in list_vocabulary(encoder) if word not in FUNCTION_WORDS]
        vectors = dict(zip(used, await ctx.embed(encoder, used), strict=True))
        candidates = await ctx.embed(encoder, vocabulary)

        def find_neighbours(word: str) -> list[str]:
            cosines = candidates @ vectors[word]
            near = sorted(np.flatnonzero(cosines >= min_cosine), key=lambda index: -cosines[index])
            return [vocabulary[index] for index in near if vocabulary[index] != word][:neighbours]

        return cls(vectors, {word: find_neighbours(word) for word in used})

    def rank_key_words(self, text: str, topic: np.ndarray) -> list[str]:
        content = dict.fromkeys(word for word in map(str.lower, _WORD.findall(text)) if word in self.vectors)
        return sorted(content, key=lambda word: -float(self.vectors[word] @ topic))

    def swap_word(self, word: str, chance: float, draw: random.Random) -> str:
        near = self.neighbours.get(word.lower())
        return near[int(len(near) * draw.random() ** 1.5)] if near and draw.random() < chance else word


@dataclass(frozen=True)
class _Topics:
    """What each row is about. The answer tells that of a short question."""

    rows: Sequence[Example]
    vectors: np.ndarray
    answers: np.ndarray
    """Equal numbers for equal answers."""
    embed_texts: Callable[[list[str]], Awaitable[np.ndarray]]

    @classmethod
    async def embed(cls, rows: Sequence[Example], encoder: str, ctx: Context) -> Self:
        questions = await ctx.embed(encoder, [row.question for row in rows])
        sums = questions + await ctx.embed(encoder, [f"{row.question} {row.answer}" for row in rows])
        vectors = sums / np.maximum(np.linalg.norm(sums, axis=1, keepdims=True), 1e-9)
        answers = np.unique([row.answer for row in rows], return_inverse=True)[1]
        return cls(rows, vectors, answers, partial(ctx.embed, encoder))

    async def keep_fitting(self, index: int, texts: Iterable[str]) -> dict[str, float]:
        """Return the texts that ask for this row and no other, each with its cosine."""
        numbers = all_numbers(self.rows[index].question)
        texts = [text for text in dict.fromkeys(texts) if all_numbers(text) == numbers]
        if not texts:
            return {}
        cosines = await self.embed_texts(texts) @ self.vectors.T
        rivals = cosines[:, self.answers != self.answers[index]].max(axis=1, initial=-1)
        measured = zip(texts, cosines[:, index], np.maximum(MIN_COSINE, rivals + MIN_LEAD), strict=True)
        return {text: float(cosine) for text, cosine, least in measured if cosine >= least}


async def make_variants(
    rows: Sequence[Example],
    wordings: Mapping[int, Sequence[str]],
    is_allowed: Callable[[int, str], bool],
    count: int,
    encoder: str,
    ctx: Context,
) -> dict[int, list[str]]:
    """Return up to `count` variants for each index in `wordings`, which holds the texts to start from."""
    lexicon = await _Lexicon.embed(chain(*wordings.values()), encoder, ctx, NEIGHBOURS, MIN_WORD_COSINE)
    topics, indices = await _Topics.embed(rows, encoder, ctx), list(wordings)

    def swap(index: int, draw: random.Random) -> str:
        text = draw.choice([rows[index].question, *wordings[index]])
        return _WORD.sub(lambda word: lexicon.swap_word(word[0], SWAP_CHANCE, draw), text)

    def cross(index: int, draw: random.Random) -> str:
        other = draw.choice(indices)
        frame = draw.choice(wordings[other])
        slots = lexicon.rank_key_words(frame, topics.vectors[other])[: draw.choice((2, 3))]
        own = lexicon.rank_key_words(rows[index].question, topics.vectors[index])[: len(slots)]
        own = [lexicon.swap_word(word, CROSSED_SWAP_CHANCE, draw) for word in draw.sample(own, len(own))]
        fillers = dict.fromkeys(slots, "") | dict(zip(slots, own, strict=False))
        filled = _WORD.sub(lambda word: fillers.get(word[0].lower(), word[0]), frame)
        return re.sub(r" +(?=[ ?.,!]|$)", "", filled).strip()

    variants = {}
    for index in indices:
        draw, picked = random.Random(rows[index].question), list[str]()
        for make, wanted in ((swap, round(SWAPPED_SHARE * count)), (cross, count)):
            made = [make(index, draw) for _ in range(TRIES * (wanted - len(picked)))]
            new = (text for text in made if text not in (*picked, *wordings[index]) and is_allowed(index, text))
            picked += await topics.keep_fitting(index, new)
            del picked[wanted:]
        variants[index] = picked
    return variants


async def swap_key_words(
    rows: Sequence[Example], tests: Mapping[int, str], trained: Mapping[int, Sequence[str]], encoder: str, ctx: Context
) -> dict[int, str]:
    """Return the tests, each with its key word replaced by a near one that no `trained` question of its row has, if one
    fits. A small writer keeps the key word in all its wordings, and people do not."""
    lexicon = await _Lexicon.embed(tests.values(), encoder, ctx, TEST_NEIGHBOURS, MIN_TEST_WORD_COSINE)
    topics, swapped = await _Topics.embed(rows, encoder, ctx), dict(tests)
    for index, test in tests.items():
        for key in lexicon.rank_key_words(test, topics.vectors[index])[:1]:
            seen = {word[:STEM].lower() for text in (key, *trained[index]) for word in _WORD.findall(text)}
            unseen = [word for word in lexicon.neighbours[key] if word[:STEM] not in seen][:NEIGHBOURS]
            fitting = await topics.keep_fitting(index, (re.sub(rf"(?i)\b{key}\b", word, test) for word in unseen))
            swapped[index] = max(fitting, key=fitting.__getitem__, default=test)
    return swapped
