"""Keep a text only if it says what its reference says, and store which sentence was added, dropped or contradicted.

Rules reject only what is certain: a changed layout, address or placeholder; other digits before the same unit; another
letter if the question has options; a false equation; an untranslated sentence; and words that speak to the unseen
reference, in the asker's voice, or repeat the request. A number in another form, a new name or many lost words are
doubts, which the reader settles. The reader is a `judge` if there is one. Otherwise cross-encoders check that every
sentence of either text follows from the other, and rules that numbered steps and a table's cells keep their places. A
greeting is no claim. Without any reader, every doubt about a number, a name or a negation rejects the text.
docs/faithfulness.md has the error rates.

JSON, code, calls and calculations are compared by the rule for their kind instead, as in check_answer. A calculation
must also keep its reasoning steps and its unit.

Under `keeps_layout`, a list also stays numbered or not, and a closing line, which may be a signature, stays the last.
If `allow` has dropped, items, rows and code may go.

The rules read 24, twenty-four and two dozen alike; number words and phrases are English only. Names are compared whole,
so Italian is new after Italy.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Literal

from pydantic import model_validator

from refinery.checks.faithfulness import (
    CHECK_VERSION,
    KNOWN_PAIRS,
    MIN_JUDGE_RIGHT,
    Checked,
    Faithfulness,
    check_text,
    count_changed_words,
    has_judge,
    read_texts,
    score_judge,
)
from refinery.errors import RowError, UserError
from refinery.ops._auto import are_calculations, choose_result_rule
from refinery.ops._context import Context, settled
from refinery.ops._row import (
    Fallback,
    Judgements,
    RowParams,
    Threshold,
    candidates_of,
    give_up,
    sift,
    unable,
)
from refinery.params import AUTO, auto
from refinery.records import Example, Outcome

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 9 + CHECK_VERSION
NOT_CLOSEST = "not_closest"
"""The reason of a candidate that is not read, since a closer one has passed."""
EACH_CANDIDATE = True
THRESHOLDS = {"min_entailment": Threshold("$.entailment", "not_entailed")}


class Params(Faithfulness, RowParams):
    fallback: Fallback = "answer"
    worked: Literal["number", "boxed", "math"] | None = auto(None)
    """Every text is a solution, which may take other steps than its reference, even if that is a bare result. This rule
    compares the results. Entailment then reads nothing, and by default steps and layout are free. auto: the rule of the
    results if the rows are calculations, unless the step has an `instruction` or is a `translation`."""
    guided: bool = auto(False)
    """The solutions were written with the reference in view, so a right result proves nothing. A judge must find each
    step sound, and its trial is on solutions. auto: true after a `rewrite` with the preset worked, if its prompt
    shows the answer."""
    keep: Literal["all", "closest"] = "closest"
    """Which of a row's faithful candidates stay. closest: those that lose the fewest words, and then add the fewest;
    farther ones are read only if these fail. Use it before a choice by likelihood, which favours the text that has left
    out what was surprising. Solutions and texts under an `instruction` all stay by default: the closest would be the
    one that is least the writer's own."""

    @model_validator(mode="before")
    @classmethod
    def _keep_all(cls, data: Any) -> Any:
        if isinstance(data, dict) and (data.get("instruction") or data.get("worked") not in (None, AUTO)):
            return {"keep": "all", **data}
        return data

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        if self.instruction or self.translation or not are_calculations(rows):
            return {"worked": None}
        return {"worked": choose_result_rule(rows)}


def _describe_need(params: Faithfulness) -> str:
    question = "a solution written from the reference is sound" if params.guided else "the instruction was followed"
    return f"only a judge can tell whether {question}"


async def check_before(params: Params, ctx: Context) -> None:
    """Raise UserError if every text would fall back for want of a judge."""
    if not params.needs_judge or await has_judge(params, ctx):
        return
    score = await score_judge(params, ctx)
    lack = "none is named; name one" if score is None else f"{describe_score(params, score)}; name a stronger one"
    cure = f"(--judge, or `judge` in the spec), or accept unchecked texts with --set graph.{ctx.step}.unchecked=pass"
    raise UserError(f"graph.{ctx.step}: {_describe_need(params)}, and {lack} {cure}")


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """Faithful candidates stay in their order; the first becomes the response.

    scores, per candidate: `checked_by` (rules, kind, entailment or judge), `entailment` (of the sentence that failed,
    or else the least supported), `doubts` (null, or `change`, `sentence` and `detail`), `reasons`; `winner`;
    `weakest`, its least supported sentence; and `judge_trial`, the known texts that the judge got right.

    Reasons: changed_layout, changed_address,
    changed_placeholder, untranslated, speaks_to_reference, speaks_as_asker, repeats_question, moved_step, moved_cell,
    lost_option, other_option; disagrees; false_equation and the other flaws that `self_first` lists; not_entailed, or
    the doubt that entailment did not dispel: new_number, lost_number, new_name, lost_words; judged_unfaithful,
    ignores_instruction, unknown_verdict, judge_cut_off; where no model reads the text, also lost_name and
    changed_negation, then unchecked, or rules_only for a row that passes. Of a candidate alone: not_closest.
    """
    candidates = candidates_of(example)
    results: dict[int, Checked | RowError] = {}
    reasons: list[str | None] = [NOT_CLOSEST] * len(candidates)
    for group in _group_candidates(example, params):
        read = await settled(check_text(example, candidates[index], params, ctx) for index in group)
        for index, result in zip(group, read, strict=True):
            results[index] = result
            reasons[index] = result.reason if isinstance(result, RowError) else result.find_reason(params.unchecked)
        if None in reasons:
            break
    checked = [Checked("rules")] * len(candidates)
    for index, result in results.items():
        if isinstance(result, Checked):
            checked[index] = result
    scores: dict[str, Any] = {
        "checked_by": [each.by for each in checked],
        "entailment": [each.entailment for each in checked],
        "doubts": [each.doubt and asdict(each.doubt) for each in checked],
    }
    if (score := await score_judge(params, ctx)) is not None:
        scores["judge_trial"] = score
    if None in reasons:
        passed = checked[reasons.index(None)]
        if passed.weakest:
            scores["weakest"] = asdict(passed.weakest)
        reason = "rules_only" if passed.is_unchecked else "ok"
        return sift(example, reasons, scores, params.fallback, reason)
    scores |= {"reasons": reasons, "winner": None}
    if isinstance(first := results[0], RowError):
        return unable(example, params.on_error, first.reason, scores, first.detail)
    return give_up(example, params.fallback, reasons[0] or "", scores, str(first.doubt or ""))


def _group_candidates(example: Example, params: Params) -> list[list[int]]:
    """Return their indices in the order of reading. The closest text is the likeliest to pass."""
    candidates = candidates_of(example)
    if params.keep == "all" or len(candidates) == 1:
        return [list(range(len(candidates)))]
    by_distance = defaultdict(list)
    for index, text in enumerate(candidates):
        by_distance[count_changed_words(read_texts(example, text))].append(index)
    return [by_distance[distance] for distance in sorted(by_distance)]


def advice(params: Params, outcomes: Iterable[Outcome]) -> str | None:
    """Return a note after the run on the judge's trial, on rows that could not be read, and on `allow`."""
    counts, changes, score = Counter[str](), Counter[str](), None
    for outcome in outcomes:
        doubts = outcome.scores.get("doubts") or [outcome.scores.get("doubt")]
        if outcome.action in ("fell_back", "dropped") and doubts[0]:
            changes[doubts[0]["change"]] += 1
        score = outcome.scores.get("judge_trial", score)
        counts[outcome.reason] += 1
    lines = [] if score is None else [_describe_trial(params, score)]
    if unread := counts["unchecked"]:
        lines.append(f"no model could read {unread:,} rows, which fell back; name a `judge`, or set `unchecked: pass`")
    if unread := counts["rules_only"]:
        lines.append(f"{unread:,} rows were checked by rules alone; a `judge` reads such rows")
    if counts["changed_layout"] > counts.total() / 2:
        lines.append(f"{counts['changed_layout']:,} rewrites changed the layout; `keeps_layout: []` permits that")
    if cut := counts["judge_cut_off"]:
        lines.append(f"the judge used up its tokens on {cut:,} rows; raise `judge_max_tokens`, or turn thinking off")
    lines += suggest_allow(params, changes, counts.total() - counts["fell_back_earlier"])
    return "; ".join(lines) or None


def suggest_allow(params: Faithfulness, changes: Counter[str], rows: int, key: str = "allow: [{}]") -> list[str]:
    """Return a hint if most rows were rejected. `changes`: of each, how its text differs from the reference."""
    kinds = [kind for kind in ("added", "dropped") if changes[kind] and kind not in params.allow]
    if not kinds or changes.total() <= rows / 2 or params.leeway.is_excerpt:
        return []
    counts = " and ".join(f"{changes[kind]:,} {kind} a claim" for kind in kinds)
    setting = key.format(", ".join([*params.allow, *kinds]))
    return [f"{changes.total():,} of {rows:,} rewrites were rejected, of which {counts}; `{setting}` permits that"]


def describe_score(params: Faithfulness, score: int) -> str:
    known = "solutions" if params.guided else "pairs"
    result = f"as a judge, models.{params.judge} got {score} of {len(KNOWN_PAIRS)} known {known} right"
    return f"{result} ({MIN_JUDGE_RIGHT} are needed)"


def _describe_trial(params: Params, score: int) -> str:
    result = describe_score(params, score)
    if score >= MIN_JUDGE_RIGHT:
        return f"{result}, so it checked the rows (a model that judges its own texts may overlook its own mistakes)"
    checks = "rules and entailment" if params.cross_encoder else "rules"
    unread = ", and nothing checked that the instruction was followed" if params.instruction else ""
    return f"{result}, so {checks} checked the rows instead{unread}"


def requests(params: Params) -> int:
    """For each candidate, at most."""
    return int(params.judge is not None)


def judgements(params: Params) -> Judgements:
    """Return the function that `pairs` uses to read judgements from the scores."""
    by_reason = {None: 1.0, NOT_CLOSEST: None, "unchecked": None, "unknown_verdict": None, "judge_cut_off": None}
    return lambda scores: [by_reason.get(reason, 0.0) for reason in scores["reasons"]]


def checks(params: Params) -> bool:
    """Whether the step rejects wrong answers."""
    return True


def notes(params: Params) -> list[str]:
    if params.needs_judge and not params.judge:
        return [f"{_describe_need(params)}, so the run stops unless you name one or set `unchecked: pass`"]
    if params.cross_encoder or params.judge or params.worked:
        return []
    return ["rules alone see numbers, names and negation, but no other change of a fact"]
