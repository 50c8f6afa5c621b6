"""Keep a rewrite by its length: in a model's tokens, in words or characters, or as a share of the reference's."""

from typing import Any, Literal

from pydantic import Field, model_validator

from refinery.errors import RowError
from refinery.ops._context import Context
from refinery.ops._row import Fallback, RowParams, Threshold, candidates_of, ordered, sift, within
from refinery.params import ModelName, Template
from refinery.records import Example, Outcome
from refinery.templates import render
from refinery.text.words import count

VERSION = 1
THRESHOLDS = {
    "min": Threshold("$.lengths", "too_short"),
    "max": Threshold("$.lengths", "too_long"),
    "min_ratio": Threshold("$.ratios", "ratio_low"),
    "max_ratio": Threshold("$.ratios", "ratio_high"),
}


class Params(RowParams):
    unit: Literal["words", "characters", "tokens"] = "words"
    """words are what white space separates, and single characters in Chinese, Japanese, Thai, Lao, Khmer and Burmese;
    characters are code points; tokens are those of `model`."""
    model: ModelName | None = None
    """With unit: tokens, the model whose tokenizer counts. Its weights are not loaded."""
    min: int | None = Field(None, ge=0)
    """Shortest length that passes, in `unit`."""
    max: int | None = Field(None, ge=0)
    """Longest length that passes, in `unit`."""
    min_ratio: float | None = Field(None, ge=0)
    """Lower bound on the length divided by the reference's, in the same unit."""
    max_ratio: float | None = Field(None, ge=0)
    """Upper bound on that ratio."""
    against: Template = "{{ answer }}"
    """The reference for the ratio."""
    fallback: Fallback = "answer"

    @model_validator(mode="after")
    def _goes_together(self) -> Params:
        self.refuse_unused(self.unit != "tokens", "without unit: tokens", "model")
        if self.unit == "tokens" and self.model is None:
            raise ValueError("`unit: tokens` needs `model`, whose tokenizer counts them")
        if all(bound is None for bound in (self.min, self.max, self.min_ratio, self.max_ratio)):
            raise ValueError("no bound is given: set at least one of `min`, `max`, `min_ratio`, `max_ratio`")
        absolute = self.min_ratio is None and self.max_ratio is None
        self.refuse_unused(absolute, "without min_ratio or max_ratio", "against")
        if self.min is not None and self.max is not None and self.min > self.max:
            raise ValueError(f"`min` {self.min} is above `max` {self.max}: nothing would pass")
        ordered(self.min_ratio, self.max_ratio, "ratio")
        return self


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """Candidates within the bounds stay in their order; the first becomes the response.

    scores: `lengths` and, if a ratio is bounded, `ratios` of every candidate, `unit`, `reasons`, `winner`. Reasons:
    too_short, too_long, ratio_low, ratio_high; empty_reference if a ratio is needed and the reference is empty.
    """
    candidates = candidates_of(example)
    relative = params.min_ratio is not None or params.max_ratio is not None
    texts = [*candidates, render(params.against, example.fields())] if relative else list(candidates)
    lengths = await _lengths(texts, params, ctx)
    scores: dict[str, Any] = {"unit": params.unit, "lengths": lengths[: len(candidates)]}
    ratios: list[float | None] = [None] * len(candidates)
    if relative:
        if lengths[-1] == 0:
            raise RowError("empty_reference")
        ratios = [round(length / lengths[-1], 6) for length in lengths[:-1]]
        scores["ratios"] = ratios
    pairs = zip(lengths, ratios, strict=False)
    return sift(example, [_reason(length, ratio, params) for length, ratio in pairs], scores, params.fallback)


async def _lengths(texts: list[str], params: Params, ctx: Context) -> list[int]:
    if params.model is not None:
        return await ctx.count_tokens(params.model, texts)
    return [len(text) if params.unit == "characters" else count(text) for text in texts]


def libraries(params: Params) -> list[str]:
    return ["transformers"] if params.unit == "tokens" else []


def _reason(length: int, ratio: float | None, params: Params) -> str | None:
    if out := within(length, params.min, params.max):
        return "too_short" if out < 0 else "too_long"
    if out := within(ratio, params.min_ratio, params.max_ratio):
        return "ratio_low" if out < 0 else "ratio_high"
    return None
