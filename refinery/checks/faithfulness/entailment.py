"""Whether each sentence of either text follows from the other text, by a cross-encoder."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

import numpy as np

from refinery.checks.faithfulness.records import STRICT, Change, Checked, Doubt, Leeway, Texts
from refinery.checks.texts import is_within
from refinery.models.local.entailment import TextPair
from refinery.text.markdown import strip_markdown
from refinery.text.sentences import split_sentences
from refinery.text.stems import read_stems, stem_word
from refinery.text.words import count, words

PREMISE_WORDS = 80
"""The cross-encoder was trained on single sentences, and loses track of longer premises."""
QUESTION_WORDS = 40
FRAGMENT_WORDS = 4
"""An item of a list, a heading or a bare answer is no statement that could follow from anything."""
SURE = 0.9
"""From this probability on, no further premise is tried for a sentence."""

Predict = Callable[[list[TextPair]], Awaitable[np.ndarray]]
"""See `Context.entail`."""


@dataclass(frozen=True, slots=True)
class Claim:
    """A sentence of one text, which holds if one of its premises from the other text entails it."""

    change: Change
    """What it is if none does."""
    sentence: str
    premises: tuple[str, ...]

    @property
    def hypothesis(self) -> str:
        return strip_markdown(self.sentence)


def list_claims(texts: Texts, leeway: Leeway = STRICT) -> list[Claim]:
    """Return the sentences of either text whose words do not show that the other has them. A clause is not read by
    itself: out of its sentence, a right one seldom follows."""
    question = texts.request if count(texts.request) <= QUESTION_WORDS else ""
    sides: dict[Change, tuple[str, str]] = {
        "added": (texts.response, texts.reference),
        "dropped": (texts.reference, texts.response),
    }
    if leeway.may_drop or leeway.may_add:
        del sides["dropped" if leeway.may_drop else "added"]
    claims = []
    for change, (own, other) in sides.items():
        others = split_sentences(other)
        same, running = {tuple(words(each)) for each in others}, _stem_all(other)
        for sentence in split_sentences(own):
            said, stemmed = tuple(words(sentence)), _stem_all(sentence)
            is_repeated = said in same or (len(said) <= FRAGMENT_WORDS and is_within(stemmed, running))
            if not is_repeated:
                claims.append(Claim(change, sentence, _list_premises(sentence, others, question)))
    return claims


def _stem_all(text: str) -> tuple[str, ...]:
    return tuple(map(stem_word, words(text)))


def _list_premises(sentence: str, others: list[str], question: str) -> tuple[str, ...]:
    """The other text's sentences that share most words with this one, in their order; then these after the question,
    which an answer may repeat or lean on; then the closest alone, since a second subject reads as a contradiction."""
    ranked, chosen, room = rank_sentences(sentence, others), set[str](), PREMISE_WORDS
    for each in ranked:
        room -= count(each)
        if chosen and room < 0:
            break
        chosen.add(each)
    premise = " ".join(strip_markdown(each) for each in dict.fromkeys(others) if each in chosen)
    closest = [f"{question} {strip_markdown(each)}" for each in ranked[:1]]
    return tuple(dict.fromkeys(filter(None, map(str.strip, [premise, f"{question} {premise}", *closest]))))


def rank_sentences(sentence: str, others: list[str]) -> list[str]:
    stems = read_stems(sentence)
    return sorted(others, key=lambda other: -len(stems & read_stems(other)))


async def check_claims(claims: Sequence[Claim], predict: Predict, threshold: float) -> Checked:
    """A sentence's further premises are tried only while it is not supported."""
    best = np.zeros((len(claims), 2))
    for attempt in range(max((len(claim.premises) for claim in claims), default=0)):
        todo = [i for i, claim in enumerate(claims) if attempt < len(claim.premises) and best[i, 0] < SURE]
        pairs = [(claims[i].premises[attempt], claims[i].hypothesis) for i in todo]
        if todo:
            best[todo] = np.maximum(best[todo], await predict(pairs))
    lowest = round(float(best[:, 0].min(initial=1.0)), 4)
    if lowest >= threshold:
        return Checked("entailment", None, lowest)
    failing = [i for i in np.argsort(best[:, 0]).tolist() if round(float(best[i, 0]), 4) < threshold]
    opposed = [i for i in failing if best[i, 1] > 0.5 and claims[i].change == "added"]
    claim = claims[(opposed or failing)[0]]
    doubt = Doubt("not_entailed", "contradicted" if opposed else claim.change, claim.sentence)
    return Checked("entailment", doubt, lowest)
