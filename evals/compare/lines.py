"""Measure the lines of a comparison: one for each benchmark and for each mean. `names` is (model, reference)."""

from collections.abc import Collection, Sequence
from dataclasses import replace

import numpy as np

from evals import stats
from evals.compare.changes import changed_items
from evals.compare.differences import Difference, Differences
from evals.compare.estimates import are_cosines, rows, unpaired, unsure
from evals.compare.items import Panel, align_items, apart
from evals.compare.metrics import PERPLEXITIES, find_unit
from evals.compare.results import APART, MEANS, Compared, Line
from evals.compare.task_verdict import select_task
from evals.compare.verdict import select_skills


def select_means(kind: str, panels: Sequence[Panel], names: tuple[str, str]) -> dict[str, list[Panel]]:
    """Return the panels of each mean of a kind, by its name. They are those of the verdict."""
    if kind == "domain":
        return {MEANS[kind]: select_task(panels)}
    parts = {MEANS[kind]: panels} | {APART[how]: some for how, some in apart(panels).items()}
    return {name: select_skills(some, *names) for name, some in parts.items()}


def measure_mean(name: str, panels: Sequence[Panel], names: tuple[str, str], differences: Differences) -> Line:
    runs, aligned = min(map(len, read_sides(panels[0], names))), align_items(panels, names)
    return replace(
        record_line(name, differences.measure(panels, *names), runs),
        n=sum(len(panel.items) for panel in aligned),
        n_clusters=sum(len(set(panel.clusters or panel.items)) for panel in aligned),
        unit="cosine" if are_cosines(panels) else "pp",
    )


def measure_benchmark(panels: Sequence[Panel], names: tuple[str, str], differences: Differences) -> Line:
    """`panels`: those of one benchmark, one from each store."""
    panel = panels[0]
    metric = panel.like.metric if panel.like else ""
    changes = []
    if metric not in PERPLEXITIES:  # their items are linearised; see evals/foreign/perplexities.py
        for aligned in align_items(panels, names):
            for before, after in zip(*read_sides(aligned, names), strict=False):
                changes.append(stats.Changes(*changed_items(before, after, panel.higher_is_better).counts))
    return replace(
        measure_mean(panel.benchmark, panels, names, differences),
        kind=panel.kind,
        metric=metric,
        unit=find_unit(panel.benchmark, metric),
        changes=tuple(changes),
        higher_is_better=panel.higher_is_better,
        warnings=(*panel.warnings, *(f"no interval, as {why}" for why in [unsure(panel.clusters)] if why)),
    )


def record_line(name: str, each: Difference, runs: int) -> Line:
    sample = each.n_items, each.n_items, runs
    return Line(name, "mean", "mean", each.before, each.after, each.change, *sample, stats.detectable_by(each.change))


def read_sides(panel: Panel, names: tuple[str, str]) -> list[np.ndarray]:
    """The reference's scores and the model's, (runs, items) each: paired, or all there are where no seed is shared."""
    found = [panel.values[name] for name in names] if unpaired(panel, names) else rows(panel, names)
    return found[::-1]


def adjust(family: Sequence[Compared], kinds: Collection[str] = ()) -> list[Compared]:
    """Apply Holm's correction over the benchmarks of all these comparisons; if `kinds` are given, over those alone.
    `detectable` uses the Bonferroni level, which is conservative for Holm."""
    tested = [line for each in family for line in each.lines if not kinds or line.kind in kinds]
    adjusted = {}
    for line, p in zip(tested, stats.holm([line.difference.p for line in tested]), strict=True):
        least = stats.detectable_by(line.difference, confidence=1 - 0.05 / len(tested))
        adjusted[id(line)] = replace(line, p_holm=p, detectable=least)
    return [replace(each, lines=[adjusted.get(id(line), line) for line in each.lines]) for each in family]
