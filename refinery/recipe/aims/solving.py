"""The steps for calculations, in `refine` and `run ROWS` alike: the model's own right solution, else one that it wrote
with the reference in view, else the reference."""

import re
from collections.abc import Iterator
from typing import Any

from refinery.checks.answer_kinds import FEW
from refinery.checks.worked.closing import FORMS, find_common_form
from refinery.checks.worked.equations import CALCULATOR_NOTE
from refinery.lab import PROMPTS
from refinery.ops.self_first import GUIDED_WORKING, WORKING_BANNED
from refinery.recipe.cleaning import CURES, write_stripping
from refinery.recipe.outline import Block, Entry, Lines
from refinery.recipe.rows import Rows
from refinery.recipe.sections import JudgeOptions

FIRST_STEP = "rewritten"
SAMPLES = {"gpu": 4, "server": 2}
"""In each stage. A CPU writes one."""
FORM_SAMPLE = 200
"""Answers that tell a file's form."""
SOLVED_BUDGET = {"rewritten_epochs": 2}
"""For a method that learns the solutions. No validation row has one, and the training rows seldom end it early."""


def can_solve(rows: Rows) -> bool:
    return rows.kind == "numbers"


def choose_result_rule(rows: Rows) -> str:
    """A solution that lacks the box is right all the same, and gets one."""
    is_numeric = rows.answers.rule == "boxed" and rows.evidence.formulas < FEW
    return "number" if is_numeric or rows.answers.rule is None else rows.answers.rule


def describe_solving(rows: Rows, *, has_writer: bool = False) -> str:
    order = "The model solves each problem by itself, and if that fails with the reference in view"
    order = "The writer solves each problem with the reference in view" if has_writer else order
    form = find_common_form([row.answer for row in rows.sample[:: len(rows.sample) // FORM_SAMPLE + 1]])
    restored = f", and gets the file's form ({FORMS[form]})" if form else ""
    needs = f"A solution needs the right result, its working, true equations and its unit{restored}"
    return f"{order}. {needs}; else the row keeps its answer"


def outline_solving(
    rows: Rows, judge: JudgeOptions, data: str, last: str, *, tier: str, max_tokens: int, has_writer: bool = False
) -> dict[str, Entry]:
    """`data`: the step whose rows are solved. `last`: the name of the last step. Another model has no answers that are
    the learner's own, so a writer only rewrites."""
    rule = choose_result_rule(rows)
    check: dict[str, Any] = {"worked": rule, "cross_encoder": None}
    check |= {"judge": "judge", "judge_reads": "all", "allow": ["added", "dropped"]} if judge.model else {}
    if has_writer:
        first = Block({"op": "rewrite", "from": data, "model": "writer", "prompt": Lines(GUIDED_WORKING)})
        first |= {"banned": WORKING_BANNED, "only_prose": True, "keep_form": True}
        trial = Entry({"faithfulness_filter": check}, "If hardly any of 16 passes, the other rows keep their answers.")
    else:
        first = Block({"op": "self_first", "from": data, "preset": "worked", "check": rule})
        first |= {"guided_prompt": PROMPTS["rewrite"]} if tier == "lab" else {}
        trial = Entry({"rows": 32}, "If it solves hardly any of these, all rows keep their answers.")
    first["samples"] = Entry(SAMPLES.get(tier, 1), "more give a row more chances")
    first |= {"max_tokens": max_tokens, "trial": trial}
    reading = "Rules cannot see a step that is wrongly reasoned; a `judge` here reads for that."
    return {FIRST_STEP: Entry(first), last: Entry({"op": "faithfulness_filter", "from": FIRST_STEP, **check}, reading)}


def _find_notes(rows: Rows) -> list[str]:
    return [note[0] for text in rows.evidence.texts if (note := re.search(CALCULATOR_NOTE, text))]


def describe_notes(rows: Rows, spec: str) -> Iterator[str]:
    if notes := _find_notes(rows):
        finding = (
            f"{len(notes) / rows.evidence.total:.0%} of the answers have calculator notes, such as {notes[0][:40]}"
        )
        yield f"{finding}; to strip them, uncomment the step `{CURES['calculator_notes'].step}` in {spec}."


def outline_stripping(rows: Rows, table: str) -> dict[str, Entry]:
    """For `refine`, which cures no other fault: a last step, as a comment."""
    step = {"op": "sql", "from": table, **write_stripping(table, "response")}
    comment = "This strips the calculator notes, also from the rows that keep their answers."
    return {CURES["calculator_notes"].step: Entry(step, comment, enabled=False)} if _find_notes(rows) else {}
