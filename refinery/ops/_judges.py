"""Judges of a fused answer: programs and models, each giving a number from 0 to 1 or None if it cannot decide.

None is never counted as 0: a judge that answered in prose says nothing about the text. Every score carries the label of
its judge, "program:likelihood" or "model:<name>", so that a program is never read as a model's opinion.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from pydantic import Field

from refinery.checks import Kind
from refinery.checks.grades import parse
from refinery.errors import RowError
from refinery.ops._context import Context, settled
from refinery.ops._row import is_right
from refinery.params import ModelName, OpParams, Template
from refinery.records import Example
from refinery.templates import render

Program = Literal["answer_agreement", "likelihood", "answer_and_likelihood"]

PROMPT = """\
Grade one answer to a question against a reference answer that is known to be right.

Question:
{{ question }}

Reference answer:
{{ answer }}

Answer to grade:
{{ candidate }}

Consider, in this order: does it give every fact of the reference and nothing that contradicts it; does it cover the \
whole question; does it read fluently, as a direct answer that does not speak of references or drafts. A wrong final \
answer is worth 0, a faultless one 1.

Reply with a single number between 0 and 1, such as 0.85, and nothing else."""


class ModelJudge(OpParams):
    """A model of the spec's `models:` as a judge. To avoid bias, use a different model family from the writer's."""

    model: ModelName
    prompt: Template = PROMPT
    """The user turn that is sent; its `question` is the row's whole conversation."""
    temperature: float = Field(0.0, ge=0)
    max_tokens: int = Field(256, ge=1)


Judge = Program | ModelJudge


@dataclass(frozen=True, slots=True)
class Rule:
    """What program judges need from the step: the agreement check, the reference, and the model for likelihoods."""

    kind: Kind | None
    """None: only texts that are known to agree are judged."""
    reference: str
    model: str


@dataclass(frozen=True, slots=True)
class Verdict:
    """The judges' verdict on one text. `scores` is by judge label; `mean` is over the known scores, None if none is."""

    scores: dict[str, float | None]
    unknown: dict[str, str]
    """Maps a judge's label to why it gave no score: unparsable, or a row failure such as prompt_too_long."""
    why: str = ""
    """The full error of the first such judge, including its reply."""

    @property
    def mean(self) -> float | None:
        known = [score for score in self.scores.values() if score is not None]
        return sum(known) / len(known) if known else None


def labels(judges: Sequence[Judge]) -> list[str]:
    """Return one label per judge; repeats (two prompts for one model) get the suffixes "#2", "#3"."""
    found: list[str] = []
    for judge in judges:
        label = f"model:{judge.model}" if isinstance(judge, ModelJudge) else f"program:{judge}"
        same = sum(other.split("#")[0] == label for other in found)
        found.append(f"{label}#{same + 1}" if same else label)
    return found


async def judge_all(
    judges: Sequence[Judge], example: Example, candidate: str, ctx: Context, rule: Rule | None = None
) -> Verdict:
    """Run all judges on one text concurrently; program judges need `rule`. A transient failure is raised, so that the
    row is retried; any other failure makes that judge's score unknown."""
    results = await settled(
        _ask(judge, example, candidate, ctx)
        if isinstance(judge, ModelJudge)
        else _compute(judge, example, candidate, rule, ctx)
        for judge in judges
    )
    named = dict(zip(labels(judges), results, strict=True))
    return Verdict(
        scores={label: None if isinstance(result, RowError) else result for label, result in named.items()},
        unknown={label: result.reason for label, result in named.items() if isinstance(result, RowError)},
        why=next((str(result) for result in results if isinstance(result, RowError)), ""),
    )


async def _ask(judge: ModelJudge, example: Example, candidate: str, ctx: Context) -> float:
    content = render(judge.prompt, {**example.standalone_fields(), "candidate": candidate})
    message = [{"role": "user", "content": content}]
    reply = await ctx.ask(judge.model, message, temperature=judge.temperature, max_tokens=judge.max_tokens)
    score = parse(reply.text) if reply.finish_reason == "stop" else None
    if score is None:
        raise RowError("unparsable", reply.text[:80])
    return score


async def _compute(judge: Program, example: Example, candidate: str, rule: Rule | None, ctx: Context) -> float:
    """answer_agreement is 0 or 1. likelihood is exp of the mean log-probability of the candidate's tokens as an answer
    to the question alone: the geometric mean of its token probabilities, high for what the model would say by itself.
    answer_and_likelihood is their product, so that a wrong answer scores 0 and right ones are graded."""
    assert rule is not None
    if judge != "likelihood" and rule.kind is not None:
        right = await is_right(rule.kind, candidate, rule.reference)
        if right is None:
            raise RowError("unknown_verdict", f"{rule.kind} could not tell")
        if not right:
            return 0.0
    if judge == "answer_agreement":
        return 1.0
    likelihood = await ctx.loglikelihood(rule.model, example.prompt, candidate)
    if not likelihood.tokens:
        raise RowError("empty_response")
    return math.exp(min(likelihood.mean, 0.0))
