"""A model answers a custom prompt: the question alone, or any template over the row's fields.

Unlike rewrite, it shows no reference unless the template does. With the default prompt it gives the model's unaided
answer: a response to train on, or a column to compare with. `into: meta.NAME` stores the text in the column NAME,
which later steps' templates can use, and leaves the response unchanged. The column is null in rows that fell back, for
which no request is sent, and in rows that fail.
"""

import re
from dataclasses import replace
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, Field, model_validator

from refinery.checks.formats import Schema, conforming, without_fence
from refinery.errors import RowError
from refinery.models.replies import said
from refinery.ops._context import Context
from refinery.ops._row import (
    WriterParams,
    conversation,
    give_up,
    refusals,
    same_texts,
    sampling,
    settle,
    write_all,
)
from refinery.params import Template
from refinery.records import UNFINISHED, Example, Message, Outcome

VERSION = 2

OWN_FIELDS = ("question", "answer", "response", "candidates", "id")


def _place(into: str) -> str:
    name = into.removeprefix("meta.")
    if into == "response":
        return into
    if name == into or not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name):
        raise ValueError(
            '`into` must be "response", or "meta." and a name of letters, digits and "_", such as meta.plan'
        )
    if name in OWN_FIELDS:
        raise ValueError(f"`into`: {name} is already a template variable; choose another name")
    return into


class Params(WriterParams):
    prompt: Template = "{{ question }}"
    banned: tuple[str, ...] = ()
    samples: int = Field(1, ge=1, le=64)
    """Texts for each row, with sample indices 0 to samples - 1."""
    json_schema: Schema | None = None
    """A JSON Schema that answers must follow: sent to servers that can enforce it, and always checked here."""
    into: Annotated[str, AfterValidator(_place)] = "response"
    """"response", or "meta.NAME": a column that holds the text, or the parsed JSON with `json_schema`; with several
    samples, a list of these."""
    cut_off: Literal["refuse", "drop", "keep"] = "refuse"
    """What to do with a text that reaches max_tokens. refuse: the row fails, which counts towards `limits.failed`.
    drop: the row is left out and is no failure. keep: the text becomes the response, the column response_unfinished is
    true, and trainers add no end token to it, so the model does not learn to stop midway."""

    @model_validator(mode="after")
    def _one_plain_text(self) -> Params:
        others = ("samples", "json_schema", "into", "prefill", "banned", "banned_starts")
        self.refuse_unused(self.cut_off != "refuse", f"with cut_off: {self.cut_off}", *others)
        return self


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """The first usable text becomes the response and all usable ones the candidates, or they become the column.

    scores: `valid`, `refused` (count of each reason), and `into` if it is a column. If no sample is usable, the row
    fails with the first sample's reason: bad_json, schema_mismatch, or one that any text can have. A transient failure
    of any sample fails the row too.
    """
    messages = example.with_template_kwargs(conversation(example, params.prompt, params.system, example.fields()))
    if params.cut_off != "refuse":
        return await _answer_within_limit(example, messages, params, ctx)
    samples = await write_all(example, params, ctx, messages, range(params.samples), schema=params.json_schema)
    values = [_value(sample, params) for sample in samples]
    usable = [i for i, value in enumerate(values) if not isinstance(value, RowError)]
    if not usable:
        raise next(value for value in values if isinstance(value, RowError))
    scores: dict[str, Any] = {"valid": len(usable), "refused": refusals(v for v in values if isinstance(v, RowError))}
    if params.into == "response":
        texts = [str(samples[i]) for i in usable]
        texts = texts if params.json_schema is None else [without_fence(text) for text in texts]
        return settle(example, texts[0], texts, scores)
    found = [values[i] for i in usable]
    column = {params.into.removeprefix("meta."): found if params.samples > 1 else found[0]}
    seen = replace(example, meta={**example.meta, **column})
    outcome = settle(seen, seen.response, seen.candidates, {**scores, "into": params.into})
    return replace(outcome, detail=f"{params.into}: {found[0]}"[:500])


async def _answer_within_limit(example: Example, messages: list[Message], params: Params, ctx: Context) -> Outcome:
    reasoning: dict[str, Any] = {"reasoning": True} if params.thinking == "keep" else {}
    reply = await ctx.ask(params.model, messages, sample=0, **sampling(params), **reasoning)
    unfinished = reply.finish_reason == "length"
    if unfinished and params.cut_off == "drop":
        return give_up(example, "drop", "unfinished", detail=f"after {reply.completion_tokens} tokens")
    text = said(replace(reply, finish_reason="stop"), params.thinking).strip()
    marked = replace(example, meta={**example.meta, UNFINISHED: unfinished})
    return settle(marked, text, [text], {"valid": 1, "refused": {}}, "unfinished" if unfinished else "ok")


def _value(sample: str | RowError, params: Params) -> Any:
    """Return the text or, with a schema, its parsed JSON."""
    if isinstance(sample, RowError) or params.json_schema is None:
        return sample
    try:
        return conforming(sample, params.json_schema)
    except RowError as error:
        return error


def columns(params: Params) -> list[str]:
    """Columns that the step adds, for the templates of later ones."""
    if params.cut_off != "refuse":
        return [UNFINISHED]
    return [] if params.into == "response" else [params.into.removeprefix("meta.")]


def requests(params: Params) -> int:
    """Requests for each row, at most."""
    return params.samples


def notes(params: Params) -> list[str]:
    """Return notes for the user to read before running the step."""
    return same_texts(params, params.samples)
