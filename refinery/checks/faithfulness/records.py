"""The texts of a row, and what a check found in them."""

from dataclasses import dataclass
from typing import Literal

from refinery.models.replies import without_thinking
from refinery.records import Example

Change = Literal["added", "dropped", "contradicted", "changed"]
"""changed: a judge has not said how."""
Method = Literal["rules", "kind", "entailment", "judge"]
"""kind: the rule for an answer of that kind, such as JSON."""


@dataclass(frozen=True, slots=True)
class Texts:
    reference: str
    response: str
    question: str = ""
    prompt: str = ""
    """The whole conversation, whose numbers and names a response may use."""

    @property
    def request(self) -> str:
        """The question's first line. What follows is a passage to quote from, or options that are wrong."""
        return self.question.strip().partition("\n")[0]


@dataclass(frozen=True, slots=True)
class Leeway:
    """How a response may differ from its reference. It may never contradict it."""

    may_add: bool = False
    may_drop: bool = False
    is_translation: bool = False
    instruction: str = ""
    """What the writer was told. Only a judge can tell what that allows."""
    is_excerpt: bool = False
    """The reference is a passage, of which the response may use any part: prose, whatever code or sums it holds."""
    is_solution: bool = False
    """The response solves the problem in steps of its own, each of which must be sound."""


STRICT = Leeway()


@dataclass(frozen=True, slots=True)
class Doubt:
    """Why a response may not say what its reference says."""

    reason: str
    change: Change
    sentence: str
    """As it stands in the reference if it was dropped, else in the response; "" if none is known."""
    detail: str = ""
    """The number, name or phrase that a rule found."""

    @property
    def label(self) -> str:
        """ "dropped (lost number: 24)"."""
        return self.change + (f" ({self.reason.replace('_', ' ')}: {self.detail})" if self.detail else "")

    def __str__(self) -> str:
        return f"{self.label}: {self.sentence}" if self.sentence else self.label


@dataclass(frozen=True, slots=True)
class Checked:
    by: Method
    """The last one that read the text."""
    doubt: Doubt | None = None
    entailment: float | None = None
    """That of the least supported sentence."""
    is_unchecked: bool = False
    """A model should have read it, but none can."""
    weakest: Doubt | None = None
    """The least supported sentence of a text that passes."""

    def find_reason(self, unchecked: Literal["reject", "pass"]) -> str | None:
        """Return why the text is rejected, or None."""
        if self.doubt:
            return self.doubt.reason
        return "unchecked" if self.is_unchecked and unchecked == "reject" else None


def read_texts(example: Example, response: str) -> Texts:
    reference = without_thinking(example.answer)
    return Texts(reference, without_thinking(response), example.question, example.conversation)
