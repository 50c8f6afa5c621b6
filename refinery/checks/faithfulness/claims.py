"""Which statements of either text must follow from the other, and from which of its sentences."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from refinery.checks.faithfulness.records import STRICT, Change, Leeway, Texts
from refinery.checks.faithfulness.statements import FRAGMENT_WORDS, Statement, list_statements
from refinery.checks.texts import is_within
from refinery.text.markdown import strip_markdown
from refinery.text.sentences import is_finished
from refinery.text.stems import read_stems, stem_word
from refinery.text.words import estimate_words, words

PREMISE_WORDS = 80
"""A cross-encoder loses track of longer premises."""
QUESTION_WORDS = 40
MIN_EXPLAINED = 2
"""Content words that a further sentence must explain, to count as merged into the statement."""
NEIGHBOURS = 3


@dataclass(frozen=True, slots=True)
class Claim:
    """A statement of one text, which holds if one of its premises from the other text entails it."""

    change: Change
    """What it is if none does."""
    statement: Statement
    premises: tuple[str, ...]
    """The nearest sentences; then these with the question and their neighbours, on which a statement may lean."""


def list_claims(texts: Texts, leeway: Leeway = STRICT) -> list[Claim]:
    """Leave out what the other text has word for word. A clause is not read by itself: out of its sentence, a right
    one seldom follows."""
    question = texts.request if estimate_words(texts.request) <= QUESTION_WORDS else ""
    sides: dict[Change, tuple[str, str]] = {
        "added": (texts.response, texts.reference),
        "dropped": (texts.reference, texts.response),
    }
    if leeway.may_drop or leeway.may_add:
        del sides["dropped" if leeway.may_drop else "added"]
    claims = []
    for change, (own, other) in sides.items():
        statements, source = list_statements(own), _Source(other)
        for index, statement in enumerate(statements):
            if not source.repeats(statement):
                place = (index + 0.5) / len(statements)
                claims.append(Claim(change, statement, source.list_premises(statement, place, question)))
    return claims


class _Source:
    """The text from which premises are taken."""

    def __init__(self, text: str):
        self.statements = list_statements(text)
        wordings = [each.wording for each in self.statements]
        self.stems = list(map(read_stems, wordings))
        self.sizes = list(map(estimate_words, wordings))
        self.said = {tuple(words(each)) for each in wordings}
        self.running = _stem_all(text)

    def repeats(self, statement: Statement) -> bool:
        """A bare answer or item holds wherever its words stand."""
        said = tuple(words(statement.wording))
        if said in self.said:
            return True
        return len(said) <= FRAGMENT_WORDS and is_within(_stem_all(statement.wording), self.running)

    def list_premises(self, statement: Statement, place: float, question: str) -> tuple[str, ...]:
        """`place`: where the statement stands in its text, from 0 to 1. It decides where no words are shared, as in
        a translation."""
        if not self.statements:
            return (question,)
        stems, indices = read_stems(statement.wording), range(len(self.statements))
        ranked = sorted(indices, key=lambda i: (-len(stems & self.stems[i]), abs((i + 0.5) / len(indices) - place)))
        nearest, unexplained = ranked[:1], stems - self.stems[ranked[0]]
        for index in ranked[1:]:
            if len(unexplained & self.stems[index]) >= MIN_EXPLAINED and self._fits([*nearest, index]):
                nearest.append(index)
                unexplained -= self.stems[index]

        def rank_neighbour(index: int) -> tuple[int, int]:
            return -len(unexplained & self.stems[index]), min(abs(index - each) for each in nearest)

        wider = list(nearest)
        for index in sorted(set(indices) - set(nearest), key=rank_neighbour)[:NEIGHBOURS]:
            if not self._fits([*wider, index]):
                break
            wider.append(index)
        return tuple(dict.fromkeys([self._join(nearest), f"{question} {self._join(wider)}".strip()]))

    def _fits(self, indices: Iterable[int]) -> bool:
        return sum(self.sizes[index] for index in indices) <= PREMISE_WORDS

    def _join(self, indices: Sequence[int]) -> str:
        """In the text's order, with a list's lead-in only once."""
        sentences, context = [], None
        for statement in (self.statements[index] for index in sorted(indices)):
            sentence = strip_markdown(statement.sentence) if statement.context == context else statement.wording
            sentences.append(sentence if is_finished(sentence) else f"{sentence}.")
            context = statement.context
        return " ".join(sentences)


def _stem_all(text: str) -> tuple[str, ...]:
    return tuple(map(stem_word, words(text)))
