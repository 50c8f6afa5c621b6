"""The table that ends a run: for the task and each skill the scores, the change with its interval, and one word."""

from typing import NamedTuple

from evals.compare.outcomes import ModelVerdict, SkillResult, TaskResult
from evals.skills import title_of
from reports import numbers
from reports.blocks import Cells, Table
from reports.sentences import format_score, title_task

Result = SkillResult | TaskResult
WORDS = {"lost": "LOST", "not testable": "untestable", "no gain shown": "undecided", "commonest": "undecided"}
"""The outcomes that are not shown under their own name."""


class VerdictRow(NamedTuple):
    title: str
    result: Result
    control: Result | None

    @property
    def has_other_items(self) -> bool:
        """Whether the control stopped at another stage."""
        return self.control is not None and self.control.n_items != self.result.n_items


def list_rows(verdict: ModelVerdict, control: ModelVerdict | None = None) -> list[VerdictRow]:
    controls = _title_results(control) if control else {}
    return [
        VerdictRow(title, result, controls[key][1] if key in controls else None)
        for key, (title, result) in _title_results(verdict).items()
    ]


def _title_results(verdict: ModelVerdict) -> dict[object, tuple[str, Result]]:
    """In every row higher is better, so a loss has none."""
    rows: dict[object, tuple[str, Result]] = {}
    if (task := verdict.task) and task.measure != "loss":
        for part in (task, *task.parts):
            rows[part.benchmarks] = title_task(part, "the task" if part.benchmarks == task.benchmarks else ""), part
    skills = [skill for skill in verdict.skills if skill.n_items]
    rows |= {skill.name: (title_of(skill.name), skill) for skill in skills}
    if verdict.general and verdict.general.n_items and len(skills) > 1:
        rows[""] = "general skill", verdict.general
    return rows


def tabulate_verdict(verdict: ModelVerdict, control: ModelVerdict | None = None) -> Table:
    rows = list_rows(verdict, control)
    cells: list[Cells] = [
        {
            "Skill": row.title,
            "n": numbers.count(row.result.n_items),
            verdict.reference: format_score(row.result, row.result.before),
            **({control.model: _format_control(row)} if control else {}),
            verdict.model: format_score(row.result, row.result.after),
            "Change": _format_change(row.result),
            "Outcome": WORDS.get(row.result.outcome, row.result.outcome),
        }
        for row in rows
    ]
    on_task = f" (on the task, minus {verdict.tuned})" if verdict.tuned and verdict.task else ""
    note = f"Change: {verdict.model} minus {verdict.reference}{on_task}, with its 95% interval."
    tested = sum(skill.n_items for skill in verdict.skills if skill.outcome != "not testable")
    if verdict.general and 0 < verdict.general.n_items < tested:
        note += " General skill is the mean without the further items of the weakest."
    if control and any(row.has_other_items for row in rows):
        items = f", {numbers.count(control.general.n_items)} for its mean" if control.general else ""
        note += f" →: {verdict.reference}, then {control.model}, on the items that {control.model} was asked{items}."
    return Table.of(cells, note=note, name="skills", words=["Outcome"])


def _format_control(row: VerdictRow) -> str:
    if row.control is None:
        return numbers.ABSENT
    before, after = (format_score(row.control, score) for score in (row.control.before, row.control.after))
    return f"{before.removesuffix('%')}→{after}" if row.has_other_items else after


def _format_change(result: Result) -> str:
    start = result.tuned if isinstance(result, TaskResult) and numbers.known(result.tuned) else result.before
    is_cosine = isinstance(result, TaskResult) and result.measure == "similarity"
    return numbers.brief_change(numbers.Range(result.after - start, result.low, result.high, is_cosine))
