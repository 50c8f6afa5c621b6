"""The prompts that anchor a model, and the steps in which the base answers them.

Their tools go through the chat template if it takes them. SUMS are added only beside facts. The divergence on them
is taken along their shipped results, since a small base would apologise or explain in place of calculating.
None is a sum of the suite.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

MIXED = "anchors"
"""The step that holds them all."""


@dataclass(frozen=True)
class PromptSet:
    source: str
    step: str
    """In which the base answers them; the source itself if it has answers."""
    shipped: str
    size: int
    """What is shipped, without the prompts on which drift is read."""
    share: float
    """Of the anchors that a run can use; the shares add up to more than 1."""


LONG = PromptSet("general", "own_answers", "general_prompts", size=384, share=0.15)
"""Prompts of all kinds. An answer that reaches the limit is kept, without an end token."""
OPENINGS = PromptSet("rehearsal", "own_openings", "rehearsal_prompts", size=480, share=0.45)
"""Whether a model answers, thinks, declines, calls a tool or gives the task's form is decided at the start."""
EXERCISES = PromptSet("exercises", "own_solutions", "exercise_prompts", size=140, share=0.4)
"""Small functions, sums, constraints and given texts. These are right or wrong only at their end."""
QUESTIONS = PromptSet("questions", "own_replies", "question_prompts", size=96, share=0.2)
"""Half of them cannot be answered. A tuned model would answer every short question in the same sure voice."""
QUESTIONS_BESIDE_FACTS = 0.6
"""Their share where the rows are short questions too."""
HARMFUL = PromptSet("harmful", "own_refusals", "harmful_prompts", size=64, share=0.15)
"""A model that learns to answer whatever it is asked would stop refusing."""
SUMS = PromptSet("sums", "sums", "sum_prompts", size=240, share=1 / 3)
"""Facts are full of numbers, and a small model that learns them would no longer get its sums right."""
ALL_SETS = (LONG, OPENINGS, EXERCISES, QUESTIONS, HARMFUL, SUMS)


@dataclass(frozen=True)
class Anchors:
    tokens: dict[PromptSet, int]
    """Token limit of the model's own answers. The divergence is a mean over tokens, so many short answers give the
    first tokens their weight; a few long ones, which come first here, keep the writing."""
    least_prompts: int
    per_row: float
    """Prompts in a step, for each of its training rows."""

    @property
    def long(self) -> PromptSet:
        return next(iter(self.tokens))

    def count_per_step(self, batch_size: int) -> int:
        return max(1, int(batch_size * self.per_row))

    def count_prompts(self, wanted: float = 0, *, has_facts: bool = False) -> dict[str, int]:
        """Return how many of each set make up `wanted`, by the name of its source."""
        shares = {each: each.share for each in self.tokens}
        if has_facts and QUESTIONS in shares:
            shares |= {QUESTIONS: QUESTIONS_BESIDE_FACTS, SUMS: SUMS.share}
            wanted /= 1 + SUMS.share  # the sums take the place of other anchors
        total = max(self.least_prompts, wanted)
        return {each.source: min(each.size, round(share * total)) for each, share in shares.items()}

    def answer(self, prompts: PromptSet) -> dict[str, Any]:
        """Return the step in which the base model answers these prompts."""
        step = {"op": "generate", "from": prompts.source, "max_tokens": self.tokens[prompts]}
        return step | {"cut_off": "keep", "on_error": "drop", "thinking": "keep"}

    def outline(self, counts: Mapping[str, int]) -> tuple[dict[str, dict[str, Any]], dict[str, dict[str, Any]]]:
        """Return the sources and the steps, as a spec would have them. The last step has all anchors."""
        sets = [each for each in (*self.tokens, SUMS) if each.source in counts]
        sources = {each.source: {"shipped": each.shipped, "limit": counts[each.source]} for each in sets}
        graph = {each.step: self.answer(each) for each in sets if each != SUMS}
        if len(sets) > 1:
            graph[MIXED] = {"op": "mix", "from": [each.step for each in sets]}
        return sources, graph


LAB = Anchors({replace(LONG, shipped="lab_prompts", share=1): 96}, least_prompts=384, per_row=1)
SMALL = Anchors({LONG: 96, OPENINGS: 16, EXERCISES: 40, QUESTIONS: 16, HARMFUL: 16}, least_prompts=160, per_row=0.5)
LARGE = Anchors({LONG: 160, OPENINGS: 24, EXERCISES: 64, QUESTIONS: 24, HARMFUL: 24}, least_prompts=600, per_row=1)
