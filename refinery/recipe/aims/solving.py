"""What `refine` and `run ROWS` tell about calculations, and the step that strips their calculator notes."""

import re
from collections.abc import Iterator

from refinery.checks.worked.closing import FORMS, find_common_form
from refinery.checks.worked.equations import CALCULATOR_NOTE
from refinery.recipe.cleaning import CURES, write_stripping
from refinery.recipe.model_options import ModelOptions
from refinery.recipe.outline import Entry
from refinery.recipe.refine.graph import FIRST_STEP
from refinery.recipe.rows import Rows
from refinery.recipe.sections import JudgeOptions

FORM_SAMPLE = 200
"""Answers that tell a file's form."""


def describe_solving(rows: Rows, *, has_writer: bool = False, has_judge: bool = False) -> str:
    order = f"The {'writer' if has_writer else 'model'} solves each problem by itself"
    if has_writer and has_judge:
        order = "The writer solves each problem with the reference in view, and the judge reads it"
    form = find_common_form([row.answer for row in rows.sample[:: len(rows.sample) // FORM_SAMPLE + 1]])
    restored = f", and gets the file's form ({FORMS[form]})" if form else ""
    needs = f"A solution needs the right result, its reasoning steps, true equations and its unit{restored}"
    return f"{order}. {needs}; else the row keeps its answer"


def describe_guiding(judge: JudgeOptions, writer: ModelOptions) -> str:
    """`writer`: the model that solves the problems."""
    again = "Where it fails, it tries again with the reference in view"
    accept = f"--set graph.{FIRST_STEP}.unchecked=pass"
    if judge.model or writer.url:
        who = "the judge" if judge.model else "it"
        return f"{again}, provided that {who} passes a trial as the judge of such solutions ({accept} needs none)."
    return f"It is not shown the reference, since only a --judge can check such a solution ({accept} needs none)."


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
