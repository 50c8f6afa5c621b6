"""For a spec with `report.comparisons`: each method's difference from the baseline, and its time."""

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING

from evals.compare.items import BASE
from evals.compare.results import Compared, Estimate, Line
from refinery.graph.row_totals import fate
from refinery.spec.spec import list_needed
from reports import numbers
from reports.blocks import Block, Cells, Heading, Mono, Paragraph, Table
from reports.curves import describe_same_score
from reports.data import ReportData
from reports.sections.cost import seconds_of, time_step

if TYPE_CHECKING:  # scipy.stats is slow to import
    from evals.compare.arms import ArmDifference

REWRITING = ("rewrite", "self_first")
VERBS = {
    ("task", True): "learns more than",
    ("task", False): "learns less than",
    ("general", True): "keeps more skill than",
    ("general", False): "keeps less skill than",
}


def render(data: ReportData) -> list[Block]:
    if not (finding := describe_comparisons(data)):
        return []
    return [Heading("Methods compared"), Paragraph(finding, "lead"), _tabulate(data)]


def close_on_methods(data: ReportData) -> list[Block]:
    """For a terminal; empty unless the spec asks for comparisons."""
    if not (finding := describe_comparisons(data)):
        return []
    table, where = _tabulate(data), "The report has every benchmark, and a chart."
    where += f" Every method's weights are in {data.spec.store_path.parent / 'models'}" if data.trained else ""
    findings = [Paragraph(text, "lead") for text in (finding, describe_same_score(data)) if text]
    return [table, Paragraph(table.note, "note"), *findings, Paragraph(where)]


def describe_comparisons(data: ReportData) -> str:
    """Say which of the spec's comparisons show a difference; "" if it has none."""
    if not data.spec.report.comparisons or data.comparison is None:
        return ""
    from evals.compare.arms import compare_arms

    return describe_differences(compare_arms(data.panels, data.spec.report.comparisons))


def time_arm(data: ReportData, arm: str) -> float:
    """Return the seconds of its steps, its rewriter and a mean training run; NaN if one is unknown."""
    if arm not in data.trained:
        return math.nan
    steps, rewriters = list_needed(data.spec, arm)
    runs = [numbers.number(seconds_of(row)) for row in data.trained[arm]]
    rewriting = [numbers.number(seconds_of(data.rewriters[name][0])) for name in rewriters if name in data.rewriters]
    return sum(runs) / len(runs) + sum(rewriting) + sum(time_step(step) for step in data.steps if step.name in steps)


def _tabulate(data: ReportData) -> Table:
    assert data.comparison is not None
    baseline, methods = data.comparison.baseline, data.comparison.ordered

    def describe(title: str, effect: Line | None, *, is_base: bool = False) -> Cells:
        score = None if effect is None else effect.base if is_base else effect.score
        change = effect.vs_baseline if effect and not is_base and effect.vs_baseline.estimable else None
        return {title: _format_score(score), f"{title} − {baseline}": numbers.brief_change(change) if change else ""}

    first = methods[0]
    sides = describe("Task", first.domain_mean, is_base=True) | describe("Skill", first.general_mean, is_base=True)
    rows: list[Cells] = [{"Method": BASE, **sides, "Time": ""}]
    for each in methods:
        sides = describe("Task", each.domain_mean) | describe("Skill", each.general_mean)
        rows.append({"Method": Mono(each.name), **sides, "Time": numbers.duration(time_arm(data, each.name))})
    seeds = numbers.numbers(sorted({each.n_seeds for each in methods}))
    note = (
        f"{_describe_scores(first)} Seeds per method: {seeds}. Brackets are 95% intervals over items and seeds. "
        "Time: one training run, with the method's rewriting, rewriter and trials of the learning rate."
    )
    return Table.of(rows, note=note + _describe_rates(data) + _describe_rewriting(data), name="methods")


def _describe_scores(method: Compared) -> str:
    """The command chose the task's test from the rows, so its reader may expect another."""
    said = []
    if task := method.domain_mean:
        unit = "a cosine with the references" if task.score.is_cosine else "the share that passes"
        said.append(f"Task: {unit}, over {numbers.count(task.score.n_items)} items of {', '.join(method.domain)}.")
    if skill := method.general_mean:
        said.append(f"Skill: the mean over {numbers.count(skill.score.n_items)} general items.")
    return " ".join(said)


def _describe_rates(data: ReportData) -> str:
    """A rate is measured on the arm's own rows, so a difference between arms may be one of rates."""
    rates = {name: (runs[0]["manifest"] or {}).get("learning_rate") for name, runs in data.trained.items()}
    said = [f"{name} {rate:.1e}" for name, rate in rates.items() if isinstance(rate, float)]
    return f" Learning rates: {', '.join(said)}." if said else ""


def _describe_rewriting(data: ReportData) -> str:
    """An arm whose rewrites failed is plain SFT under another name."""
    steps, counts = {step.name: step for step in data.steps}, []
    for name, method in data.spec.train.methods.items() if data.spec.train else ():
        rewrites = any(data.spec.graph[step].op in REWRITING for step in list_needed(data.spec, name)[0])
        if rewrites and (step := steps.get(method.data)):
            rows = fate(data.store, {**step.row, "name": step.name})
            counts.append(f"{name} {numbers.count(rows.refined)} of {numbers.count(rows.of)}")
    return f" Rows rewritten: {', '.join(counts)}." if counts else ""


def _format_score(score: Estimate | None) -> str:
    if score is None:
        return numbers.ABSENT
    return numbers.fixed(score.value, 2) if score.is_cosine else numbers.percent(score.value, 0)


def describe_differences(differences: Sequence["ArmDifference"]) -> str:
    groups: dict[tuple[str, str], list[str]] = {}
    for each in (each for each in differences if each.is_shown):
        groups.setdefault((VERBS[each.side, each.change.value > 0], each.other), []).append(each.arm)
    said = [f"{'each of ' * (len(arms) > 1)}{', '.join(arms)} {verb} {other}" for (verb, other), arms in groups.items()]
    tested = f"Of {numbers.counted(len(differences), 'difference')} (Holm's correction)"
    if not said:
        return f"{tested}, none is shown to exceed chance; that does not make the methods equal."
    count = sum(map(len, groups.values()))
    rest = " The others may be chance, or too small for this test." * (count < len(differences))
    return f"{tested}, {count} {'is' if count == 1 else 'are'} shown to exceed chance: {'; '.join(said)}.{rest}"
