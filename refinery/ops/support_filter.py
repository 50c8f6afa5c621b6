"""Keep a question and its answer only if the question stands alone, and the answer follows from their passage.

It is the check of `faithfulness_filter` in one direction, with the passage as the reference. A question does not stand
alone if it points at a text that its reader lacks ("in this section"), or has little but a pronoun; those rules read
English. Only a judge also sees whether a true answer answers its question.

A pair must be in its passage's language, unless `translation` is set.
Without a judge, an answer may take no number or name from its question.
"""

from collections.abc import Iterable
from dataclasses import asdict, replace
from typing import Any

from refinery.checks.faithfulness import (
    CHECK_VERSION,
    Checked,
    Doubt,
    Support,
    check_support,
    find_support,
    score_judge,
    split_statements,
)
from refinery.ops import faithfulness_filter
from refinery.ops._context import Context
from refinery.ops._row import Fallback, RowParams
from refinery.ops.language_filter import changes_language
from refinery.params import Template
from refinery.records import Example, Outcome
from refinery.templates import render

VERSION = 1 + CHECK_VERSION
KEEPS_TEXT = True


class Params(Support, RowParams):
    passage: Template = "{{ passage }}"
    """The text that the pair was written from."""
    heading: Template = "{{ heading if heading is defined else '' }}"
    """What the passage is about, which its sentences may take for granted."""
    on_error: Fallback = "drop"
    """For rows that could not be checked; answer keeps them."""


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """A row that passes gets the column `support`: the passage's sentences that share most with its answer, one a line.

    scores: `support`, `checked_by`, `entailment`, `doubt`, `weakest`, `judge_trial`.

    Reasons: not_standalone, bare_answer (yes or
    no alone), repeats_question, wrong_language, and those of `faithfulness_filter`.
    """
    heading, passage = (render(template, example.fields()) for template in (params.heading, params.passage))
    statements = split_statements(passage)
    pair = example.question, example.response
    if not params.translation and any(changes_language(text, passage) for text in pair):
        checked = Checked("rules", Doubt("wrong_language", "changed", ""))
    else:
        checked = await check_support(*pair, heading, statements, params, ctx)
    support = "\n".join(find_support(example.question, example.response, statements))
    scores: dict[str, Any] = {"support": support, "checked_by": checked.by, "entailment": checked.entailment}
    scores["doubt"] = checked.doubt and asdict(checked.doubt)
    if checked.weakest:
        scores["weakest"] = asdict(checked.weakest)
    if (score := await score_judge(params, ctx)) is not None:
        scores["judge_trial"] = score
    if reason := checked.find_reason(params.unchecked):
        return Outcome(example.id, "dropped", reason, None, scores, str(checked.doubt or ""))
    supported = replace(example, meta={**example.meta, "support": support})
    return Outcome(example.id, "kept", "rules_only" if checked.is_unchecked else "ok", supported, scores)


def columns(params: Params) -> list[str]:
    """Return the columns that the step adds."""
    return ["support"]


def advice(params: Any, outcomes: Iterable[Outcome]) -> str | None:
    """Return a note after the run on the judge's trial, and on rows that could not be read."""
    return faithfulness_filter.advice(params, outcomes)


def requests(params: Params) -> int:
    """For each row, at most."""
    return int(params.judge is not None)


def checks(params: Params) -> bool:
    """Whether the step rejects wrong answers."""
    return True


def notes(params: Any) -> list[str]:
    return faithfulness_filter.notes(params)
