"""Several specs in one report: all methods side by side, means over comparable results, then each spec's sections."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace

from evals.compare.items import BASE, Panel, Panels
from reports import numbers
from reports.blocks import Block, Cells, Heading, Mono, Paragraph, Table, lowered
from reports.data import ReportData, called
from reports.sections.factorial import factorial
from reports.sections.sensitivity import sensitivity
from reports.sections.summary import LAB, tabulate_means

FEW = 3
"""With up to this many specs, each is shown with all its sections."""
SHORT = ("verdict", "summary", "pareto", "forgetting", "stages", "funnel", "cost", "provenance")
"""The sections shown per spec if there are more than FEW; each spec's own report has the rest."""
ONCE = ("sensitivity", "factorial")
"""Sections that are rendered once, over all specs."""


def render_shared(reports: Sequence[ReportData]) -> list[Block]:
    notes = [Paragraph(LAB, "warning")] if any(data.lab for data in reports) else []
    return [
        Heading("All specs"),
        *_table(reports),
        *notes,
        *_pooled(reports),
        *sensitivity(reports),
        *factorial(reports),
    ]


def render_each(
    reports: Sequence[ReportData], sections: Callable[[ReportData, Sequence[str]], list[Block]], names: Sequence[str]
) -> list[Block]:
    """`sections(data, names)` renders one spec; `names` lists the sections to show."""
    wanted = [name for name in names if name not in ONCE and (len(reports) <= FEW or name in SHORT)]
    blocks: list[Block] = []
    for data in reports:
        blocks += [Heading(called(data, reports)), *map(lowered, sections(data, wanted))]
    return blocks


def _table(reports: Sequence[ReportData]) -> list[Block]:
    """Every method of every spec, each against its own base and baseline."""
    rows: list[Cells] = []
    for data, comparison in [(data, data.comparison) for data in reports if data.comparison]:
        for name, method in comparison.methods.items():
            domain, general = method.domain_mean, method.general_mean
            recovered = numbers.ratio_interval(general.damage_recovered if general else None)
            rows.append(
                {
                    "Spec and method": [f"{called(data, reports)} ", Mono(name)],
                    "Domain": numbers.score_interval(domain.score if domain else None),
                    "General": numbers.score_interval(general.score if general else None),
                    "General change": numbers.points_interval(general.vs_base if general else None),
                    "Damage recovered": "the baseline" if name == comparison.baseline else recovered,
                    "Seeds": numbers.count(method.n_seeds),
                    "General skill": method.outcomes.general.outcome
                    if method.outcomes and method.outcomes.general
                    else "",
                }
            )
    if not rows:
        return [Paragraph("No spec has a comparison of models yet.")]
    return [
        Table.of(
            rows, note="Each against its own base; the change in points.", name="all-specs", words=["General skill"]
        )
    ]


def _pooled(reports: Sequence[ReportData]) -> list[Block]:
    """Average the shared methods over the specs; benchmarks are pooled if they were measured alike."""
    measured = [(data, data.comparison) for data in reports if data.comparison]
    if len(measured) < 2:
        return []
    shared = set.intersection(*(set(comparison.methods) for _, comparison in measured))
    baseline, *others = {comparison.baseline for _, comparison in measured}
    if others or baseline not in shared:
        return [Paragraph("The specs share no baseline, or no method, so there is no mean over them.", "note")]
    from evals.compare.forgetting import pool

    panels = {data.label: Panels([_of(panel, {*shared, BASE}) for panel in data.panels], []) for data, _ in measured}
    comparison = pool(panels, baseline=baseline, margin=measured[0][0].spec.report.margin)
    made = tabulate_means(comparison)
    words = f"{made.note} Means over {len(measured)} specs, each with its own training runs."
    blocks: list[Block] = [Heading("Means over the specs", 3), replace(made, note=words, name="pooled")]
    return [*blocks, *(Paragraph(f"{note}.", "warning") for note in dict.fromkeys(comparison.notes))]


def _of(panel: Panel, arms: Collection[str]) -> Panel:
    return replace(panel, values={arm: scores for arm, scores in panel.values.items() if arm in arms})
