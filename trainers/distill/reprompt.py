"""Build teacher prompts from the student's rollouts: a solution from a successful attempt, and feedback."""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from refinery.checks import Check, compare
from refinery.errors import RowError
from refinery.models.local.reasoning import decode_reply
from refinery.models.replies import without_thinking
from refinery.models.tokens import render_chat
from refinery.records import Example
from refinery.templates import render
from trainers.data import teacher_messages

Ids = list[int]


@dataclass(frozen=True)
class Reprompt:
    """Builds the teacher's prompt for one attempt z: the row's prompt with its last user turn replaced by `template`.
    The template is rendered from the row's fields and

        solution   the first other attempt at the same prompt that passes the check, its <think> part left out; or ""
        feedback   `feedback` rendered from the fields, `attempt` (z as text) and `correct`; or ""

    An attempt is dropped if both are empty, or if it does not fit in the context after its new prompt. This relies on
    all attempts at a prompt being in one process.
    """

    tokenizer: Any
    examples: list[Example]
    """The examples, in the order of the prepared rows."""
    template: str
    feedback: str | None
    check: Check
    context: int | None
    """Maximum tokens of prompt and attempt together."""
    thinks_first: bool = False
    """Whether an attempt begins with reasoning (trainers/data.py)."""

    def __call__(
        self, places: list[int], rollouts: list[list[Ids]]
    ) -> tuple[list[list[Ids]], list[list[Ids]], dict[str, float]]:
        """Return the usable attempts, their teacher prompts, and the shares of all attempts that are solved and that
        are usable."""
        kept: list[list[Ids]] = []
        shown: list[list[Ids]] = []
        solved = 0
        for place, attempts in zip(places, rollouts, strict=True):
            example = self.examples[place]
            texts = [decode_reply(self.tokenizer, z).strip() for z in attempts]
            correct = [self._passes(text, example.answer) for text in texts]
            solved += sum(correct)
            pairs = [(z, self._prompt(example, texts, correct, number)) for number, z in enumerate(attempts)]
            room = self.context or math.inf
            fitting = [(z, prompt) for z, prompt in pairs if prompt is not None and len(prompt) + len(z) <= room]
            kept.append([z for z, _ in fitting])
            shown.append([prompt for _, prompt in fitting])
        count = max(1, sum(map(len, rollouts)))
        return kept, shown, {"solved": solved / count, "informed": sum(map(len, kept)) / count}

    def _passes(self, text: str, reference: str) -> bool:
        return (
            bool(reference) and compare(self.check, without_thinking(text, self.thinks_first), reference).agrees is True
        )

    def _prompt(self, example: Example, texts: list[str], correct: list[bool], number: int) -> Ids | None:
        others = [text for i, text in enumerate(texts) if i != number and correct[i]]
        solution = without_thinking(others[0]).strip() if others else ""
        fields: Mapping[str, Any] = {**example.fields(), "attempt": texts[number], "correct": correct[number]}
        try:
            feedback = render(self.feedback, fields).strip() if self.feedback else ""
            if not solution and not feedback:
                return None
            messages = teacher_messages(example, self.template, {**fields, "solution": solution, "feedback": feedback})
        except RowError:
            return None
        text = render_chat(self.tokenizer, messages, tokenize=False, add_generation_prompt=True)
        return list(self.tokenizer(text, add_special_tokens=False)["input_ids"])
