"""What row operations share: the request they send, and the outcomes they may give."""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal

from pydantic import Field

from refinery.checks import SLOW, Check, Kind, compare, reference_value
from refinery.checks.faithfulness import find_leak
from refinery.checks.phrases import begins, holds
from refinery.errors import RowError
from refinery.models.replies import Thinking, said, without_thinking
from refinery.ops._context import Context, settled
from refinery.params import AUTO, ModelName, OpParams, Template
from refinery.records import Example, Message, Outcome, replace_question
from refinery.templates import render

Judgements = Callable[[dict[str, Any]], Sequence[float | None]]
"""Extracts each candidate's judgement from a row's scores, in input order: higher is better, None is unknown."""
Fallback = Literal["answer", "drop"]
"""What becomes of a row that fails: "answer" puts the reference back into `response`, "drop" takes the row out. A
filter on rows that no step has rewritten drops by default (refinery/spec/raw_rows.py)."""


class RowParams(OpParams):
    """Parameters of every row operation."""

    on_error: Fallback = "answer"
    """For rows that could not be processed: no usable reply, a prompt too long, a template that fails."""


class WriterParams(RowParams):
    """Parameters of the row operations that prompt a model for text that may become a row's response."""

    model: ModelName = "self"
    prompt: Template
    system: Template | None = None
    """Sent as the system message, after the example's own if it has one."""
    temperature: float = Field(0.7, ge=0)
    top_p: float = Field(0.9, gt=0, le=1)
    top_k: int = Field(0, ge=0)
    """Samples among the k most probable tokens; 0 is no limit."""
    max_tokens: int = Field(1024, ge=1)
    """A text truncated at this length is refused as cut_off: a model trained on it would learn to stop midway."""
    banned: tuple[str, ...]
    """Phrases that reveal that a reference was shown. They are refused as whole words, ignoring case, unless the
    question or the reference contains them too."""
    banned_starts: tuple[str, ...] = ()
    """Phrases with which a text may not begin; elsewhere in it they are allowed."""
    prefill: Template | None = None
    """The start of the model's turn. The model continues from it, and the text includes it."""
    thinking: Thinking = "drop"
    """What to do with a reasoning model's leading `<think>` block: keep makes it part of the response. Reasoning
    that a server sends separately (`reasoning_content`) is put into such a block, except with a prefill or a JSON
    Schema."""

    @property
    def refuses_leaks(self) -> bool:
        """Whether a text that speaks to the reference is refused, in whatever words (`find_leak`)."""
        return False


def with_preset(data: Any, presets: Mapping[str, Mapping[str, Any]], default: str | None = None) -> Any:
    """Return `data` with missing keys filled in from its `preset`. For a `model_validator` that runs before the fields
    are parsed; an unknown preset is left for the field's own type to reject. A step with its own prompt does not get
    `default`, whose sampling was chosen for another prompt."""
    if not isinstance(data, dict):
        return data
    if data.get("prompt") == AUTO:  # the same as leaving it out, so the preset fills it
        data = {key: value for key, value in data.items() if key != "prompt"}
    if default and "preset" not in data and "prompt" not in data:
        data = {**data, "preset": default}
    chosen = data.get("preset")
    return {**(presets.get(chosen, {}) if isinstance(chosen, str) else {}), **data}


def conversation(example: Example, prompt: str, system: str | None, fields: Mapping[str, Any]) -> list[Message]:
    """The chat to send: the example's, with its question replaced by the rendered `prompt`.

    Earlier turns stay, as do the tool calls and results after the question. `system` follows the example's own system
    message in the same turn. Raises RowError("template_error").
    """
    turns = replace_question(example.prompt, render(prompt, fields))
    if system is not None:
        own = [turns.pop(0)["content"]] if turns[0]["role"] == "system" else []
        turns.insert(0, {"role": "system", "content": "\n\n".join([*own, render(system, fields)])})
    return turns


def dialogue_texts(example: Example) -> list[str]:
    """The prompt's texts without the system turn, which may name a phrase only to forbid it."""
    return [turn["content"] for turn in example.prompt if turn["role"] != "system"]


def refuse_banned(text: str, banned: Sequence[str], starts: Sequence[str], example: Example) -> None:
    """Raise RowError banned_phrase if the text contains a banned phrase.

    Phrases match as whole words, ignoring case and spacing. A phrase that the question or the reference also contains
    is allowed: it is the subject, not a leak. `starts` are banned only at the start of the text, ignoring leading white
    space and punctuation.
    """
    given = "\n".join([*dialogue_texts(example), example.answer])
    for phrase in [*(p for p in banned if holds(p, text)), *(p for p in starts if begins(p, text))]:
        if not holds(phrase, given):
            raise RowError("banned_phrase", phrase)


def sampling(params: Any) -> dict[str, Any]:
    """Return the sampling parameters as arguments for `Context.ask`."""
    return {name: getattr(params, name) for name in ("temperature", "top_p", "top_k", "max_tokens")}


async def write(
    example: Example,
    params: WriterParams,
    ctx: Context,
    messages: Sequence[Message],
    sample: int = 0,
    *,
    banned: Sequence[str] | None = None,
    schema: dict[str, Any] | None = None,
) -> str:
    """Generate one usable text for `messages`: the prefill, if any, plus the model's continuation.

    `banned` overrides `params.banned`. Raises RowError cut_off, empty_response, banned_phrase, speaks_to_reference,
    or the model's error.
    """
    start = "" if params.prefill is None else render(params.prefill, example.fields())
    turns = [*messages, {"role": "assistant", "content": start}] if start else [*messages]
    wanted: dict[str, Any] = {"reasoning": True} if params.thinking == "keep" and not start and schema is None else {}
    reply = await ctx.ask(params.model, turns, sample=sample, **sampling(params), schema=schema, **wanted)
    text = said(reply, params.thinking, params.max_tokens)
    refuse_banned(text, params.banned if banned is None else banned, params.banned_starts, example)
    if params.refuses_leaks and (leak := find_leak(text, example.answer, "\n".join(dialogue_texts(example)))):
        raise RowError("speaks_to_reference", leak)
    return ((start if params.thinking == "keep" else without_thinking(start)) + text).strip()


async def write_all(
    example: Example,
    params: WriterParams,
    ctx: Context,
    messages: Sequence[Message],
    samples: Iterable[int],
    **options: Any,
) -> list[str | RowError]:
    """Run `write` with `options` for every sample concurrently, and return each text or its failure. A transient
    failure fails the whole row: otherwise its result would depend on the server's condition."""
    return await settled(write(example, params, ctx, messages, sample, **options) for sample in samples)


def same_texts(params: WriterParams, count: int, what: str = "samples") -> list[str]:
    """Return a note if the op samples several texts that cannot differ."""
    same = count > 1 and params.temperature == 0
    return [f"temperature 0 gives the same text in all {count} {what}"] if same else []


def refusals(samples: Iterable[Any]) -> dict[str, int]:
    """Count the failed samples by reason."""
    return dict(Counter(sample.reason for sample in samples if isinstance(sample, RowError)))


async def answer_key(kind: Kind, of: str, fields: Mapping[str, Any]) -> str:
    """Return the text that an answer must agree with under the check `kind`. Raises RowError unreadable_reference if
    the rule finds nothing to compare in it: the row is at fault, not its answers."""
    key = without_thinking(render(of, fields))
    value = await asyncio.to_thread(reference_value, kind, key) if kind in SLOW else reference_value(kind, key)
    if value is None:
        raise RowError("unreadable_reference", f"no {kind} in {key[:80]!r}")
    return key


async def is_right(kind: Kind, text: str, key: str) -> bool | None:
    """Whether the answer in `text` agrees with `key`; None if the rule timed out."""
    check, text = Check(kind), without_thinking(text)
    return (await asyncio.to_thread(compare, check, text, key) if kind in SLOW else compare(check, text, key)).agrees


def settle(
    example: Example, response: str, candidates: Sequence[str], scores: dict[str, Any], reason: str = "ok"
) -> Outcome:
    """Return the outcome of a success: changed if the response differs, else kept."""
    action: Literal["kept", "changed"] = "kept" if response == example.response else "changed"
    return Outcome(example.id, action, reason, example.with_response(response, tuple(candidates)), scores)


def give_up(
    example: Example, fallback: Fallback, reason: str, scores: dict[str, Any] | None = None, detail: str = ""
) -> Outcome:
    """Return the outcome of a row that the step rejects: dropped, or fallen back to the reference."""
    if fallback == "drop":
        return Outcome(example.id, "dropped", reason, None, scores or {}, detail)
    return Outcome(example.id, "fell_back", reason, example.fall_back(), scores or {}, detail)


def unable(
    example: Example, fallback: Fallback, reason: str, scores: dict[str, Any] | None = None, detail: str = ""
) -> Outcome:
    """Like `give_up`, but counted as a failure: the step could not decide, or generated nothing usable."""
    return replace(give_up(example, fallback, reason, scores, detail), failed=True)


def failed(example: Example, fallback: Fallback, error: RowError) -> Outcome:
    """The step could not process the row."""
    outcome = give_up(example, fallback, error.reason, detail=error.detail)
    return Outcome(example.id, outcome.action, error.reason, outcome.example, {}, error.detail, error.transient)


def with_columns(outcome: Outcome, names: Sequence[str]) -> Outcome:
    """Return the outcome with null in any of these columns that the row lacks; otherwise later steps that read them
    would lose the row."""
    example = outcome.example
    if example is None or all(name in example.meta for name in names):
        return outcome
    return replace(outcome, example=replace(example, meta={**dict.fromkeys(names), **example.meta}))


# --- filters: each candidate passes or gets a reason; the first that passes becomes the response


@dataclass(frozen=True, slots=True)
class Threshold:
    """Locates the score that a min... or max... parameter is compared with, so that `refinery diagnose --sweep` can try
    other values without running the step. An op lists its thresholds in THRESHOLDS, by parameter; a string instead of a
    Threshold says why other values cannot be tried."""

    scores: str
    """JSON path of the candidates' scores, or of the score of the step's single text."""
    reason: str = ""
    """The reason given to a candidate beyond the threshold, if the scores list `reasons`."""
    unset: float | None = None
    """The threshold that applies if the parameter is null."""
    unknown_passes: bool = True
    """Whether a candidate without a score passes."""


def candidates_of(example: Example) -> tuple[str, ...]:
    """The candidates, or the response if there are none."""
    return example.candidates or (example.response,)


def sift(
    example: Example,
    reasons: Sequence[str | None],
    scores: dict[str, Any],
    fallback: Fallback,
    reason: str = "ok",
) -> Outcome:
    """Build a filter's outcome from each candidate's rejection reason (None if it passes).

    Passing candidates keep their order. If none passes, the reason is that of the first candidate, the best so far.
    `reasons` and `winner` (an index, or None) are added to the scores.
    """
    candidates = candidates_of(example)
    passed = [i for i, why in enumerate(reasons) if why is None]
    scores = {**scores, "reasons": list(reasons), "winner": passed[0] if passed else None}
    if not passed:
        return give_up(example, fallback, reasons[0] or "", scores)
    return settle(example, candidates[passed[0]], [candidates[i] for i in passed], scores, reason)


def within(value: float | None, low: float | None, high: float | None) -> int:
    """-1 below `low`, 1 above `high`, else 0; a bound of None is ignored, and an unknown value passes."""
    if value is None:
        return 0
    return -1 if low is not None and value < low else int(high is not None and value > high)


def ordered(low: float | None, high: float | None, name: str) -> None:
    """Raise ValueError if the lower bound is above the upper one."""
    if low is not None and high is not None and low > high:
        raise ValueError(f"min_{name} {low:g} is above max_{name} {high:g}: nothing would pass")
