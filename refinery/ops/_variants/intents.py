"""Questions that many English FAQs share, each in ten wordings as people might type them. A model wrote them.

A line of a file in FOLDER has an intent's headings, a tab, and its wordings; `|` parts the items of each.
An encoder often fails to tell that "Could my spaniel come along?" asks "Are dogs allowed?", but it does find that
heading in a FAQ.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import numpy as np

from refinery.ops._context import Context
from refinery.ops._variants.topics import APOSTROPHES, MIN_LEAD, Topics, list_content_words
from refinery.text.numbers import all_numbers
from refinery.text.words import find_words

FOLDER = Path(__file__).parents[2] / "data" / "prompts" / "intents"
"""A change of these files needs a new VERSION of `reword`."""
MAX_GAP = 0.2
"""Of an intent's cosine with a row, below that of the row's nearest intent."""
MIN_ENTAILMENT = 0.8
"""In both directions. At 0.5, "How much are group classes?" would borrow from "How big are the classes?"."""
RARE = 10
"""A word that fewer intents have is what its sentence is about."""
FRAME_WORDS = range(4, 8)
"""Longer sentences take longer to train on, and teach no more."""


@dataclass(frozen=True)
class Intent:
    headings: tuple[str, ...]
    wordings: tuple[str, ...]


@dataclass(frozen=True)
class IntentMatch:
    intent: Intent
    cosine: float
    """Between the row and the nearer of the headings."""


@cache
def read_intents() -> tuple[Intent, ...]:
    lines = (line for file in sorted(FOLDER.glob("*.tsv")) for line in file.read_text("utf-8").splitlines())
    return tuple(Intent(*(tuple(half.split("|")) for half in line.split("\t"))) for line in lines)


async def match_intents(topics: Topics, indices: Iterable[int], min_cosine: float) -> dict[int, list[IntentMatch]]:
    """Return for each of these rows the intents that ask for it and no other, the nearest first."""
    intents = read_intents()
    headings = await topics.embed_texts([heading for intent in intents for heading in intent.headings])
    cosines = (headings @ topics.vectors.T).reshape(len(intents), -1, len(topics.rows)).max(axis=1)

    def match(index: int) -> list[IntentMatch]:
        own = cosines[:, index]
        near = np.flatnonzero(own >= max(min_cosine, own.max() - MAX_GAP))
        leading = near[topics.measure_leads(index, cosines[near]) >= MIN_LEAD]
        return [IntentMatch(intents[place], float(own[place])) for place in sorted(leading, key=lambda at: -own[at])]

    return {index: match(index) for index in indices}


async def keep_equivalent(
    question: str, matches: Sequence[IntentMatch], cross_encoder: str, ctx: Context
) -> list[IntentMatch]:
    """Return the matches with a heading that follows from the question, and the question from it. A cosine finds the
    topic alone: it is high between "Can I store wine?" and "Can I bring my own wine?"."""
    equivalent = []
    for match in matches:
        pairs = [pair for heading in match.intent.headings for pair in ((question, heading), (heading, question))]
        entailments = (await ctx.entail(cross_encoder, pairs))[:, 0].reshape(-1, 2)
        if entailments.min(axis=1).max() >= MIN_ENTAILMENT:
            equivalent.append(match)
    return equivalent


def list_frames(intents: Sequence[Intent]) -> list[str]:
    """Return the wordings that have one or two rare words, with two slots in their place: "May we supply our own
    {} {}?". The common words stay, so that every row sees them, and none is chosen for them alone."""
    counts = Counter(word for intent in intents for word in list_content_words(" ".join(intent.wordings)))

    def cut_frame(wording: str) -> str:
        frame = wording
        for word in reversed(list(find_words(wording, APOSTROPHES))):
            if 0 < counts[word[0].lower()] < RARE:
                frame = frame[: word.start()] + "{}" + frame[word.end() :]
        return frame.replace("{}", "{} {}") if frame.count("{}") == 1 else frame

    wordings = (text for intent in intents for text in intent.wordings if len(text.split()) in FRAME_WORDS)
    frames = (cut_frame(text) for text in wordings if not all_numbers(text))
    return [frame for frame in frames if frame.count("{}") == 2]
