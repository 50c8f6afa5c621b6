"""What refining will send, and what that costs, told before anything is sent."""

import math
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from refinery.checks.faithfulness import KNOWN_PAIRS, KNOWN_SOLUTIONS, Faithfulness, Support, Texts, write_request
from refinery.graph.steps import readings
from refinery.params import marked
from refinery.plan.longest_prompts import AROUND, CHARACTERS
from refinery.plan.plan import StepPlan, plan
from refinery.records import SOURCE, Outcome
from refinery.spec.spec import Spec
from refinery.store.store import looked_at

VERDICT_TOKENS = 16
"""Of a judge's reply: mostly YES, at times NO and a sentence."""
SENTENCE_TOKENS = 20
"""Of a question that is yet to be written from a passage, and of its answer."""
CHECK_SECONDS = 0.04
"""For a token of a reference, as measured in docs/faithfulness.md."""
SPANS = {"minutes": 3600, "hours": 2 * 86400, "days": math.inf}
"""Processors differ threefold, so no closer time is given."""


@dataclass(frozen=True, slots=True)
class StepForecast:
    step: str
    model: str
    """Its name under `models`."""
    requests: int
    """At most, and without those that the store has answered."""
    prompt_tokens: int
    completion_tokens: int
    """Both are estimates from the rows' length, for texts as long as their references, without reasoning."""
    cost: float | None
    """USD; None without a price."""
    check_seconds: float = 0
    """Roughly what cross-encoders take on one CPU core, if no judge reads in their place."""


@dataclass(frozen=True, slots=True)
class _MeanRow:
    """In tokens."""

    prompt: float
    answer: float


def forecast_requests(spec: Spec) -> list[StepForecast]:
    """Return a forecast for each step that will send requests or check by entailment. Reads the rows, calls no model
    and creates no store."""
    with looked_at(spec.store_path) as store:
        planned = [step for step in plan(spec, store) if step.name in spec.graph]
        if not (sending := [step for step in planned if step.requests or _count_entailed(spec, step)]):
            return []
        with readings(spec, store) as read:
            source = read[SOURCE]
            row = _measure_rows(
                (each for _, each in store.stream(source)) if isinstance(source, str) else source.outcomes()
            )
    return [_forecast_step(spec, step, row) for step in sending]


def _count_entailed(spec: Spec, step: StepPlan) -> int:
    """Return the rows that cross-encoders may read. `restore_sentences` shares its readings with the filter."""
    params: Any = spec.graph[step.name].params
    check = getattr(params, "verify", params)
    if not isinstance(check, Faithfulness) or step.op == "restore_sentences" or step.status == "stands":
        return 0
    is_judged = check.needs_judge or (check.judge and not check.judge_trial)
    return (step.rows or 0) if check.cross_encoder and not is_judged else 0


def _estimate_tokens(text: str) -> float:
    """By bytes, since a character of another script is a token or more."""
    return len(text.encode("utf-8", "replace")) / CHARACTERS


def _measure_rows(outcomes: Iterable[Outcome]) -> _MeanRow:
    rows, prompts, answers = 0, 0.0, 0.0
    for row in (each.example for each in outcomes if each.example and each.example.split == "train"):
        rows += 1
        prompts += sum(_estimate_tokens(turn["content"]) + AROUND for turn in row.prompt)
        answers += _estimate_tokens(row.answer)
    return _MeanRow(prompts / max(rows, 1), answers / max(rows, 1))


def _forecast_step(spec: Spec, step: StepPlan, row: _MeanRow) -> StepForecast:
    params: Any = spec.graph[step.name].params
    model, requests = next((name for _, name in marked(params, "model")), "self"), step.requests
    checked_tokens = SENTENCE_TOKENS if isinstance(params, Support) else row.answer
    seconds = CHECK_SECONDS * checked_tokens * _count_entailed(spec, step)
    if not requests:
        return StepForecast(step.name, model, 0, 0, 0, None, seconds)
    if isinstance(params, Faithfulness):
        requests += len(KNOWN_PAIRS) * (params.judge_trial and not step.answered)
        template, texts, reply = write_request(Texts("", ""), params.leeway)[0]["content"], 2, float(VERDICT_TOKENS)
    else:
        template, reply = getattr(params, "prompt", None) or "", row.answer
        texts = 1 + (step.op == "fuse")
    if getattr(params, "guided_judge", None) and not step.answered:
        requests += len(KNOWN_SOLUTIONS)
    if step.op == "questions":  # a question for each sentence, and the sentence again
        reply *= 2
    elif isinstance(params, Support):
        row, texts = _MeanRow(row.prompt + 2 * SENTENCE_TOKENS, row.answer), 1
    elif step.op == "reword":
        is_written = any(each.op == "questions" for each in spec.graph.values())
        reply = SENTENCE_TOKENS if is_written else row.prompt
        row = _MeanRow(reply, 0)
    read, written = (
        round(requests * (_estimate_tokens(template) + row.prompt + texts * row.answer)),
        round(requests * reply),
    )
    entry = spec.models[model]
    cost = entry.cost(read, written, batched=entry.batch)
    return StepForecast(step.name, model, requests, read, written, cost, seconds)


def describe_forecast(spec: Spec, steps: list[StepForecast]) -> list[str]:
    lines = _describe_requests(spec, [step for step in steps if step.requests])
    if checking := [step for step in steps if step.check_seconds]:
        seconds = sum(step.check_seconds for step in checking)
        span = next(word for word, longest in SPANS.items() if seconds < longest)
        is_on_trial = any(getattr(spec.graph[step.step].params, "judge", None) for step in checking)
        opening = "If the judge fails its trial, checking" if is_on_trial else "Checking"
        lines.append(f"{opening} by entailment may take {span} on a CPU; its progress will show the time left.")
    return lines


def _describe_requests(spec: Spec, steps: list[StepForecast]) -> list[str]:
    if not steps:
        return ["No request is to be sent for refining."]
    each = ", ".join(f"{step.step} {step.requests:,}" for step in steps)
    read, written = sum(step.prompt_tokens for step in steps), sum(step.completion_tokens for step in steps)
    line = f"To send for refining: at most {sum(step.requests for step in steps):,} requests ({each})"
    line += f", about {_round(read)} tokens in and {_round(written)} out"
    if costs := [step.cost for step in steps if step.cost is not None]:
        line += f"; cost about ${sum(costs):,.2f}" if sum(costs) >= 0.1 else f"; cost about ${sum(costs):.4f}"
    entries = {step.model: spec.models[step.model] for step in steps}
    unpriced = [name for name, entry in entries.items() if entry.backend == "openai" and not entry.price]
    prices = " ".join(f"--set 'models.{name}.price={{input: 2.5, output: 10}}'" for name in unpriced)
    room = max(entry.extra_reasoning_tokens for entry in entries.values())
    notes = {
        f"For the {'rest of the ' * bool(costs)}cost, give USD per million tokens: {prices}": unpriced,
        f"A model that reasons also writes up to {room:,} tokens of that a request (`reasoning_tokens`).": room,
    }
    return [f"{line}.", *(note for note, applies in notes.items() if applies)]


def _round(tokens: int) -> str:
    return f"{float(f'{tokens:.2g}'):,.0f}"
