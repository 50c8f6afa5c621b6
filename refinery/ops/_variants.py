"""Variants of English questions, made by rules and picked by an encoder. They need no writer.

    swapped   "Is smoking permitted?" → "Is tobacco allowed?": words give way to their neighbours in the encoder
    framed    "Can I bring a kayak?" → "Where is the canoe paddle?": key words stand in a sentence that any row may get

Some then get a word of the whole file: "Is tobacco allowed on the boat?". Few are good English. They teach that the key
words choose the answer, and that the sentence around them does not.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import TypeVar

import numpy as np

from refinery.checks.numbers import NUMBER, all_numbers
from refinery.ops._claims import STEM
from refinery.ops._frames import DISTRACTIONS, FRAMES
from refinery.ops._topics import MIN_WORD_COSINE, NEIGHBOURS, WORD, Topics, list_content_words

SWAPPED_SHARE, SWAP_CHANCE = 0.12, 0.5
"""Of the variants, and for each content word. They keep the question's own "when" or "how much"."""
FILE_FRAMES_SHARE, FILE_FRAME_SLOTS = 0.2, 2
"""Frames that are the file's questions without their key words."""
TWO_WORDS_SHARE, DISTRACTED_SHARE, CASUAL_SHARE = 0.5, 0.35, 0.15
WEAR = 1.5
"""A key word's weight falls with this power of its uses, so that the rarer ones get their turn."""
ROUNDS, TRIES = 4, 1.4
"""Each round makes so many candidates for each variant that is still wanted."""
TEST_NEIGHBOURS, MIN_TEST_WORD_COSINE, MIN_TEST_COSINE = 40, 0.45, 0.4
"""Training has taken the nearest."""
ROWS_AT_ONCE = 64

Result = TypeVar("Result")


@dataclass(frozen=True)
class _Candidate:
    text: str
    gist: str
    """What the encoder judges. Were it shown the frame, each row would keep the frames that are like its own question,
    and the model would learn to choose by them."""


@dataclass
class _Maker:
    """Of one row's candidates."""

    question: str
    neighbours: Mapping[str, Sequence[str]]
    key_words: Mapping[str, float]
    file_frames: Sequence[str]
    common_words: Sequence[str]
    draw: random.Random
    uses: Counter[str] = field(default_factory=Counter)

    def swap_words(self) -> _Candidate:
        def swap(word: str) -> str:
            near = self.neighbours.get(word.lower())
            return self.draw.choice(near) if near and self._happens(SWAP_CHANCE) else word

        text = WORD.sub(lambda word: swap(word[0]), self.question)
        return self._roughen(_Candidate(text, text))

    def fill_frame(self) -> _Candidate:
        frame = self.draw.choice(self.file_frames if self.file_frames and self._happens(FILE_FRAMES_SHARE) else FRAMES)
        if frame.count("{}") == 1 and self._happens(TWO_WORDS_SHARE):
            frame = frame.replace("{}", "{} {}")
        words = self._draw_key_words(frame.count("{}"))
        words[-1] = " ".join([words[-1], *(number[0].strip() for number in NUMBER.finditer(self.question))])
        before, *after = frame.split("{}")
        text = before + "".join(word + part for word, part in zip(words, after, strict=True))
        return self._roughen(_Candidate(text[0].upper() + text[1:], " ".join(words)))

    def _draw_key_words(self, count: int) -> list[str]:
        left = {word: weight / (1 + self.uses[word[:STEM]]) ** WEAR for word, weight in self.key_words.items()}
        words = list[str]()
        while len(words) < count:
            words += self.draw.choices(list(left), list(left.values()))
            if len(left) > 1:
                del left[words[-1]]
        self.uses.update(word[:STEM] for word in words)
        return words

    def _roughen(self, candidate: _Candidate) -> _Candidate:
        text, gist = candidate.text, candidate.gist
        if self.common_words and self._happens(DISTRACTED_SHARE):
            bare, word = text.rstrip("?.!"), self.draw.choice(self.common_words)
            text, gist = (
                self.draw.choice(DISTRACTIONS).format(text=bare, word=word, mark=text[len(bare) :]),
                f"{gist} {word}",
            )
        return _Candidate(text.lower().rstrip("?.") if self._happens(CASUAL_SHARE) else text, gist)

    def _happens(self, chance: float) -> bool:
        return self.draw.random() < chance


async def make_variants(
    topics: Topics, indices: Iterable[int], is_allowed: Callable[[int, str], bool], count: int
) -> dict[int, list[str]]:
    """Return up to `count` variants of each of these rows' questions."""
    asked = await _map_rows(lambda index: topics.rank_content_words(index, topics.rows[index].question), indices)
    frames = (_cut_frame(topics.rows[index].question, words) for index, words in asked.items())
    file_frames = [frame for frame in frames if "{}" in frame and not all_numbers(frame)]
    generic, common_words = await topics.embed_texts(list_content_words(" ".join(FRAMES))), topics.list_common_words()

    async def vary(index: int) -> list[str]:
        question, words = topics.rows[index].question, asked[index]
        key_words = await topics.weigh_key_words(index, generic)
        near = {
            word: _list_neighbours(topics, word, vector, MIN_WORD_COSINE)[:NEIGHBOURS] for word, vector in words.items()
        }
        maker = _Maker(question, near, key_words, file_frames, common_words, random.Random(question))
        picked = await _pick(topics, index, maker.swap_words, is_allowed, [], round(SWAPPED_SHARE * count))
        return await _pick(topics, index, maker.fill_frame, is_allowed, picked, count) if key_words else picked

    return await _map_rows(vary, asked)


async def _map_rows(function: Callable[[int], Awaitable[Result]], indices: Iterable[int]) -> dict[int, Result]:
    """Rows that wait together share a pass of the encoder, and an opening of the store."""
    results, waiting = dict[int, Result](), iter(indices)
    while some := list(islice(waiting, ROWS_AT_ONCE)):
        results.update(zip(some, await asyncio.gather(*map(function, some)), strict=True))
    return results


def _cut_frame(question: str, ranked_words: Iterable[str]) -> str:
    slots = set(islice(ranked_words, FILE_FRAME_SLOTS))
    return WORD.sub(lambda word: "{}" if word[0].lower() in slots else word[0], question)


def _list_neighbours(topics: Topics, word: str, vector: np.ndarray, min_cosine: float) -> list[str]:
    return [near for near in topics.list_near_words(vector, min_cosine) if near != word]


async def _pick(
    topics: Topics,
    index: int,
    make: Callable[[], _Candidate],
    is_allowed: Callable[[int, str], bool],
    earlier: Sequence[str],
    count: int,
) -> list[str]:
    """Return the `earlier` texts and new ones that ask for this row, `count` at most."""
    question, picked = topics.rows[index].question, dict.fromkeys(earlier)
    for _ in range(ROUNDS):
        made = [make() for _ in range(int(np.ceil(TRIES * (count - len(picked)))))]
        made = [each for each in made if each.text != question and all_numbers(each.text) == all_numbers(question)]
        made = [each for each in made if is_allowed(index, each.text)]
        fitting = await topics.keep_fitting(index, (each.gist for each in made))
        picked |= dict.fromkeys(each.text for each in made if each.gist in fitting)
    return list(picked)[:count]


async def swap_key_words(
    topics: Topics, tests: Mapping[int, str], trained: Mapping[int, Sequence[str]]
) -> dict[int, str]:
    """Return the tests, each with its key word replaced by a near one that no `trained` question of its row has, if one
    fits. A small writer keeps the key word in all its wordings, and people do not."""
    return await _map_rows(lambda index: _swap_key_word(topics, index, tests[index], trained[index]), tests)


async def _swap_key_word(topics: Topics, index: int, test: str, trained: Sequence[str]) -> str:
    if not (words := await topics.rank_content_words(index, test)):
        return test
    key = next(iter(words))
    seen = {word[:STEM].lower() for text in (key, *trained) for word in WORD.findall(text)}
    near = _list_neighbours(topics, key, words[key], MIN_TEST_WORD_COSINE)[:TEST_NEIGHBOURS]
    unseen = [word for word in near if word[:STEM] not in seen][:NEIGHBOURS]
    fitting = await topics.keep_fitting(index, (_replace_word(test, key, word) for word in unseen))
    best = max(fitting, key=fitting.__getitem__, default=test)
    return best if fitting.get(best, 0) >= MIN_TEST_COSINE else test


def _replace_word(text: str, old: str, new: str) -> str:
    return WORD.sub(lambda word: new if word[0].lower() == old else word[0], text)
