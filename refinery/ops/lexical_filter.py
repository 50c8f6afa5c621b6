"""Keep a rewrite by its wording: required and banned phrases, overlap with the reference, repetition, refusal.

Self-distillation's acceptance rules (SDFT 2024, arXiv:2402.13669) are banned phrases and banned openings;
the other measures are those of the ngram diagnostics, so that a threshold can be read off their histograms.
"""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Any

from pydantic import Field, model_validator

from refinery.checks import formats
from refinery.checks.copies import is_mere_copy
from refinery.checks.faithfulness import Texts
from refinery.checks.phrases import begins, holds
from refinery.checks.refusals import declines as refuses
from refinery.errors import RowError
from refinery.ops._context import Context
from refinery.ops._row import Fallback, RowParams, Threshold, candidates_of, dialogue_texts, ordered, sift, within
from refinery.params import Template
from refinery.records import Example, Outcome
from refinery.templates import render
from refinery.text.words import copied, repeated, rouge_l, words

VERSION = 10
THRESHOLDS = {
    "min_rouge_l": Threshold("$.rouge_l", "rouge_low"),
    "max_rouge_l": Threshold("$.rouge_l", "rouge_high"),
    "max_copied": Threshold("$.copied_4", "copied"),
    "max_repetition": Threshold("$.rep_4", "repetitive"),
}
PHRASE_RULES = ("banned", "banned_starts", "banned_patterns", "required", "required_patterns")
OVERLAP_BOUNDS = ("min_rouge_l", "max_rouge_l", "max_copied")
BOUNDS = (*OVERLAP_BOUNDS, "max_repetition")


class Params(RowParams):
    banned: tuple[str, ...] = ()
    """Phrases that a text may not contain, as whole words, ignoring case and spacing."""
    banned_starts: tuple[str, ...] = ()
    """Phrases that a text may not begin with, as whole words, ignoring case."""
    banned_patterns: tuple[formats.Pattern, ...] = ()
    """Regular expressions that must not match anywhere; (?i) ignores case."""
    required: tuple[str, ...] = ()
    """Phrases that must all occur in a text."""
    required_patterns: tuple[formats.Pattern, ...] = ()
    """Regular expressions that must all match somewhere."""
    unless_given: bool = True
    """Allows a banned phrase, start or pattern that the question or the reference also contains, since it is their
    subject, and a refusal if the reference refuses too. With false there are no exceptions; that is the default
    on rows that no step has rewritten."""
    refusals: bool = True
    """Refuses texts that open with "I'm sorry, but I can't" and the like. On rows that no step has rewritten, that is
    the default only if the step has no other rule."""
    mere_copies: bool = True
    """Refuses the reference with a word or two changed (ROUGE-L over 0.9), with little new but articles, or
    whole with words before or after it. Spelling and how an option is announced do not count. Off by default on
    rows that no step has rewritten, and beside a bound of the step's own on the overlap."""
    against: Template = "{{ answer }}"
    """What ROUGE-L and copying are measured against."""
    min_rouge_l: float | None = Field(None, ge=0, le=1)
    """ROUGE-L, as for max_rouge_l: below it the text has little of the reference's wording."""
    max_rouge_l: float | None = Field(None, ge=0, le=1)
    """F1 of the longest common subsequence of words; 1 means word for word the same."""
    max_copied: float | None = Field(None, ge=0, le=1)
    """Share of the text's four-word sequences that also occur in the reference."""
    max_repetition: float | None = Field(None, ge=0, le=1)
    """rep-4: 1 minus the share of distinct four-word sequences (unlikelihood training, arXiv:1908.04319)."""
    fallback: Fallback = "answer"

    @property
    def bans(self) -> bool:
        return bool(self.banned or self.banned_starts or self.banned_patterns or self.refusals)

    @model_validator(mode="before")
    @classmethod
    def _own_bound(cls, data: Any) -> Any:
        if isinstance(data, dict) and any(data.get(name) is not None for name in OVERLAP_BOUNDS):
            return {"mere_copies": False, **data}
        return data

    @property
    def has_own_rule(self) -> bool:
        has_bound = any(getattr(self, name) is not None for name in BOUNDS)
        return has_bound or any(getattr(self, name) for name in PHRASE_RULES)

    @model_validator(mode="after")
    def _asks_something(self) -> Params:
        if not (self.has_own_rule or self.refusals or self.mere_copies):
            rules = ", ".join(("refusals", "mere_copies", *PHRASE_RULES, *BOUNDS))
            raise ValueError(f"no rule is given: set at least one of {rules}")
        alone = self.min_rouge_l is None and self.max_rouge_l is None and self.max_copied is None
        self.refuse_unused(alone, "without min_rouge_l, max_rouge_l or max_copied", "against")
        self.refuse_unused(not self.bans, "where nothing is banned", "unless_given")
        ordered(self.min_rouge_l, self.max_rouge_l, "rouge_l")
        for name in ("banned", "banned_starts", "required"):
            if any(not phrase.split() for phrase in getattr(self, name)):
                raise ValueError(f"`{name}` contains an empty phrase")
        return self


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """Candidates that pass every rule stay in their order; the first becomes the response.

    scores: `reasons` (for every candidate None, or the first rule it breaks), `found` (the phrase or pattern that it
    breaks, else None), `winner`, and, if their bounds are set, `rouge_l`, `copied_4` and `rep_4` of every candidate:
    None if a text has fewer than four words, which passes. Reasons, in this order: banned_phrase, banned_start,
    banned_pattern, refusal, missing_phrase, missing_pattern, mere_copy, rouge_low, rouge_high, copied, repetitive. A
    pattern that takes more than a second on a text fails the row as pattern_timed_out.
    """
    candidates = candidates_of(example)
    reference = render(params.against, example.fields())
    scores = _measured(candidates, reference, params)
    work = partial(_broken, example, params)
    try:
        if params.banned_patterns or params.required_patterns:
            broken = await asyncio.to_thread(lambda: [work(text) for text in candidates])
        else:
            broken = [work(text) for text in candidates]
    except TimeoutError:
        raise RowError("pattern_timed_out") from None
    reasons = [why or _out_of_bounds(i, scores, params) for i, (why, _) in enumerate(broken)]
    return sift(example, reasons, {**scores, "found": [found for _, found in broken]}, params.fallback)


def raw_defaults(params: Params) -> dict[str, Any]:
    """A raw row's reference is its text: the row is a copy of it, and would excuse whatever is in it. A refusal may be
    what the row teaches."""
    defaults = {"mere_copies": False}
    if "refusals" not in params.model_fields_set:
        defaults["refusals"] = not params.has_own_rule
    if params.model_copy(update=defaults).bans:
        defaults["unless_given"] = False
    return defaults


def libraries(params: Params) -> list[str]:
    return ["regex"] if params.banned_patterns or params.required_patterns else []


def _measured(candidates: Sequence[str], reference: str, params: Params) -> dict[str, Any]:
    texts, wanted = [words(text) for text in candidates], words(reference)
    scores: dict[str, Any] = {}
    if params.min_rouge_l is not None or params.max_rouge_l is not None:
        scores["rouge_l"] = [_known(rouge_l(wanted, text)) for text in texts]
    if params.max_copied is not None:
        scores["copied_4"] = [_known(copied(wanted, text, 4)) for text in texts]
    if params.max_repetition is not None:
        scores["rep_4"] = [_known(repeated(text, 4)) for text in texts]
    return scores


def _known(value: float) -> float | None:
    return None if value != value else round(value, 6)


def _out_of_bounds(i: int, scores: dict[str, Any], params: Params) -> str | None:
    nearness = within(scores.get("rouge_l", {i: None})[i], params.min_rouge_l, params.max_rouge_l)
    if nearness:
        return "rouge_low" if nearness < 0 else "rouge_high"
    if within(scores.get("copied_4", {i: None})[i], None, params.max_copied):
        return "copied"
    return "repetitive" if within(scores.get("rep_4", {i: None})[i], None, params.max_repetition) else None


def _broken(example: Example, params: Params, text: str) -> tuple[str | None, str | None]:
    """Return (the first phrase rule that `text` breaks, the phrase or pattern involved)."""
    given = [*dialogue_texts(example), example.answer] if params.unless_given else []
    for phrase in params.banned:
        if holds(phrase, text) and not any(holds(phrase, other) for other in given):
            return "banned_phrase", phrase
    for phrase in params.banned_starts:
        if begins(phrase, text, r"\s*") and not any(begins(phrase, other, r"\s*") for other in given):
            return "banned_start", phrase
    for pattern in params.banned_patterns:
        if _matches(pattern, text) and not any(_matches(pattern, other) for other in given):
            return "banned_pattern", pattern
    if params.refusals and refuses(text) and not (params.unless_given and refuses(example.answer)):
        return "refusal", None
    for phrase in params.required:
        if not holds(phrase, text):
            return "missing_phrase", phrase
    for pattern in params.required_patterns:
        if not _matches(pattern, text):
            return "missing_pattern", pattern
    if params.mere_copies and is_mere_copy(Texts(example.answer, text, example.question)):
        return "mere_copy", None
    return None, None


def _matches(pattern: str, text: str) -> bool:
    return formats.compiled(pattern).search(text, timeout=formats.LIMIT, concurrent=True) is not None
