"""The report's first screen: the verdict (reports/verdict.py), a chart of the skills, and answers before and after."""

from collections.abc import Sequence

from evals.compare.items import BASE, Panel, align_items
from evals.compare.outcomes import TaskResult
from evals.compare.results import Comparison, Estimate
from reports import numbers, sentences
from reports.blocks import Block, Figure, Heading, Mono, Paragraph, See, Side, Span, Table, abridge, plain
from reports.charts.skills import SkillRow, skill_dots
from reports.data import ReportData
from reports.gather.items import Example
from reports.verdict import Closing, close_on_best, close_on_chosen
from reports.verdict_table import list_rows, tabulate_verdict

SHOWN = 400
"""Characters of a prompt or an answer."""


def render(data: ReportData) -> list[Block]:
    closing = close_on_chosen(data) or (None if data.spec.report.comparisons else close_on_best(data))
    if closing is None or data.comparison is None:
        return []
    caveats = sentences.describe_caveats(closing.verdict)
    return [
        Heading("Verdict"),
        Paragraph(" ".join(closing.findings), "lead"),
        *([Paragraph(" ".join(caveats), "note")] if caveats else []),
        _chart_skills(data, closing),
        *(_show_answers(example, closing.arms) for example in closing.examples),
        *(Paragraph(advice, "warning") for advice in closing.advice),
        Paragraph(_explain_picks(data, data.comparison, closing), "note"),
    ]


def _chart_skills(data: ReportData, closing: Closing) -> Figure | Table:
    """The chart has the table's accuracies, with an interval for each score."""
    from evals.compare.verdict import group_skills  # scipy.stats is slow to import

    verdict, table = closing.verdict, tabulate_verdict(closing.verdict, closing.control)
    skills, rows = group_skills([panel for panel in data.panels if panel.kind == "general"]), []
    tested = [skill.name for skill in verdict.skills if skill.outcome != "not testable"]
    skills[""] = [panel for name in tested for panel in skills[name]]
    listed = list_rows(verdict, closing.control)
    for (title, result, _), cells in zip(listed, table.rows, strict=True):
        if isinstance(result, TaskResult):
            panels = [panel for panel in data.panels if panel.benchmark in result.benchmarks]
        else:
            panels = skills.get(result.name, [])
        if panels and not panels[0].is_cosine:  # the axis is in percent
            rows.append(SkillRow(title, _estimate_scores(panels, closing.arms), plain(cells[-1])))
    if not rows:
        return table
    series = {name: data.series(name) if index else None for index, name in enumerate(closing.arms)}
    seeds = numbers.numbers(sorted({len(data.arms[name]) for name in closing.arms[1:]}))
    marks = f"Lines are 95% intervals; outcomes are those of {verdict.model}. Seeds per method: {seeds}."
    if any(row.has_other_items for row in listed):
        marks += f" {closing.arms[1]} stopped at another stage; the table has the base on its items too."
    description = "For the task and each skill, the score of the base model and of each method."
    return Figure("Before and after", description, skill_dots(rows, series), table, "", marks)


def _estimate_scores(panels: Sequence[Panel], arms: Sequence[str]) -> dict[str, Estimate]:
    from evals.compare import estimates

    scored = [arm for arm in arms if all(arm in panel.values for panel in panels)]
    return {
        arm: estimates.mean(align_items(panels, [BASE, arm, arms[-1]]), [arm], lambda scores: scores, 0)
        for arm in scored
    }


def _show_answers(example: Example, arms: Sequence[str]) -> Side:
    title, benchmark, item = example
    marks = [sentences.mark_answer(benchmark, value) for value in item.values]
    return Side(
        [
            ("Prompt", _cut(item.prompt), title[0].lower() + title[1:]),
            *zip(arms, map(_cut, item.answers), marks, strict=True),
        ]
    )


def _cut(text: str) -> str:
    return abridge(text.strip(), SHOWN) or "(nothing)"


def _explain_picks(data: ReportData, comparison: Comparison, closing: Closing) -> list[Span]:
    """Say why this method and these items are shown."""
    text: list[Span] = []
    method = closing.verdict.model
    if closing.folder:
        text += [f"The weights of {method} are in ", Mono(str(closing.folder)), ". "]
    elif len(comparison.methods) > 1:
        rule = "by its validation score or else its place in the spec, not by these items"
        text.append(f"Of {len(comparison.methods)} methods, {method} is shown: {rule}. ")
    if closing.examples:
        rule = "where the base scored lowest on the task, and where a lost skill shows"
        text.append(f"The answers are picked by rule: {rule}. ")
    if data.lab:
        text.append("These figures come from the lab, a small made-up world. ")
    if "summary" in (data.spec.report.sections or ["summary"]):
        text += ["All methods and caveats are in the ", See("Summary"), "."]
    return text
