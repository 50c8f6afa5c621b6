"""Keep the best of several candidates: by similarity, likelihood, judges, diversity or length.

likelihood is GRAPE's choice (arXiv:2502.04194): the candidate that the model itself would most likely give to the
question alone. diversity is farthest-point sampling: start with the first candidate, then repeatedly add the one least
similar to those already chosen. Selection never rejects a row: put filters before it.
"""

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated, Any, Literal

from pydantic import Field, model_validator

from refinery.errors import RowError
from refinery.ops._context import Context, settled
from refinery.ops._cosines import cosine, cosines, embed
from refinery.ops._judges import ModelJudge, judge_all
from refinery.ops._row import Judgements, RowParams, candidates_of, settle
from refinery.params import EncoderName, ModelName, Template, auto
from refinery.records import Example, Outcome
from refinery.templates import render
from refinery.text.words import count

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 3
VARIABLES: tuple[str, ...] = ("candidate",)
"""In a judge's prompt: the text to judge."""

By = Literal["similarity", "likelihood", "judge", "diversity", "length"]
BELONGS = {
    "encoder": ("similarity", "diversity"),
    "against": ("similarity", "length"),
    "model": ("likelihood",),
    "judges": ("judge",),
    "prefer": ("length",),
}
"""Maps each parameter to the values of `by` that use it."""


class Params(RowParams):
    by: By = "similarity"
    """What makes a candidate the best."""
    keep: int = Field(1, ge=1)
    """How many candidates stay, at most, best first."""
    encoder: EncoderName = auto("all-MiniLM-L6-v2")
    """similarity, diversity: the sentence encoder. auto: by the rows' language."""
    against: Template = "{{ answer }}"
    """similarity, length: the text that candidates are compared with."""
    model: ModelName | None = None
    """likelihood: the model whose likelihood is used. It must be able to score text."""
    judges: Annotated[tuple[ModelJudge, ...], Field(min_length=1)] | None = None
    """judge: {model: name, prompt: template}, each giving a number from 0 to 1; the mean of the known scores
    decides."""
    prefer: Literal["shortest", "longest", "nearest"] = "shortest"
    """length: the preferred length in words; nearest means nearest to the reference's length."""

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        return {"encoder": rows.encoder} if self.by in BELONGS["encoder"] else {}

    @model_validator(mode="after")
    def _goes_together(self) -> Params:
        for name, kinds in BELONGS.items():
            self.refuse_unused(self.by not in kinds, f"without by: {' or '.join(kinds)}", name)
        distant = self.by == "length" and self.prefer != "nearest"
        self.refuse_unused(distant, "on by: length without prefer: nearest", "against")
        needed = {"likelihood": "model", "judge": "judges"}.get(self.by)
        if needed and getattr(self, needed) is None:
            raise ValueError(f"`by: {self.by}` needs `{needed}`")
        return self


EACH_CANDIDATE = True


def requests(params: Params) -> int:
    return {"likelihood": 1, "judge": len(params.judges or ())}.get(params.by, 0)


def judgements(params: Params) -> Judgements | None:
    """Return the function that `pairs` uses to read judgements from the scores."""
    return None if params.by in ("diversity", "length") else lambda scores: scores["scores"]


def scored_by(params: Params) -> list[str]:
    return [params.model] if params.by == "likelihood" and params.model else []


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """The best `keep` candidates stay, best first; the best becomes the response. Ties go to the earlier one.

    scores: `by`, `scores` (per candidate, in input order: cosine, mean log-probability per token in nats, judges' mean,
    distance 1 - cosine to the nearest one chosen before, word count, or its distance to the reference's), `chosen`
    (indices, best first), and `unknown`, if any (candidate index to reason; these candidates come last). A score is
    None if it is unknown, and with diversity for the first candidate and those not chosen. Reasons: ok; no_score if no
    score is known, unless there is only one candidate; empty_reference if there is nothing to compare with.
    """
    candidates = candidates_of(example)
    unknown: dict[str, str] = {}
    if params.by == "diversity":
        scores, chosen = await _spread(candidates, params, ctx)
    else:
        scores, unknown = await _scores(example, candidates, params, ctx)
        known = [i for i, score in enumerate(scores) if score is not None]
        if not known and len(candidates) > 1:
            raise RowError("no_score", ", ".join(dict.fromkeys(unknown.values())))
        rest = [i for i in range(len(candidates)) if scores[i] is None]
        sign = -1 if params.by != "length" or params.prefer == "longest" else 1
        chosen = [*sorted(known, key=lambda i: sign * (scores[i] or 0.0)), *rest][: params.keep]
    log: dict[str, Any] = {"by": params.by, "scores": scores, "chosen": chosen}
    log |= {"unknown": unknown} if unknown else {}
    kept = [candidates[i] for i in chosen]
    return settle(example, kept[0], kept if example.candidates else (), log)


async def _scores(
    example: Example, candidates: Sequence[str], params: Params, ctx: Context
) -> tuple[list[float | None], dict[str, str]]:
    """(each candidate's score, reasons of the unknown ones)."""
    match params.by:
        case "likelihood" | "judge":
            score = _likelihood if params.by == "likelihood" else _judged
            found = await settled(score(example, text, params, ctx) for text in candidates)
            unknown = {str(i): each.reason for i, each in enumerate(found) if isinstance(each, RowError)}
            return [None if isinstance(each, RowError) else each for each in found], unknown
        case "length":
            wanted = count(render(params.against, example.fields()))
            words = [count(text) for text in candidates]
            return [abs(n - wanted) if params.prefer == "nearest" else n for n in words], {}
    return list(await cosines(ctx, params.encoder, render(params.against, example.fields()), candidates)), {}


async def _likelihood(example: Example, candidate: str, params: Params, ctx: Context) -> float:
    assert params.model is not None
    mean = (await ctx.loglikelihood(params.model, example.prompt, candidate)).mean
    if math.isnan(mean):
        raise RowError("empty_candidate")
    return round(mean, 6)


async def _judged(example: Example, candidate: str, params: Params, ctx: Context) -> float:
    verdict = await judge_all(params.judges or (), example, candidate, ctx)
    if verdict.mean is None:
        raise RowError(next(iter(verdict.unknown.values())))
    return round(verdict.mean, 6)


async def _spread(candidates: Sequence[str], params: Params, ctx: Context) -> tuple[list[float | None], list[int]]:
    """Greedy max-min choice, beginning with the first candidate, the best so far."""
    vectors = await embed(ctx, params.encoder, candidates)
    scores: list[float | None] = [None] * len(candidates)
    chosen = [0]
    nearest = [1 - cosine(vectors[0], vector) for vector in vectors]
    while len(chosen) < min(params.keep, len(candidates)):
        left = [i for i in range(len(candidates)) if i not in chosen]
        best = max(left, key=lambda i: nearest[i])
        scores[best] = round(nearest[best], 6)
        chosen.append(best)
        nearest = [min(old, 1 - cosine(vectors[best], v)) for old, v in zip(nearest, vectors, strict=True)]
    return scores, chosen
