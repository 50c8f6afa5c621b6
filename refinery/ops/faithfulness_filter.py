"""Keep a text only if it says what its reference says, and store which sentence was added, dropped or contradicted.

Rules come first: no words about the unseen reference or in the asker's voice, the same numbers however they are
written, no new name, the same letter if the question has options, numbered steps and a table's cells in their places.
Then a cross-encoder checks that every sentence of either text follows from the other; a text that lacks a third of the
words fails at once. A greeting is no claim. That suits short English answers; a `judge` reads every row in its
place. docs/faithfulness.md has the error rates.

JSON, code, calls and calculations are compared by the rule for their kind instead, as in check_answer. A calculation
must also keep its working and its unit, and no text may state a false equation.

Under `keeps_layout`, a list also stays numbered or not, and a closing line, which may be a signature, stays the last.
If `allow` has dropped, items, rows and code may go.

The rules also reject a text that repeats the request. They read 24, twenty-four and two dozen alike; number words and
phrases are English only. Names are compared whole, so Italian is new after Italy, and so is a German noun in another
case. Thanks and offers of help count as greetings. A judge is told that steps keep their order. The
rules that guess give way to it: those on names, negation and places, and on number words outside English.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Literal

from pydantic import model_validator

from refinery.checks.faithfulness import (
    CHECK_VERSION,
    CROSS_ENCODER_RIGHT,
    KNOWN_PAIRS,
    MIN_JUDGE_RIGHT,
    SURE,
    Checked,
    Faithfulness,
    check_text,
    count_changed_words,
    read_texts,
    score_judge,
)
from refinery.errors import RowError
from refinery.ops._auto import are_calculations, choose_result_rule
from refinery.ops._context import Context, settled
from refinery.ops._row import (
    NOT_CLOSEST,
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
from refinery.text.words import count

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 9 + CHECK_VERSION
LONG_WORDS = 60
"""Of a reference. Above it, entailment rejects many right texts."""
EACH_CANDIDATE = True
THRESHOLDS = {"min_entailment": Threshold("$.entailment", "not_entailed")}


class Params(Faithfulness, RowParams):
    fallback: Fallback = "answer"
    worked: Literal["number", "boxed", "math"] | None = auto(None)
    """Every text is a solution, which may take other steps than its reference, even if that is a bare result. This rule
    compares the results. Entailment then reads nothing, and by default steps and layout are free. auto: the rule of the
    results if the rows are calculations, unless the step has an `instruction` or is a `translation`."""
    keep: Literal["all", "closest"] = "closest"
    """Which of a row's faithful candidates stay. closest: those that entailment is sure of, if any, and of these the
    ones that lose the fewest words, and then add the fewest. Use it before a choice by likelihood, which favours the
    text that has left out what was surprising. Solutions and texts under an `instruction` all stay by default:
    the closest would be the one that is least the writer's own."""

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


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """Faithful candidates stay in their order; the first becomes the response.

    scores, per candidate: `checked_by` (rules, kind, entailment or judge), `entailment` (of its least supported
    sentence), `doubts` (null, or `change`, `sentence` and `detail`), `reasons`; `winner`; and `judge_trial`, the known
    pairs that the judge got right. Reasons: changed_layout, speaks_to_reference, speaks_as_asker, repeats_question,
    new_number, lost_number, new_name, moved_step, moved_cell, lost_option, other_option; disagrees; false_equation and
    the other flaws that `self_first` lists; lost_words, not_entailed; judged_unfaithful, ignores_instruction,
    unknown_verdict, judge_cut_off; where no model reads the text, lost_name and changed_negation, then unchecked, or
    rules_only for a row that passes. Of a candidate alone: not_closest.
    """
    results = await settled(check_text(example, text, params, ctx) for text in candidates_of(example))
    checked = [Checked("rules") if isinstance(each, RowError) else each for each in results]
    reasons = [each.reason if isinstance(each, RowError) else each.find_reason(params.unchecked) for each in results]
    scores: dict[str, Any] = {
        "checked_by": [each.by for each in checked],
        "entailment": [each.entailment for each in checked],
        "doubts": [each.doubt and asdict(each.doubt) for each in checked],
    }
    if (score := await score_judge(params, ctx)) is not None:
        scores["judge_trial"] = score
    if None in reasons:
        if params.keep == "closest":
            reasons = _reject_farther(example, checked, reasons)
        reason = "rules_only" if checked[reasons.index(None)].is_unchecked else "ok"
        return sift(example, reasons, scores, params.fallback, reason)
    scores |= {"reasons": reasons, "winner": None}
    if isinstance(first := results[0], RowError):
        return unable(example, params.on_error, first.reason, scores, first.detail)
    return give_up(example, params.fallback, reasons[0] or "", scores, str(first.doubt or ""))


def _reject_farther(example: Example, checked: list[Checked], reasons: list[str | None]) -> list[str | None]:
    distances = {
        index: ((each.entailment or 0) < SURE, count_changed_words(read_texts(example, text)))
        for index, (text, each) in enumerate(zip(candidates_of(example), checked, strict=True))
        if reasons[index] is None
    }
    least = min(distances.values())
    return [reason or (None if distances[index] == least else NOT_CLOSEST) for index, reason in enumerate(reasons)]


def advice(params: Params, outcomes: Iterable[Outcome]) -> str | None:
    """Return a note after the run on the judge's trial, on rows that could not be read, and on `allow`."""
    counts, changes, score = Counter[str](), Counter[str](), None
    for outcome in outcomes:
        doubts = outcome.scores.get("doubts") or [outcome.scores.get("doubt")]
        if outcome.action in ("fell_back", "dropped") and doubts[0]:
            changes[doubts[0]["change"]] += 1
        score = outcome.scores.get("judge_trial", score)
        is_long = outcome.example is not None and count(outcome.example.answer) > LONG_WORDS
        counts["long" if is_long and outcome.reason == "not_entailed" else outcome.reason] += 1
    notes = {
        "unchecked": "not in English fell back unchecked",
        "rules_only": "not in English were checked only for numbers and names",
        "long": f"of over {LONG_WORDS} words fell back, where entailment rejects many right texts",
    }
    found = [f"{counts[key]:,} {note}" for key, note in notes.items() if counts[key]]
    lines = [] if score is None else [_describe_trial(params, score)]
    lines += [f"of {counts.total():,} rows, {'; '.join(found)}; a `judge` reads such rows"] * bool(found)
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


def _describe_trial(params: Params, score: int) -> str:
    result = f"as a judge, models.{params.judge} got {score} of {len(KNOWN_PAIRS)} known pairs right"
    result += f" (the cross-encoder gets {CROSS_ENCODER_RIGHT}, and {MIN_JUDGE_RIGHT} are needed)"
    if score >= MIN_JUDGE_RIGHT:
        return f"{result}, so it checked the rows (a model that judges its own texts may overlook its own mistakes)"
    checks = "rules" if params.translation or params.cross_encoder is None else "rules and entailment"
    unread = ", and nothing checked that the instruction was followed" * bool(params.instruction)
    return f"{result}, so {checks} checked the rows instead{unread}"


def requests(params: Params) -> int:
    """For each candidate, at most."""
    return int(params.judge is not None)


def judgements(params: Params) -> Judgements:
    """Return the function that `pairs` uses to read judgements from the scores."""
    by_reason = {None: 1.0, NOT_CLOSEST: 1.0, "unchecked": None, "unknown_verdict": None, "judge_cut_off": None}
    return lambda scores: [by_reason.get(reason, 0.0) for reason in scores["reasons"]]


def checks(params: Params) -> bool:
    """Whether the step rejects wrong answers."""
    return True


def notes(params: Params) -> list[str]:
    if params.cross_encoder or params.judge or params.worked:
        return []
    return ["rules alone see numbers, names and negation, but no other change of a fact"]
