"""Compare two models on every benchmark that both were evaluated on, for `refinery compare`.

Differences are second minus first, as fractions. Runs are paired by seed; a run without a seed (the base, a model
evaluated elsewhere) is paired with every run of the other.
"""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from evals import stats
from evals.compare.changes import changed_items
from evals.compare.comparable import grouped
from evals.compare.differences import Difference, Differences, average_differences
from evals.compare.estimates import are_cosines, rows, unpaired, unsure
from evals.compare.items import BASE, NO_ITEMS, Arm, Panel, Panels, Scores, align_items, apart, read, scores_of
from evals.compare.metrics import PERPLEXITIES, choose_metrics, find_unit, list_other_metrics
from evals.compare.outcomes import ModelVerdict
from evals.compare.task_verdict import select_task
from evals.compare.unpaired import UnpairedDifference, compare_unpaired
from evals.compare.verdict import judge_model, select_skills
from evals.skills import is_near_floor
from evals.stats import Changes, Mean
from refinery.errors import UserError
from refinery.records import Score

MEANS = {"domain": "domain_mean", "general": "general_mean"}
"""Name of the mean for each kind of benchmark; benchmarks are weighted equally. They are the verdict's means."""
APART = {"ranked": "general_ranked", "written": "general_written"}
"""Names of the general means over ranked (multiple-choice) and over generated benchmarks."""


@dataclass(frozen=True)
class Line:
    """One benchmark, or the mean of several."""

    name: str
    kind: str
    """domain, general, movement or other; mean for a mean."""
    metric: str
    first: float
    second: float
    difference: Mean
    n: int
    """Items."""
    n_clusters: int
    runs: int
    """Pairs of runs."""
    detectable: float
    """The smallest true difference detectable with 80% power: at the family-adjusted level for a benchmark, at 5% for a
    mean."""
    p_holm: float = math.nan
    """Adjusted over the family; NaN for means, which are no part of it."""
    changes: tuple[Changes, ...] = ()
    """Items lost and gained, per pair of runs; empty for means."""
    sign_flip: float = math.nan
    cohens_h: float = math.nan
    """NaN for graded scores."""
    cohens_d: float = math.nan
    higher_is_better: bool = True
    warnings: tuple[str, ...] = ()
    paired: bool = True
    """False if a side has only its mean."""
    unit: str = "pp"
    """pp for shares; else nats, bits, cosine, perplexity, or "" for a scale of the metric's own."""
    beside: str = ""
    """The benchmark of which this is a further metric."""

    @property
    def is_cosine(self) -> bool:
        return self.unit == "cosine"

    @property
    def null(self) -> bool:
        """No difference was found: p, adjusted where it is part of a family, is above 0.05."""
        p = self.difference.p if math.isnan(self.p_holm) else self.p_holm
        return not p <= 0.05


@dataclass(frozen=True)
class Compared:
    first: str
    second: str
    lines: list[Line]
    means: dict[str, Line]
    """domain_mean and general_mean, where there are such benchmarks and all of them could be compared; general_ranked
    and general_written, where there are general ones of both kinds."""
    refused: dict[str, str] = field(default_factory=dict)
    """Benchmark to why it is not compared."""
    notes: list[str] = field(default_factory=list)
    kinds: Mapping[str, str] = field(default_factory=dict)
    outcomes: ModelVerdict | None = None
    """The verdict on the second model against the first."""

    def find(self, what: str) -> Line:
        """Return a line by name. Raises UserError if it was refused or does not exist."""
        for line in [*self.lines, *self.means.values()]:
            if line.name == what:
                return line
        kind = "general" if what in APART.values() else next((k for k, name in MEANS.items() if name == what), None)
        reasons = {n: why for n, why in self.refused.items() if n == what or (kind and self.kinds.get(n) == kind)}
        if reasons:
            raise UserError(f"{what} of {self.first} and {self.second}: " + "; ".join(grouped(reasons.items())))
        known = ", ".join([line.name for line in self.lines] + list(self.means))
        raise UserError(f"{what}: nothing of that name is compared; there are: {known or 'none'}")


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
    adjusted over this comparison's benchmarks; see `adjust` for several comparisons."""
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
    return adjust([Compared(first.name, second.name, lines, means, *about)])[0]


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
        lines = {name: _line(panel, self.names, self.differences) for name, panel in panels.items()}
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
                own = [panels[name] for name in wanted]
                if kind == "domain":
                    parts = {called: select_task(own)}
                else:
                    parts = {called: own} | {APART[how]: some for how, some in apart(own).items()}
                    parts = {name: select_skills(some, *self.names) for name, some in parts.items()}
                means |= {name: _mean(name, some, self.names, self.differences) for name, some in parts.items()}
            elif scaled := [name for name in wanted if lines[name].unit != "pp"]:
                notes.append(f"no {called}: {scaled[0]} is no share")
            else:
                chances = {name: panel.chance for name, panel in panels.items()}
                testable = [name for name in wanted if not is_near_floor(lines[name].first, chances.get(name))]
                averaged = testable if testable and kind == "general" else wanted
                mean = average_differences([_read_difference(lines[name]) for name in averaged])
                means[called] = replace(_record_line(called, mean, len(self.second.runs)), paired=False)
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


def adjust(family: Sequence[Compared]) -> list[Compared]:
    """Apply Holm's correction over all benchmarks of all comparisons in the family. `detectable` uses the Bonferroni
    level, which is conservative for Holm."""
    p_values = stats.holm([line.difference.p for each in family for line in each.lines])
    at = iter(p_values)

    def adjusted(line: Line) -> Line:
        least = stats.detectable_by(line.difference, confidence=1 - 0.05 / len(p_values))
        return replace(line, p_holm=next(at), detectable=least)

    return [replace(each, lines=list(map(adjusted, each.lines))) for each in family]


def _of(panel: Panel) -> Score:
    assert panel.like is not None  # panels of a store have it
    return panel.like


def _sides(panel: Panel, names: tuple[str, str]) -> list[np.ndarray]:
    """Both arms' scores, first arm first, (runs, items) each: paired, or all there are where no seed is shared."""
    found = [panel.values[name] for name in names] if unpaired(panel, names) else rows(panel, names)
    return found[::-1]


def _line(panel: Panel, names: tuple[str, str], differences: Differences) -> Line:
    (first, second), labels, like = _sides(panel, names), panel.clusters, _of(panel)
    changed = [changed_items(a, b, like.higher_is_better) for a, b in zip(first, second, strict=False)]
    is_linearised = like.metric in PERPLEXITIES  # see evals/foreign/perplexities.py
    binary = all(np.isin(each, (0.0, 1.0)).all() for each in (first, second))
    return replace(
        _mean(panel.benchmark, [panel], names, differences),
        kind=panel.kind,
        metric=like.metric,
        unit=find_unit(panel.benchmark, like.metric),
        changes=tuple(Changes(*each.counts) for each in changed if not is_linearised),
        sign_flip=stats.sign_flip(second.mean(0) - first.mean(0), labels, seed=differences.seed),
        cohens_h=stats.cohens_h(float(first.mean()), float(second.mean())) if binary else math.nan,
        cohens_d=stats.cohens_d(second.mean(0) - first.mean(0)),
        higher_is_better=like.higher_is_better,
        warnings=(*panel.warnings, *(f"no interval, as {why}" for why in [unsure(labels)] if why)),
    )


def _unpaired_line(name: str, kind: str, found: UnpairedDifference, runs: int) -> Line:
    line, unit = _record_line(name, found.difference, runs), find_unit(name, found.like.metric)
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


def _mean(name: str, panels: Sequence[Panel], names: tuple[str, str], differences: Differences) -> Line:
    runs, aligned = min(map(len, _sides(panels[0], names))), align_items(panels, names)
    return replace(
        _record_line(name, differences.measure(panels, *names), runs),
        n=sum(len(panel.items) for panel in aligned),
        n_clusters=sum(len(set(panel.clusters or panel.items)) for panel in aligned),
        unit="cosine" if are_cosines(panels) else "pp",
    )


def _record_line(name: str, each: Difference, runs: int) -> Line:
    sample = each.n_items, each.n_items, runs
    return Line(name, "mean", "mean", each.before, each.after, each.change, *sample, stats.detectable_by(each.change))


def _read_difference(line: Line) -> Difference:
    return Difference(line.first, line.second, line.difference, line.n)
