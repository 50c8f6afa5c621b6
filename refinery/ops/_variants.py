"""Variants of English questions, made by rules and picked by an encoder. They need no writer.

    swapped   "Is smoking permitted?" → "Is tobacco allowed?": words give way to their neighbours in the encoder
    crossed   "Can I bring a kayak?" → "Can I smoking a permitted?": the key words stand in another row's question
    related   "Can I bring a kayak?" → "We have a canoe. Is paddle fine?": words near the whole row stand in a statement

Most then get a word of the file's other rows: "Is tobacco allowed on the boat?". Few are good English. They teach that
the key words choose the answer, and that the sentence around them does not.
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
from refinery.ops._lexicon import rank_words
from refinery.records import Example

NEIGHBOURS, MIN_WORD_COSINE = 8, 0.58
TEST_NEIGHBOURS, MIN_TEST_WORD_COSINE = 40, 0.45
"""Training has taken the nearest."""
MIN_COSINE, MIN_LEAD = 0.4, 0.04
"""Between a variant and its row, and over every row with another answer."""
RELATED_WORDS, MIN_RELATED_COSINE = 24, 0.3
SWAPPED_SHARE, RELATED_SHARE = 0.3, 0.4
SWAP_CHANCE, CROSSED_SWAP_CHANCE = 0.5, 0.35
"""For each content word."""
TRIES = 3
"""Candidates for each variant that is wanted."""
STATEMENTS = (
    "I would like {} {}.",
    "I need {} for my {}.",
    "I want to {} the {}. How?",
    "I'm {} and want {}.",
    "I have a problem with {} {}.",
    "We have a {}. Is {} fine?",
    "We're {} with {}, any advice?",
    "My {} is {}. What now?",
    "Tell me about your {} and {}.",
    "What's the {} {}?",
    "Any {} for {}?",
    "Who deals with {} {}?",
)
"""People say what they want, and a FAQ only asks."""
DISTRACTED_SHARE = 0.7
COMMON_WORDS = 40
"""Those that are nearest to the file as a whole. Half of the distractors are among them."""
DISTRACTIONS = (
    "{text} on the {word}{mark}",
    "{text} for my {word}{mark}",
    "{text} with {word}{mark}",
    "{text}{mark} Is that OK for {word}?",
    "About the {word}: {text}{mark}",
    "We are {word} soon. {text}{mark}",
)
"""A word that only one row has would choose that row's answer, as "boat" does in a ferry's FAQ."""
_WORD = re.compile(r"(?<![\w'’])[A-Za-z]{3,}(?![\w'’])")


@dataclass(frozen=True)
class _Lexicon:
    """The content words of a file's questions, in lower case."""

    vectors: Mapping[str, np.ndarray]
    neighbours: Mapping[str, list[str]]
    """The nearest first."""

    @classmethod
    async def embed(cls, texts: Iterable[str], topics: "Topics", neighbours: int, min_cosine: float) -> Self:
        used = sorted({word.lower() for text in texts for word in _WORD.findall(text)} - FUNCTION_WORDS)
        vectors = dict(zip(used, await topics.embed_texts(used), strict=True))

        def find_neighbours(word: str) -> list[str]:
            return [near for near in topics.list_near_words(vectors[word], min_cosine) if near != word][:neighbours]

        return cls(vectors, {word: find_neighbours(word) for word in used})

    def rank_key_words(self, text: str, topic: np.ndarray) -> list[str]:
        content = dict.fromkeys(word for word in map(str.lower, _WORD.findall(text)) if word in self.vectors)
        return sorted(content, key=lambda word: -float(self.vectors[word] @ topic))

    def swap_word(self, word: str, chance: float, draw: random.Random) -> str:
        near = self.neighbours.get(word.lower())
        return near[int(len(near) * draw.random() ** 1.5)] if near and draw.random() < chance else word


@dataclass(frozen=True)
class Topics:
    """What each row is about. The answer tells that of a short question."""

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
        return cls(rows, vectors, answers, np.array(words), await embed_texts(words), embed_texts)

    def list_near_words(self, vector: np.ndarray, min_cosine: float) -> list[str]:
        """The nearest first."""
        return [*map(str, self.words[rank_words(self.word_vectors, vector, min_cosine)])]

    def list_related_words(self, index: int) -> list[str]:
        """Return the words that are nearest to this row, and nearer than to any other."""
        near = rank_words(self.word_vectors, self.vectors[index], MIN_RELATED_COSINE)
        leading = near[self._leads(index, self.word_vectors[near] @ self.vectors.T)]
        return [*map(str, self.words[leading[:RELATED_WORDS]])]

    def _leads(self, index: int, cosines: np.ndarray) -> np.ndarray:
        """`cosines`: (texts, rows)."""
        rivals = cosines[:, self.answers != self.answers[index]].max(axis=1, initial=-1)
        return np.greater_equal(cosines[:, index], rivals + MIN_LEAD)

    async def keep_fitting(self, index: int, texts: Iterable[str]) -> dict[str, float]:
        """Return the texts that ask for this row and no other, each with its cosine."""
        numbers = all_numbers(self.rows[index].question)
        texts = [text for text in dict.fromkeys(texts) if all_numbers(text) == numbers]
        if not texts:
            return {}
        cosines = await self.embed_texts(texts) @ self.vectors.T
        measured = zip(texts, cosines[:, index], self._leads(index, cosines), strict=True)
        return {text: float(cosine) for text, cosine, leads in measured if leads and cosine >= MIN_COSINE}


async def make_variants(
    topics: Topics, wordings: Mapping[int, Sequence[str]], is_allowed: Callable[[int, str], bool], count: int
) -> dict[int, list[str]]:
    """Return up to `count` variants for each index in `wordings`, which holds the texts to start from."""
    lexicon = await _Lexicon.embed(chain(*wordings.values()), topics, NEIGHBOURS, MIN_WORD_COSINE)
    rows, indices = topics.rows, list(wordings)
    related = {index: topics.list_related_words(index) for index in indices}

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

    def relate(index: int, draw: random.Random) -> str:
        keys = lexicon.rank_key_words(rows[index].question, topics.vectors[index])[:2]
        pool = [*related[index], *keys]
        return draw.choice(STATEMENTS).format(*draw.sample(pool, 2)) if len(pool) > 1 else rows[index].question

    makers = ((swap, SWAPPED_SHARE), (relate, SWAPPED_SHARE + RELATED_SHARE), (cross, 1.0))
    variants = {}
    for index in indices:
        draw, picked = random.Random(rows[index].question), list[str]()
        for make, share in makers:
            wanted = round(share * count)
            made = [make(index, draw) for _ in range(TRIES * (wanted - len(picked)))]
            new = [text for text in dict.fromkeys(made) if text not in (*picked, *wordings[index])]
            new, enough = [text for text in new if is_allowed(index, text)], len(made) // 2
            for part in (new[:enough], new[enough:]):  # embedding is the dear part, and half mostly suffices
                picked += await topics.keep_fitting(index, part if len(picked) < wanted else ())
            del picked[wanted:]
        variants[index] = picked
    return await _add_distractors(topics, variants, is_allowed)


async def _add_distractors(
    topics: Topics, variants: Mapping[int, Sequence[str]], is_allowed: Callable[[int, str], bool]
) -> dict[int, list[str]]:
    """A variant that would then ask for another row stays as it is."""
    common = topics.list_near_words(topics.vectors.mean(axis=0), 0)[:COMMON_WORDS]
    used = [word for text in chain(*variants.values()) for word in _WORD.findall(text.lower())]
    pools = [pool for pool in (common, [word for word in used if word not in FUNCTION_WORDS]) if pool]

    def distract(text: str, draw: random.Random) -> str:
        if not pools or draw.random() >= DISTRACTED_SHARE:
            return text
        bare, word = text.rstrip("?.!"), draw.choice(draw.choice(pools))
        return draw.choice(DISTRACTIONS).format(text=bare, word=word, mark=text[len(bare) :])

    distracted = {}
    for index, texts in variants.items():
        draw = random.Random(topics.rows[index].answer)
        made = {text: distract(text, draw) for text in texts}
        fitting = await topics.keep_fitting(index, (new for new in made.values() if is_allowed(index, new)))
        distracted[index] = [new if new in fitting else text for text, new in made.items()]
    return distracted


async def swap_key_words(
    topics: Topics, tests: Mapping[int, str], trained: Mapping[int, Sequence[str]]
) -> dict[int, str]:
    """Return the tests, each with its key word replaced by a near one that no `trained` question of its row has, if one
    fits. A small writer keeps the key word in all its wordings, and people do not."""
    lexicon = await _Lexicon.embed(tests.values(), topics, TEST_NEIGHBOURS, MIN_TEST_WORD_COSINE)
    swapped = dict(tests)
    for index, test in tests.items():
        for key in lexicon.rank_key_words(test, topics.vectors[index])[:1]:
            seen = {word[:STEM].lower() for text in (key, *trained[index]) for word in _WORD.findall(text)}
            unseen = [word for word in lexicon.neighbours[key] if word[:STEM] not in seen][:NEIGHBOURS]
            fitting = await topics.keep_fitting(index, (re.sub(rf"(?i)\b{key}\b", word, test) for word in unseen))
            swapped[index] = max(fitting, key=fitting.__getitem__, default=test)
    return swapped
