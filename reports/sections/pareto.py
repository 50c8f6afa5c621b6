"""Domain gain against general loss: every method in one plot, and which methods are on the Pareto front."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from evals.compare.items import BASE, align_items
from evals.compare.results import Comparison, Line
from reports import numbers
from reports.blocks import Block, Cells, Figure, Heading, Mono, Paragraph, Span, Table, listed
from reports.charts import models as plots
from reports.charts.models import span
from reports.data import ReportData


class Measured(NamedTuple):
    """A method that has both means."""

    name: str
    domain: Line
    general: Line


def render(data: ReportData) -> list[Block]:
    if data.comparison is None or len(measured := in_plane(data.comparison)) < 2:
        return []
    return [Heading("Gain against loss"), _figure(data, data.comparison.margin, measured), _front(measured)]


def in_plane(comparison: Comparison) -> list[Measured]:
    return [
        Measured(method.name, method.domain_mean, method.general_mean)
        for method in comparison.methods.values()
        if method.domain_mean and method.general_mean
    ]


def _figure(data: ReportData, margin: float, measured: Sequence[Measured]) -> Figure:
    points, better = [], dominated(measured)
    rows: list[Cells] = []
    is_cosine = measured[0].domain.score.is_cosine
    for method in measured:
        x, y = method.general.vs_base, method.domain.vs_base
        seeds = seed_changes(data, method.name)
        dots = [(100 * general, domain if is_cosine else 100 * domain) for domain, general in seeds]
        points.append(plots.Point(method.name, data.series(method.name), span(x), span(y), dots))
        by = better[method.name]
        rows.append(
            {
                "Method": Mono(method.name),
                f"Domain, {numbers.name_unit(y)}": numbers.points_interval(y),
                "General, points": numbers.points_interval(x),
                "Front": ["beaten by ", *listed(by)] if by else "on it",
                "Single seeds, domain / general": "; ".join(
                    f"{numbers.change_like(domain, y)} / {numbers.points(general)}" for domain, general in seeds
                ),
            }
        )
    title = "What was gained and what was lost"
    description = (
        "Each method by its change of the domain score (up is better) and of the general mean (right is better)."
    )
    chart = plots.tradeoff(points, 100 * margin, "similarity" if is_cosine else "accuracy, points")
    marks = (
        "Changes against the base, which is the cross. Large marks are means over seeds with 95% intervals, faint ones "
        "single seeds. Up and to the right is better; the shaded side lost more than "
        f"{numbers.margin_points(margin)} points of general skill."
    )
    note = "Front: the Pareto front. By the means alone, no other method is as good on both sides and better on one."
    return Figure(title, description, chart, Table.of(rows, note=note, name="tradeoff", words=["Front"]), marks=marks)


def dominated(measured: Sequence[Measured]) -> dict[str, list[str]]:
    """Map each method to the methods that dominate it, judged by their means."""
    return beaten({one.name: (one.domain.score.value, round(one.general.vs_base.value, 12)) for one in measured})


def beaten(levels: Mapping[Any, tuple[float, float]]) -> dict[Any, list[Any]]:
    """Map each name to those that are at least as good on both axes and better on one."""
    return {
        name: [other for other, its in levels.items() if its != own and its[0] >= own[0] and its[1] >= own[1]]
        for name, own in levels.items()
    }


def _front(measured: Sequence[Measured]) -> Paragraph:
    """Describe the Pareto front in a sentence, and which methods are clearly off it."""
    better = dominated(measured)
    on = sorted((m for m in measured if not better[m.name]), key=lambda m: -m.domain.score.value)
    names = listed([m.name for m in on])
    text: list[Span] = ["By their means alone no method is better on both sides than ", *names]
    if len(on) == len(measured) > 1:
        text = ["By their means alone none of ", *names, " beats another on both sides"]
    apart = [m.name for m in measured if any(_apart(m, other) for other in measured if other.name in better[m.name])]
    if apart:
        text += ["; both intervals of ", *listed(apart), " lie wholly below those of a method that beats it"]
    return Paragraph([*text, "."])


def _apart(lower: Measured, upper: Measured) -> bool:
    """Whether both of `lower`'s intervals lie entirely below `upper`'s."""
    return all(getattr(lower, kind).score.high < getattr(upper, kind).score.low for kind in ("domain", "general"))


def seed_changes(data: ReportData, method: str) -> list[tuple[float, float]]:
    """(domain, general) change against the base of each single seed: unweighted means over benchmarks."""
    from evals.compare.task_verdict import select_task  # scipy.stats is slow to import
    from evals.compare.verdict import select_skills

    found: list[list[float]] = []
    for kind in ("domain", "general"):
        own = [p for p in data.panels if p.kind == kind and method in p.values]
        own = align_items(select_task(own) if kind == "domain" else select_skills(own, method), [method, BASE])
        changes = [p.values[method].mean(1) - p.values[BASE].mean() for p in own]
        found.append(np.mean(changes, axis=0).tolist() if changes else [])
    return list(zip(*found, strict=False))
