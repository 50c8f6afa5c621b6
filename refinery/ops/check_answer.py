"""Keep a rewrite only if its answer agrees with the reference, by a text rule (refinery/checks) or a model."""

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated, Any, Literal

from pydantic import Field, model_validator

from refinery.checks import SLOW, Check, Finding, Rule, compare, reference_value
from refinery.checks.formats import Pattern, Schema
from refinery.checks.grades import parse_verdict
from refinery.errors import RowError
from refinery.models.replies import without_thinking
from refinery.ops._auto import require_rule
from refinery.ops._context import Context, settled
from refinery.ops._row import Fallback, Judgements, RowParams, Threshold, candidates_of, give_up, settle, unable
from refinery.params import Marker, ModelName, Template, auto
from refinery.records import Example, Outcome
from refinery.templates import render

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 3
VARIABLES: tuple[str, ...] = ("candidate", "reference")
"""In `prompt`: the text to judge, and what it must agree with."""

PROMPT = """\
Below are a question, a reference answer that is known to be right, and another answer. Do the two give the same \
answer to the question? Other words, another order and more explanation do not matter; a different result, a missing \
part or a contradiction does.

Question:
{{ question }}

Reference answer:
{{ reference }}

Other answer:
{{ candidate }}

Reply with YES or NO and nothing else."""

BELONGS = {
    "pattern": ("regex",),
    "json_schema": ("json_schema",),
    "choices": ("choice",),
    "tolerance": ("number", "numbers"),
    "min_recall": ("numbers", "entities"),
    "min_precision": ("numbers", "entities"),
    "model": ("judge",),
    "prompt": ("judge",),
    "max_tokens": ("judge",),
}
"""Maps each parameter to the kinds that use it."""
THRESHOLDS: dict[str, Threshold | str] = {
    "min_recall": Threshold("$.recall", unset=1.0),
    "min_precision": Threshold("$.precision", unset=0.0),
    "tolerance": "how far apart two numbers are is not stored",
}
NEEDED = {"regex": "pattern", "json_schema": "json_schema", "judge": "model"}


class Params(RowParams):
    kind: Annotated[Literal[Rule, "regex", "json_schema", "judge"], Marker("check")] = auto("exact")
    """The rule: see refinery/checks. `judge` uses a model. auto: the rule that suits `of` in the source's rows."""
    of: Template = "{{ answer }}"
    """The reference: a column that holds the bare answer, or the whole reference text."""
    fallback: Fallback = "answer"
    pattern: Pattern | None = None
    """regex: its group `answer`, else its first group, else the whole match is compared, for the last match."""
    json_schema: Schema | None = None
    """json_schema: the whole response must be JSON that follows this schema; the reference is ignored."""
    choices: str | None = Field(None, pattern=r"^[A-Z]{2,26}$")
    """choice: the possible letters, such as ABCD; ABCDE by default."""
    tolerance: float | None = Field(None, ge=0, lt=1)
    """number, numbers: the largest allowed difference, relative to the expected number; 0 by default."""
    min_recall: float | None = Field(None, ge=0, le=1)
    """numbers, entities: share of the reference's items that must be in the candidate; 1 by default."""
    min_precision: float | None = Field(None, ge=0, le=1)
    """numbers, entities: share of the candidate's items that must be in the reference; 0 by default."""
    model: ModelName | None = None
    """judge: the model, called once per candidate. To avoid bias, use a different model family from the writer's."""
    prompt: Template | None = None
    """judge: must ask for YES or NO."""
    max_tokens: int | None = Field(None, ge=1)
    """judge: 256 by default; a reasoning model needs more."""

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        cure = "use `op: faithfulness_filter`, or set `of` to a column with the bare answer"
        return {"kind": require_rule(rows, self.of, cure, "kind")}

    @model_validator(mode="after")
    def _goes_together(self) -> Params:
        for name, kinds in BELONGS.items():
            self.refuse_unused(self.kind not in kinds, f"without kind: {' or '.join(kinds)}", name)
        self.refuse_unused(self.kind == "json_schema", "with kind: json_schema", "of")
        needed = NEEDED.get(self.kind)
        if needed and getattr(self, needed) is None:
            raise ValueError(f"`kind: {self.kind}` needs `{needed}`")
        return self


EACH_CANDIDATE = True


def requests(params: Params) -> int:
    return int(params.kind == "judge")


def judgements(params: Params) -> Judgements:
    """Return the function that `pairs` uses to read judgements from the scores."""
    return lambda scores: scores["agrees"]


def checks(params: Params) -> bool:
    """Whether the step rejects wrong answers."""
    return True


def notes(params: Params) -> list[str]:
    if params.kind == "contains":
        return ['contains also accepts "it is not Paris" where the reference is Paris']
    return []


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """Candidates that agree stay in their order (best cosine first after a semantic_filter); the first one wins.

    scores: `agrees` (per candidate, in input order; None if unknown), `winner` (index, None if none agrees), `kind`;
    for numbers and entities, `recall` and `precision` per candidate; `unknown`, if any (candidate index to reason).
    Reasons: disagrees; unknown_verdict if none agrees and at least one verdict is unknown (a judge's reply that is
    neither YES nor NO, a comparison that timed out); unreadable_reference if the rule finds nothing to compare in the
    reference itself.
    """
    candidates = candidates_of(example)
    reference = render(params.of, example.fields())
    answers = list(candidates)
    if params.kind != "regex":  # a pattern may ask for the reasoning's tags
        answers, reference = [without_thinking(text) for text in candidates], without_thinking(reference)
    if params.kind == "judge":
        findings = await _ask_all(example, answers, reference, params, ctx)
    elif params.kind in SLOW:
        findings = await asyncio.to_thread(_compare_all, params, answers, reference)
    else:
        findings = _compare_all(params, answers, reference)
    verdicts = [finding.agrees for finding in findings]
    right = [candidate for candidate, verdict in zip(candidates, verdicts, strict=True) if verdict]
    scores: dict[str, Any] = {
        "agrees": verdicts,
        "winner": verdicts.index(True) if right else None,
        "kind": params.kind,
    }
    scores |= {name: [finding.scores[name] for finding in findings] for name in findings[0].scores}
    unknown = {str(i): finding.unknown for i, finding in enumerate(findings) if finding.agrees is None}
    scores |= {"unknown": unknown} if unknown else {}
    if not right:
        if unknown:
            detail = next((finding.detail for finding in findings if finding.detail), "")
            return unable(example, params.fallback, "unknown_verdict", scores, detail)
        return give_up(example, params.fallback, "disagrees", scores)
    return settle(example, right[0], right, scores)


def _compare_all(params: Params, candidates: Sequence[str], reference: str) -> list[Finding]:
    check = Check.of_params(params.model_dump())
    assert check is not None
    try:
        readable = reference_value(check, reference) is not None or check.kind == "json_schema"
    except TimeoutError:
        readable = False
    if not readable:
        raise RowError("unreadable_reference", f"no {check.kind} in {reference[:80]!r}")
    return [compare(check, candidate, reference) for candidate in candidates]


async def _ask_all(
    example: Example, candidates: Sequence[str], reference: str, params: Params, ctx: Context
) -> list[Finding]:
    """Judge all candidates concurrently. A transient failure is raised; any other makes that verdict unknown."""
    if not reference.strip():
        raise RowError("unreadable_reference", "it is empty")
    found = await settled(_ask(example, text, reference, params, ctx) for text in candidates)
    return [Finding(None, {}, each.reason, str(each)) if isinstance(each, RowError) else each for each in found]


async def _ask(example: Example, candidate: str, reference: str, params: Params, ctx: Context) -> Finding:
    assert params.model is not None
    fields = {**example.standalone_fields(), "candidate": candidate, "reference": reference}
    message = [{"role": "user", "content": render(params.prompt or PROMPT, fields)}]
    reply = await ctx.ask(params.model, message, max_tokens=params.max_tokens or 256)
    if reply.finish_reason == "length":
        raise RowError("cut_off", f"after {reply.completion_tokens} tokens")
    if (verdict := parse_verdict(reply.text)) is None:
        raise RowError("unparsable", reply.text[:80])
    return Finding(verdict)
