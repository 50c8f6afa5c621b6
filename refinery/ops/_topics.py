"""What each row of a FAQ is about, and which words say so, by a sentence encoder."""

import re
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Self

import numpy as np

from refinery.checks.names import FUNCTION_WORDS
from refinery.models.encoder import list_vocabulary
from refinery.ops._context import Context
from refinery.ops._lexicon import rank_words
from refinery.records import Example

WORD = re.compile(r"(?<![\w'’])[A-Za-z]{3,}(?![\w'’])")
MIN_COSINE, MIN_LEAD = 0.15, 0.02
"""Between a text and its row, and over every row with another answer."""
RELATED_WORDS = 80
NEIGHBOURS, MIN_WORD_COSINE = 8, 0.55
COMMON_WORDS, FREQUENT_WORDS, MIN_FREQUENT_ROWS = 25, 6, 4

MAX_LEAD, IN_QUESTION, IN_ANSWER_ALONE, GENERIC = 0.1, 0.15, 0.2, -0.25
"""What is added to a key word's cosine with its row."""
MIN_GENERIC_COSINE = 0.62
TEMPERATURE = 0.12


def list_content_words(text: str) -> list[str]:
    """Each once, in lower case."""
    return [word for word in dict.fromkeys(map(str.lower, WORD.findall(text))) if word not in FUNCTION_WORDS]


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

    @cached_property
    def _row_counts(self) -> Counter[str]:
        return Counter(word for row in self.rows for word in list_content_words(f"{row.question} {row.answer}"))

    def list_near_words(self, vector: np.ndarray, min_cosine: float) -> list[str]:
        """The nearest first."""
        return [*map(str, self.words[rank_words(self.word_vectors, vector, min_cosine)])]

    def list_common_words(self) -> list[str]:
        """Return the words of the file as a whole; those that many rows use stand several times."""
        frequent = [word for word, rows in self._row_counts.most_common(FREQUENT_WORDS) if rows >= MIN_FREQUENT_ROWS]
        return [*self.list_near_words(self.vectors.mean(axis=0), 0)[:COMMON_WORDS], *frequent * MIN_FREQUENT_ROWS]

    async def rank_content_words(self, index: int, text: str) -> dict[str, np.ndarray]:
        """Return the text's words that are near this row, the nearest first, each with its vector."""
        words = list_content_words(text)
        if not words:
            return {}
        vectors = await self.embed_texts(words)
        return {words[place]: vectors[place] for place in rank_words(vectors, self.vectors[index], MIN_COSINE)}

    async def weigh_key_words(self, index: int, generic: np.ndarray) -> dict[str, float]:
        """Return the row's own words, their neighbours and the words near the whole row, each with how well it tells
        the row from the others. `generic`: vectors of words that any question may have, such as "allowed"."""
        row = self.rows[index]
        own = await self.rank_content_words(index, f"{row.question} {row.answer}")
        near = [word for vector in own.values() for word in self.list_near_words(vector, MIN_WORD_COSINE)[:NEIGHBOURS]]
        related = self.list_near_words(self.vectors[index], MIN_COSINE)[:RELATED_WORDS]
        words, asked = list(dict.fromkeys([*own, *near, *related])), list_content_words(row.question)
        if not words:
            return {}
        vectors = await self.embed_texts(words)
        cosines, leads = self._compare(index, vectors)
        scores = cosines + np.minimum(leads, MAX_LEAD)
        scores += [IN_QUESTION * (word in asked) for word in words]
        scores += [IN_ANSWER_ALONE * (w in own and w not in asked and self._row_counts[w] == 1) for w in words]
        scores += GENERIC * ((vectors @ generic.T).max(axis=1) > MIN_GENERIC_COSINE)
        return dict(zip(words, np.exp((scores - scores.max()) / TEMPERATURE).tolist(), strict=True))

    def _compare(self, index: int, vectors: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        """Return the cosines with this row, and how far they lie above those with any row that has another answer."""
        cosines = vectors @ self.vectors.T
        rivals = cosines[:, self.answers != self.answers[index]].max(axis=1, initial=-1)
        return cosines[:, index], cosines[:, index] - rivals

    async def keep_fitting(self, index: int, texts: Iterable[str]) -> dict[str, float]:
        """Return the texts that ask for this row and no other, each with its cosine."""
        texts = list(dict.fromkeys(texts))
        if not texts:
            return {}
        measured = zip(texts, *self._compare(index, await self.embed_texts(texts)), strict=True)
        return {text: float(cosine) for text, cosine, lead in measured if lead >= MIN_LEAD and cosine >= MIN_COSINE}
