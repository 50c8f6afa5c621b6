"""Compare two models on every benchmark that both were evaluated on, for `refinery compare`.

Differences are second minus first, as fractions. Runs are paired by seed; a run without a seed (the base, a model
evaluated elsewhere) is paired with every run of the other.
"""

import math
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace

import numpy as np

from evals import stats
from evals.compare.differences import Difference, Differences, average_differences
from evals.compare.estimates import unpaired
from evals.compare.items import BASE, NO_ITEMS, Arm, Panel, Panels, Scores, read, scores_of
from evals.compare.lines import adjust, measure_benchmark, measure_mean, read_sides, record_line, select_means
from evals.compare.metrics import choose_metrics, find_unit, list_other_metrics
from evals.compare.outcomes import ModelVerdict
from evals.compare.results import MEANS, Compared, Line
from evals.compare.unpaired import UnpairedDifference, compare_unpaired
from evals.compare.verdict import judge_model
from evals.skills import is_near_floor
from refinery.errors import UserError


def compare(
    first: Arm,
    second: Arm,
    kinds: Mapping[str, str],
    *,
    accept: Collection[str] = (),
    seed: int = 0,
    margin: float = 0.05,
) -> Compared:
    """Compare two arms. `kinds` maps benchmarks to domain or general, in table order; the arms' other benchmarks
    follow. A kind gets a mean if all its benchmarks are compared. `accept`: settings that may differ. p_holm is
    adjusted over this comparison's benchmarks; see `lines.adjust` for several comparisons."""
    for arm in (first, second):
        if not arm.runs:
            raise UserError(f"{arm.name} has no finished checkpoint")
    (first, second), notes = _on_shared_seeds(first, second)
    pair, all_scores = _Pair(first, second, accept, Differences(seed)), scores_of([first, second], all_metrics=True)
    scores = choose_metrics(scores_of([first, second]), all_scores)
    measured = pair.measure(kinds, scores, others=True)
    if any(unpaired(panel, pair.names) for panel in measured.panels.values()):
        notes.append("no seed is common to both: the difference is one of means")
    means, lines = pair.average_kinds(measured, notes), []
    for line in measured.lines.values():
        lines += [line, *pair.compare_other_metrics(line, all_scores, margin)]
    about = measured.refused, notes, measured.loaded.kinds, pair.judge(measured, margin)
    return adjust([Compared(first.name, second.name, lines, means, *about, n_seeds=len(second.runs))])[0]


@dataclass(frozen=True)
class _Measured:
    """By benchmark. One that has a line and no panel is unpaired."""

    loaded: Panels
    panels: dict[str, Panel]
    lines: dict[str, Line]
    refused: dict[str, str]


@dataclass(frozen=True)
class _Pair:
    first: Arm
    second: Arm
    accept: Collection[str]
    differences: Differences

    @property
    def names(self) -> tuple[str, str]:
        return self.second.name, self.first.name

    def measure(self, kinds: Mapping[str, str], scores: Scores, *, others: bool = False) -> _Measured:
        loaded = read([self.first, self.second], kinds, self.accept, others=others, scores=scores)
        panels = {panel.benchmark: panel for panel in loaded.found if self.second.name in panel.values}
        lines = {name: _test_benchmark(panel, self.names, self.differences) for name, panel in panels.items()}
        refused = {**loaded.refused, **{p.benchmark: p.refused[self.second.name] for p in loaded.found if p.refused}}
        for name in [name for name, why in refused.items() if why.endswith(NO_ITEMS)]:
            try:
                found = compare_unpaired(name, self.first, self.second, scores, self.accept)
            except UserError as error:
                refused[name] = str(error)
            else:
                lines[name] = _unpaired_line(name, kinds.get(name, "other"), found, len(self.second.runs))
                del refused[name]
        order = [*kinds, *sorted({*lines, *refused} - kinds.keys())]
        lines = {name: lines[name] for name in order if name in lines}
        return _Measured(loaded, panels, lines, {name: refused[name] for name in order if name in refused})

    def compare_other_metrics(self, line: Line, all_scores: Scores, margin: float) -> Iterator[Line]:
        """Yield an accuracy beside a perplexity, and the lines of lm-eval's other filters where they disagree."""
        for metric, scores in list_other_metrics(line.name, line.metric, all_scores).items():
            for other in self.measure({line.name: "other"}, scores).lines.values():
                if other.unit != line.unit or abs(other.difference.value - line.difference.value) > margin / 2:
                    yield replace(other, name=f"{line.name}/{metric.rpartition(',')[2]}", warnings=(), beside=line.name)

    def average_kinds(self, measured: _Measured, notes: list[str]) -> dict[str, Line]:
        """Adds to `notes` why a kind has no mean."""
        lines, panels, means = measured.lines, measured.panels, dict[str, Line]()
        for kind, called in MEANS.items():
            wanted = [name for name, its_kind in measured.loaded.kinds.items() if its_kind == kind]
            if not (wanted and lines):
                continue
            if falling := [name for name in wanted if name in lines and not lines[name].higher_is_better]:
                notes.append(f"no {called}: lower is better for {falling[0]}")
            elif missing := [name for name in wanted if name not in lines]:
                notes.append(f"no {called}: not compared on {', '.join(missing)}")
            elif panels.keys() >= {*wanted}:
                parts = select_means(kind, [panels[name] for name in wanted], self.names)
                means |= {name: measure_mean(name, some, self.names, self.differences) for name, some in parts.items()}
            elif scaled := [name for name in wanted if lines[name].unit != "pp"]:
                notes.append(f"no {called}: {scaled[0]} is no share")
            else:
                chances = {name: panel.chance for name, panel in panels.items()}
                testable = [name for name in wanted if not is_near_floor(lines[name].first, chances.get(name))]
                averaged = testable if testable and kind == "general" else wanted
                mean = average_differences([_read_difference(lines[name]) for name in averaged])
                means[called] = replace(record_line(called, mean, len(self.second.runs)), paired=False)
        return means

    def judge(self, measured: _Measured, margin: float) -> ModelVerdict:
        loaded, tuned = measured.loaded, self.second.repairs if self.first.name == BASE else None
        if tuned:
            domain = {name: kind for name, kind in loaded.kinds.items() if kind == "domain"}
            task = read([self.first, self.second, tuned], domain, self.accept).found
            loaded = replace(loaded, found=[*task, *(panel for panel in loaded.found if panel.kind != "domain")])
        shares = [line for line in measured.lines.values() if line.unit == "pp" and line.higher_is_better]
        return judge_model(
            loaded,
            *self.names,
            tuned=tuned.name if tuned else "",
            margin=margin,
            differences=self.differences,
            unpaired={s.name: _read_difference(s) for s in shares if s.kind == "general" and not s.paired},
        )


def _on_shared_seeds(first: Arm, second: Arm) -> tuple[tuple[Arm, Arm], list[str]]:
    """Restrict both arms to their shared seeds, with a note. They are unchanged if they share none."""
    seeds = [{run.seed for run in arm.runs} for arm in (first, second)]
    if seeds[0] == seeds[1] or not (shared := seeds[0] & seeds[1] - {None}):
        return (first, second), []
    one, other = (replace(arm, runs=[run for run in arm.runs if run.seed in shared]) for arm in (first, second))
    which = f"seed{'s' * (len(shared) > 1)} {', '.join(sorted(map(str, shared)))}"
    return (one, other), [f"compared on what both have: {which}"]


def _test_benchmark(panel: Panel, names: tuple[str, str], differences: Differences) -> Line:
    """With the further tests and effect sizes of `compare --all-tests`."""
    first, second = read_sides(panel, names)
    binary = all(np.isin(each, (0.0, 1.0)).all() for each in (first, second))
    return replace(
        measure_benchmark([panel], names, differences),
        sign_flip=stats.sign_flip(second.mean(0) - first.mean(0), panel.clusters, seed=differences.seed),
        cohens_h=stats.cohens_h(float(first.mean()), float(second.mean())) if binary else math.nan,
        cohens_d=stats.cohens_d(second.mean(0) - first.mean(0)),
    )


def _unpaired_line(name: str, kind: str, found: UnpairedDifference, runs: int) -> Line:
    line, unit = record_line(name, found.difference, runs), find_unit(name, found.like.metric)
    are_shares = 0 <= line.first <= 1 and 0 <= line.second <= 1
    return replace(
        line,
        kind=kind,
        metric=found.like.metric,
        higher_is_better=found.like.higher_is_better,
        warnings=found.warnings,
        paired=False,
        unit="" if unit == "pp" and not are_shares else unit,
    )


def _read_difference(line: Line) -> Difference:
    return Difference(line.first, line.second, line.difference, line.n)
