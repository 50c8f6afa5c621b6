"""Mark generated answers while training, by a rule or, for prose, without one. Light: nothing here imports torch."""

from collections.abc import Sequence
from importlib.util import find_spec
from statistics import median

from refinery.checks import Check, compare, key_facts
from refinery.checks.language import is_english
from refinery.text.words import estimate_words

FEW_FACTS = 40
"""Words of a reference up to which a right answer is expected to state its key facts."""
MIN_COSINE = 0.8
"""RAFT's threshold for an answer that says what its reference says."""


def choose_prose_marking(references: Sequence[str]) -> str:
    is_long = median(map(estimate_words, references)) > FEW_FACTS
    return "similarity" if is_long and find_spec("sentence_transformers") else "key_facts"


class Marker:
    """Marks several sets of answers to the same questions."""

    def __init__(self, marking: str, questions: Sequence[str], references: Sequence[str]):
        """`marking`: a rule's name, key_facts or similarity."""
        self.marking, self.questions, self.references = marking, questions, references
        if marking == "similarity":
            from refinery.models.encoder import DEFAULT, MULTILINGUAL, Encoder

            self._encoder = Encoder(DEFAULT if is_english(references) else MULTILINGUAL)
            self._vectors = self._encoder.encode(references)

    def mark(self, answers: Sequence[str]) -> list[bool | None]:
        """None where the rule cannot decide."""
        if self.marking == "similarity":
            cosines = (self._encoder.encode(answers) * self._vectors).sum(axis=1)
            return [bool(cosine >= MIN_COSINE) for cosine in cosines]
        if self.marking == "key_facts":
            common, rows = key_facts.find_common_stems(self.references), (answers, self.references, self.questions)
            return [key_facts.find_mistake(*texts, common) is None for texts in zip(*rows, strict=True)]
        return [compare(Check(self.marking), *texts).agrees for texts in zip(answers, self.references, strict=True)]
