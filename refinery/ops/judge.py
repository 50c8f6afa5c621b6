"""Models grade the response by a rubric; texts that score too low can be rejected.

Each judge gives each criterion a number on the scale. A reply that omits a criterion is ignored: it does not count as a
low score, and nothing is guessed. A text's grade on a criterion is the mean over the judges that gave one, and its
`mean` is the mean over the criteria. To avoid bias, use judges of a different model family from the writer's.
"""

import asyncio
from dataclasses import replace
from typing import Any

from pydantic import Field, model_validator

from refinery.checks.grades import parse_rubric
from refinery.errors import RowError
from refinery.ops._context import Context
from refinery.ops._row import Fallback, Judgements, RowParams, Threshold, give_up, settle, unable
from refinery.params import ModelName, Template
from refinery.records import Example, Outcome
from refinery.templates import render

VERSION = 3
VARIABLES = ("candidate", "rubric", "low", "high")
"""`candidate` is the text to grade, `rubric` the criteria with what they mean, `low` and `high` the scale's ends."""
THRESHOLDS = {"min_score": Threshold("$.texts[*].mean", unknown_passes=False)}

RUBRIC = {
    "correctness": "it says nothing that is wrong, and its conclusion is that of the reference",
    "completeness": "it gives everything that the reference gives and covers the whole question",
    "clarity": "it reads fluently, as a direct answer that does not speak of references or drafts",
}

PROMPT = """\
Grade an answer to a question. A reference answer, known to be right, is there to compare with.

Question:
{{ question }}

Reference answer:
{{ answer }}

Answer to grade:
{{ candidate }}

Give each of these criteria a score from {{ low }} (not at all) to {{ high }} (wholly):
{% for name, meaning in rubric.items() %}
- {{ name }}: {{ meaning }}
{% endfor %}

Reply with a JSON object that has these criteria as its keys and the scores, as numbers, as its values; nothing else."""

RAW_RUBRIC = {
    "correctness": "it says nothing that is wrong",
    "completeness": "it covers the whole question",
    "clarity": "it reads fluently, as a direct answer",
}
RAW_PROMPT = PROMPT.replace(" A reference answer, known to be right, is there to compare with.", "").replace(
    "Reference answer:\n{{ answer }}\n\n", ""
)


class Params(RowParams):
    judges: tuple[ModelName, ...] = Field(("self",), min_length=1)
    rubric: dict[str, str] = Field(RUBRIC, min_length=1)
    """Maps each criterion to its description."""
    scale: tuple[int, int] = (1, 5)
    """The lowest and highest grade; a grade outside the scale is unknown."""
    prompt: Template = PROMPT
    """The user turn that is sent; its `question` is the row's whole conversation. On rows that no step has rewritten,
    the default prompt and rubric name no reference, since the reference is what is graded."""
    system: Template | None = None
    temperature: float = Field(0.0, ge=0)
    max_tokens: int = Field(256, ge=1)
    constrained: bool = False
    """Constrains the judge to JSON with an integer for each criterion, if the server supports that."""
    most: int = Field(8, ge=1, le=64)
    """Only this many of a row's first candidates are graded; the rest are left out."""
    min_score: float | None = None
    """A grade on the scale. Texts whose mean is lower, or unknown, are rejected; without it the step only grades."""
    fallback: Fallback = "answer"

    @model_validator(mode="after")
    def _consistent(self) -> Params:
        self.refuse_unused(self.min_score is None, "without min_score", "fallback")
        if self.scale[0] >= self.scale[1]:
            raise ValueError(f"`scale` must run from low to high, not from {_ends(self.scale)}")
        if self.min_score is not None and not self.scale[0] <= self.min_score <= self.scale[1]:
            raise ValueError(f"`min_score` {self.min_score:g} is outside the scale from {_ends(self.scale)}")
        for what, names in (("judge", self.judges), ("criterion", [name.strip().casefold() for name in self.rubric])):
            if twice := next((name for name in names if list(names).count(name) > 1), None):
                raise ValueError(f'the {what} "{twice}" is listed twice')
        return self


def _ends(scale: tuple[int, int]) -> str:
    return f"{scale[0]} to {scale[1]}"


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """Candidates are sorted best first, ungraded ones last, and the first becomes the response.

    scores: `mean` and `criteria` (the best text's), `winner` (its index), `scale`, `min_score`; and `texts`, per text
    in input order: `mean`, `criteria` (mean over judges), `judges` (every score of every judge), `unknown` (judge to
    reason: unparsable if it omitted a criterion, cut_off, or a failure such as prompt_too_long). Reasons:
    below_min_score; no_judge_score if no text's mean is known, which keeps the row unless `min_score` is set.
    """
    texts = (example.candidates or (example.response,))[: params.most]
    found = await asyncio.gather(*(_grade(example, text, params, ctx) for text in texts))
    graded, why = [entry for entry, _ in found], next((str(error) for _, error in found if error), "")
    means = [entry["mean"] for entry in graded]
    order = sorted(range(len(texts)), key=lambda i: (means[i] is None, -(means[i] or 0.0)))
    best = order[0]
    scores: dict[str, Any] = {"mean": means[best], "winner": None if means[best] is None else best}
    scores |= {"criteria": graded[best]["criteria"], "scale": list(params.scale), "min_score": params.min_score}
    scores["texts"] = graded
    if params.min_score is None:
        kept, reason = order, "ok" if means[best] is not None else "no_judge_score"
    else:
        kept = [i for i in order if means[i] is not None and means[i] >= params.min_score]
        reason = "ok"
    if not kept:
        scores["winner"] = None
        if means[best] is None:
            return unable(example, params.on_error, "no_judge_score", scores, why)
        return give_up(example, params.fallback, "below_min_score", scores)
    candidates = [texts[i] for i in kept] if example.candidates else []
    outcome = settle(example, texts[kept[0]], candidates, scores, reason)
    return replace(outcome, detail=why, failed=True) if means[best] is None else outcome


async def _grade(example: Example, text: str, params: Params, ctx: Context) -> tuple[dict[str, Any], RowError | None]:
    """Run every judge on one text; also return the error of the first judge that gave no grade. A transient failure is
    raised, so that the row is retried."""
    low, high = params.scale
    fields = {**example.standalone_fields(), "candidate": text, "rubric": params.rubric, "low": low, "high": high}
    messages = [{"role": "user", "content": render(params.prompt, fields)}]
    if params.system is not None:
        messages.insert(0, {"role": "system", "content": render(params.system, fields)})
    found = await asyncio.gather(*(_ask(judge, messages, params, ctx) for judge in params.judges))
    judges = {f"model:{judge}": given for judge, (given, _) in zip(params.judges, found, strict=True)}
    unknown = {f"model:{judge}": error.reason for judge, (_, error) in zip(params.judges, found, strict=True) if error}
    criteria = {name: _mean([given[name] for given in judges.values()]) for name in params.rubric}
    whole = None if None in criteria.values() else _mean(list(criteria.values()))
    entry = {"mean": whole, "criteria": criteria, "judges": judges}
    return {**entry, "unknown": unknown} if unknown else entry, next((error for _, error in found if error), None)


async def _ask(
    judge: str, messages: list, params: Params, ctx: Context
) -> tuple[dict[str, float | None], RowError | None]:
    """(score of each criterion, why one is unknown)."""
    nothing: dict[str, float | None] = dict.fromkeys(params.rubric)
    try:
        reply = await ctx.ask(
            judge,
            messages,
            temperature=params.temperature,
            max_tokens=params.max_tokens,
            schema=_schema(params) if params.constrained else None,
        )
    except RowError as error:
        if error.transient:
            raise
        return nothing, error
    if reply.finish_reason != "stop":
        return nothing, RowError("cut_off", f"after {reply.completion_tokens} tokens")
    given = parse_rubric(reply.text, params.rubric, params.scale)
    return given, RowError("unparsable", reply.text[:80]) if None in given.values() else None


def _schema(params: Params) -> dict[str, Any]:
    whole = {"type": "integer", "minimum": params.scale[0], "maximum": params.scale[1]}
    if params.scale[1] - params.scale[0] <= 20:  # decoders enforce an enum more reliably than bounds
        whole = {"enum": list(range(params.scale[0], params.scale[1] + 1))}
    properties = dict.fromkeys(params.rubric, whole)
    return {"type": "object", "properties": properties, "required": list(properties), "additionalProperties": False}


def _mean(values: list[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return sum(known) / len(known) if known else None


def raw_defaults(params: Params) -> dict[str, Any]:
    """A raw row's text is its reference: a judge told that the reference is right would find no fault in it."""
    return {} if "prompt" in params.model_fields_set else {"prompt": RAW_PROMPT, "rubric": RAW_RUBRIC}


def judgements(params: Params) -> Judgements:
    """Return the function that `pairs` uses to read judgements from the scores."""
    return lambda scores: [text["mean"] for text in scores["texts"]]


def checks(params: Params) -> bool:
    """Whether the step rejects wrong answers."""
    return params.min_score is not None


def requests(params: Params) -> int:
    """Requests for each row, at most: every judge on every candidate that is graded."""
    return params.most * len(params.judges)


def notes(params: Params) -> list[str]:
    """Return notes for the user to read before running the step."""
    return ["one judge; several show how far they agree"] if len(params.judges) == 1 else []
