"""What each row of a FAQ is about, and which words say so, by a sentence encoder."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Self

import numpy as np

from refinery.models.encoder import list_vocabulary
from refinery.ops._context import Context
from refinery.ops._cosines import rank_words
from refinery.records import Example
from refinery.text.grammar import FUNCTION_WORDS
from refinery.text.words import find_words

APOSTROPHES = "'’"
MIN_LEAD = 0.04
"""Of a text's cosine with its row, over that with every row that has another answer."""
MIN_WORD_COSINE, MIN_WORD_LEAD = 0.15, 0.02
"""Between a key word and its row, and its lead. A single word is never as near as a question."""
NEIGHBOURS, MIN_NEIGHBOUR_COSINE = 8, 0.55
RELATED_WORDS = 60
FEWEST_WORDS = 16
"""Each word of "Can I hire climbing shoes?" may be nearer to another row. So the heaviest of those fill a row's list up
to this number."""
MAX_LEAD, IN_QUESTION, TEMPERATURE = 0.1, 0.15, 0.2
"""A key word's weight is the softmax of its cosine with the row, plus its lead, plus a bonus if the question has it."""


def list_content_words(text: str) -> list[str]:
    """Each once, in lower case."""
    found = (word[0].lower() for word in find_words(text, APOSTROPHES))
    plain = (word for word in dict.fromkeys(found) if len(word) > 2 and word.isascii() and word.isalpha())
    return [word for word in plain if word not in FUNCTION_WORDS]


@dataclass(frozen=True)
class Topics:
    """The answer tells what a short question is about."""

    rows: Sequence[Example]
    vectors: np.ndarray
    answers: np.ndarray
    """Equal numbers for equal answers."""
    words: np.ndarray
    """The content words of the encoder's vocabulary."""
    word_vectors: np.ndarray
    embed_texts: Callable[[list[str]], Awaitable[np.ndarray]]

    @classmethod
    async def embed(cls, rows: Sequence[Example], encoder: str, ctx: Context) -> Self:
        questions = await ctx.embed(encoder, [row.question for row in rows])
        sums = questions + await ctx.embed(encoder, [f"{row.question} {row.answer}" for row in rows])
        vectors = sums / np.maximum(np.linalg.norm(sums, axis=1, keepdims=True), 1e-9)
        answers = np.unique([row.answer for row in rows], return_inverse=True)[1]
        words = [word for word in list_vocabulary(encoder) if word not in FUNCTION_WORDS]
        embed_texts = partial(ctx.embed, encoder)
        word_vectors = (await embed_texts(words)).reshape(len(words), vectors.shape[1])
        return cls(rows, vectors, answers, np.array(words), word_vectors, embed_texts)

    def measure_leads(self, index: int, cosines: np.ndarray) -> np.ndarray:
        """Return how far each text is nearer to this row than to any with another answer. `cosines`: (texts, rows)."""
        leads: np.ndarray = cosines[:, index] - cosines[:, self.answers != self.answers[index]].max(axis=1, initial=-1)
        return leads

    def list_near_words(self, vector: np.ndarray, min_cosine: float) -> list[str]:
        """The nearest first."""
        return [*map(str, self.words[rank_words(self.word_vectors, vector, min_cosine)])]

    async def rank_content_words(self, index: int, text: str) -> dict[str, np.ndarray]:
        """Return the text's words that are near this row, the nearest first, each with its vector."""
        words = list_content_words(text)
        if not words:
            return {}
        vectors = await self.embed_texts(words)
        return {words[place]: vectors[place] for place in rank_words(vectors, self.vectors[index], MIN_WORD_COSINE)}

    async def weigh_key_words(self, index: int) -> dict[str, float]:
        """Return the words that tell this row from the others: its own, their neighbours, and those near all of it."""
        row = self.rows[index]
        own = await self.rank_content_words(index, f"{row.question} {row.answer}")
        near = [word for each in own.values() for word in self.list_near_words(each, MIN_NEIGHBOUR_COSINE)[:NEIGHBOURS]]
        related = self.list_near_words(self.vectors[index], MIN_WORD_COSINE)[:RELATED_WORDS]
        words = list(dict.fromkeys([*own, *near, *related]))
        if not words:
            return {}
        cosines = await self.embed_texts(words) @ self.vectors.T
        leads, are_asked = self.measure_leads(index, cosines), np.isin(words, list_content_words(row.question))
        weights = np.exp((cosines[:, index] + np.minimum(leads, MAX_LEAD) + IN_QUESTION * are_asked) / TEMPERATURE)
        places = [*np.flatnonzero(leads >= MIN_WORD_LEAD)]
        shared = [place for place in np.argsort(-weights, kind="stable") if leads[place] < MIN_WORD_LEAD]
        places += shared[: max(0, FEWEST_WORDS - len(places))]
        return {words[place]: float(weights[place]) for place in places}
