"""Keep a rewrite only if it stays on the reference's subject, by the cosine of embeddings (RAFT Eqs 2 and 3).

    s = cos(phi(y), phi(y~));   y~ stays if s >= min_cosine, else the reference y comes back

A cosine misses a changed number or a negation: put check_answer after this step if answers can be compared. A bound may
also be a quantile of the step's own rows, and an upper bound rejects mere copies.

A reference of a few words lies far from every sentence: "London" has a cosine near 0.4 with "Tom Arlen was born in
London". So a candidate that contains a reference of at most five words is also compared with the question followed by
that reference, and the higher cosine counts. One that lacks it gets 0, unless the reference is a sentence.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import numpy as np
from pydantic import Field, model_validator

from refinery.checks import agrees
from refinery.checks.answer_kinds import SHORT_WORDS
from refinery.errors import RowError
from refinery.ops._context import Context
from refinery.ops._cosines import cosine as cosine  # operations import it from here
from refinery.ops._cosines import cosines
from refinery.ops._row import Fallback, RowParams, Threshold, candidates_of, give_up, ordered, settle, within
from refinery.ops._table import Table
from refinery.params import EncoderName, Template, auto
from refinery.records import Example, Outcome
from refinery.templates import render
from refinery.text.sentences import is_finished
from refinery.text.words import count

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 2
THRESHOLDS = {
    "min_cosine": Threshold("$.cosines"),
    "max_cosine": Threshold("$.cosines"),
    "min_quantile": "it sets min_cosine, which can be",
    "max_quantile": "it sets max_cosine, which can be",
}


class Params(RowParams):
    min_cosine: float | None = Field(0.8, ge=-1, le=1)
    """The paper's threshold. null for no lower bound, or with min_quantile."""
    encoder: EncoderName = auto("all-MiniLM-L6-v2")
    """auto: all-MiniLM-L6-v2 for English, else a multilingual one."""
    against: Template = "{{ answer }}"
    """The text that candidates are compared with."""
    fallback: Fallback = "answer"
    max_cosine: float | None = Field(None, ge=-1, le=1)
    """Upper bound: candidates above it merely repeat the text that they are compared with."""
    min_quantile: float | None = Field(None, gt=0, lt=1)
    """In place of min_cosine: 0.25 sets the lower bound so that a quarter of the rows' best cosines lie below it."""
    max_quantile: float | None = Field(None, gt=0, lt=1)
    """In place of max_cosine: 0.9 sets the upper bound so that a tenth of the rows' best cosines lie above it."""

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        return {"encoder": rows.encoder}

    @model_validator(mode="after")
    def _one_bound_an_end(self) -> Params:
        if self.min_quantile is not None and "min_cosine" not in self.model_fields_set:
            self.min_cosine = None
        for end in ("min", "max"):
            cosine, quantile = getattr(self, f"{end}_cosine"), getattr(self, f"{end}_quantile")
            if cosine is not None and quantile is not None:
                raise ValueError(f"`{end}_cosine` and `{end}_quantile` set the same bound: give one of them")
        if all(getattr(self, f"{end}_{kind}") is None for end in ("min", "max") for kind in ("cosine", "quantile")):
            raise ValueError("no bound is left: give `min_cosine`, `max_cosine`, `min_quantile` or `max_quantile`")
        ordered(self.min_cosine, self.max_cosine, "cosine")
        ordered(self.min_quantile, self.max_quantile, "quantile")
        return self


@dataclass(frozen=True, slots=True)
class Prepared:
    """Computed over all rows: the bounds, and each row's cosines, so that no text is embedded twice."""

    low: float | None
    high: float | None
    cosines: dict[str, list[float]] = field(default_factory=dict)


def needs_all(params: Params) -> bool:
    return params.min_quantile is not None or params.max_quantile is not None


async def prepare(tables: Sequence[Table], params: Params, ctx: Context) -> Prepared:
    """Bounds from the quantiles (interpolated linearly) of the rows' best cosines.

    Rows that fell back earlier are not counted, nor those that cannot be compared.
    """
    cosines: dict[str, list[float]] = {}

    async def note(example: Example) -> None:
        cosines[example.id] = await _cosines(example, params, ctx)

    failures = await ctx.map(note, (example for example in tables[0] if not example.fell_back))
    if late := next((each for each in failures if isinstance(each, RowError) and each.transient), None):
        raise late
    best = np.array([max(row) for row in cosines.values()])

    def bound(quantile: float | None, cosine: float | None) -> float | None:
        return cosine if quantile is None or not len(best) else round(float(np.quantile(best, quantile)), 6)

    low, high = bound(params.min_quantile, params.min_cosine), bound(params.max_quantile, params.max_cosine)
    return Prepared(low, high, cosines)


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """Candidates within the bounds stay, best first; the best becomes the response.

    scores: `cosine` (the best), `cosines` (per candidate, in input order), `winner` (index into them, None if none
    passes), `min_cosine` and, if set, `max_cosine`: the bounds used, including those from quantiles. Reasons:
    below_threshold, above_threshold (of the best candidate), and empty_reference if there is nothing to compare.
    """
    candidates = candidates_of(example)
    prepared: Prepared = ctx.prepared if needs_all(params) else Prepared(params.min_cosine, params.max_cosine)
    found = prepared.cosines.get(example.id) or await _cosines(example, params, ctx)
    order = sorted(range(len(candidates)), key=lambda i: -found[i])
    passed = [i for i in order if within(found[i], prepared.low, prepared.high) == 0]
    scores: dict[str, Any] = {
        "cosine": found[passed[0] if passed else order[0]],
        "cosines": found,
        "winner": passed[0] if passed else None,
        "min_cosine": prepared.low,
    }
    scores |= {"max_cosine": prepared.high} if prepared.high is not None else {}
    if not passed:
        low = within(found[order[0]], prepared.low, prepared.high) < 0
        return give_up(example, params.fallback, "below_threshold" if low else "above_threshold", scores)
    return settle(example, candidates[passed[0]], [candidates[i] for i in passed], scores)


async def _cosines(example: Example, params: Params, ctx: Context) -> list[float]:
    reference, candidates = render(params.against, example.fields()), candidates_of(example)
    alone = await cosines(ctx, params.encoder, reference, candidates)
    if count(reference) > SHORT_WORDS:
        return alone
    are_complete = [agrees("contains", text, reference) for text in candidates]
    if not is_finished(reference):  # a sentence may be reworded, but a name or a number may not
        alone = [value if is_complete else 0.0 for value, is_complete in zip(alone, are_complete, strict=True)]
    if not any(are_complete):
        return alone
    with_question = await cosines(ctx, params.encoder, f"{example.question} {reference}", candidates)
    rows = zip(alone, with_question, are_complete, strict=True)
    return [max(first, second) if is_complete else first for first, second, is_complete in rows]
