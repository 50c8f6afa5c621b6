"""What `refinery run ROWS --methods` tells a method about the rows and the device, and what the method answers.

`TrainParams.set_up` makes the one from the other. Light: nothing here imports torch.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal

Tier = Literal["lab", "cpu", "gpu"]
"""What generating text costs: little with the lab's model or on a GPU, much with a real model on a CPU."""


@dataclass(frozen=True, kw_only=True)
class Conditions:
    """The rows, the model and the device of a comparison of methods."""

    tier: Tier
    parameters: int
    has_lora: bool
    """Whether every method trains an adapter, as when all weights would not fit."""
    rows: int
    """That are trained on."""
    rule: str | None
    """That marks an answer as right; None for prose."""
    marking: str
    """The rule, or for prose key_facts or similarity."""
    are_short: bool
    """Most answers are a few words."""
    are_worked: bool
    """The model would write its working before an answer."""
    fixed_form: str
    """Why an answer in other words would be wrong; empty if it would not."""
    answer_tokens: int
    """Token limit of an answer in the model's own words, in the test."""
    max_length: int
    context: int
    batch_size: int | None
    """If the user has set it."""
    epochs: float
    """Plain SFT's budget."""
    general_answers: str
    """The step with the base model's answers to general prompts."""
    writer: str = "self"
    """The name under `models` of the strongest model at hand."""
    encoder: Mapping[str, str] = field(default_factory=dict)
    """The key `encoder` of a step, if the default does not read the rows' language."""
    verify: Mapping[str, Any] = field(default_factory=dict)
    """Keys of the faithfulness check that suit the rows' language and the user's judge."""
    prompts: Mapping[str, str] = field(default_factory=dict)
    """Templates that replace a method's own under "rewrite", "fuse" and "teacher": the lab's model knows no others, and
    a small model answers a long prompt about a few words with chatter."""

    def replace_prompt(self, job: str, key: str = "prompt") -> dict[str, str]:
        return {key: self.prompts[job]} if job in self.prompts else {}


@dataclass(frozen=True)
class Setup:
    """A method's part of the written spec."""

    params: Mapping[str, Any] = field(default_factory=dict)
    """Its keys, where they differ from plain SFT's under `train.defaults`; for a rewriter, from its own defaults."""
    steps: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """A chain that makes the rows to train on, by name and without `from`. A rewriter is the model of its first step,
    and plain SFT follows."""
    reason: str = ""
    """The comment above it."""
    weak_points: tuple[str, ...] = ()
    """What speaks against it on these rows."""
    refusal: str = ""
    """Why it cannot work on them."""

    def add(self, **params: Any) -> Setup:
        return replace(self, params={**self.params, **params})

    def warn(self, weak_points: Mapping[str, bool]) -> Setup:
        """Add those that hold."""
        return replace(self, weak_points=(*self.weak_points, *(text for text, holds in weak_points.items() if holds)))
