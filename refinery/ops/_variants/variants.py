"""Variants of English questions that need no writer.

    borrowed  "Are dogs allowed?" → "Could my spaniel come along?": a shipped wording of the same intent
    varied    "Can I bring a kayak?" → "Do you offer canoe paddle?": key words in a sentence of any intent

Few varied ones are good English. They teach that the key words choose the answer, and that the sentence around them
does not. Without them, whatever sounds like a person would get the answer of a row that has borrowed wordings.
"""

import random
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice
from typing import NamedTuple

from refinery.ops._variants.intents import IntentMatch, list_frames, read_intents
from refinery.ops._variants.topics import Topics
from refinery.text.numbers import NUMBER, all_numbers
from refinery.text.stems import stem_word

REPEATED_SHARE = 0.1
"""Of a row's variants: the question itself, which would otherwise get lost among the others."""
BORROWED_SHARE, MAX_REPEATS = 0.5, 2
"""Of a row's variants, and of each borrowed wording."""
WEAR = 1.5
"""A key word's weight falls with this power of its uses, so that the rarer ones get their turn."""
TRIES = 3
"""Candidates for each variant that is wanted."""


class Variant(NamedTuple):
    reason: str
    text: str


async def make_variants(
    topics: Topics, matches: Mapping[int, Sequence[IntentMatch]], is_allowed: Callable[[int, str], bool], count: int
) -> dict[int, list[Variant]]:
    """Return up to `count` variants for each row in `matches`. They have the numbers of its question, and no others."""
    frames = list_frames(read_intents())

    async def vary(index: int) -> list[Variant]:
        question = topics.rows[index].question

        def is_usable(text: str) -> bool:
            return all_numbers(text) == all_numbers(question) and is_allowed(index, text)

        shipped = (text for match in matches[index] for text in (*match.intent.wordings, *match.intent.headings))
        borrowed = ([*filter(is_usable, shipped)] * MAX_REPEATS)[: round(BORROWED_SHARE * count)]
        repeated = [question] * round(REPEATED_SHARE * count)
        filled = islice(_fill_frames(frames, await topics.weigh_key_words(index), question), TRIES * count)
        varied = islice(filter(is_usable, filled), count - len(borrowed) - len(repeated))
        made = {"repeated": repeated, "borrowed": borrowed, "varied": list(varied)}
        return [Variant(reason, text) for reason, texts in made.items() for text in texts]

    return {index: await vary(index) for index in matches}


def _fill_frames(frames: Sequence[str], key_words: Mapping[str, float], question: str) -> Iterator[str]:
    """The question's numbers follow the first key word."""
    draw, uses = random.Random(question), Counter[str]()
    numbers = [number[0].strip() for number in NUMBER.finditer(question)]

    def draw_word() -> str:
        weights = [weight / (1 + uses[stem_word(word)]) ** WEAR for word, weight in key_words.items()]
        (word,) = draw.choices(list(key_words), weights)
        uses[stem_word(word)] += 1
        return word

    while key_words:
        yield draw.choice(frames).format(" ".join([draw_word(), *numbers]), draw_word())
