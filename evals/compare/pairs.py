"""Compare two models on every benchmark that both were evaluated on, for `refinery compare`.

Differences are second minus first, as fractions. Runs are paired by seed; a run without a seed (the base, a model
evaluated elsewhere) is paired with every run of the other.
"""

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from evals import stats
from evals.compare.changes import changed_items
from evals.compare.comparable import grouped
from evals.compare.estimates import blocks, difference, rows, unpaired, unsure
from evals.compare.items import BASE, Arm, Panel, apart, read
from evals.compare.outcomes import ModelVerdict
from evals.compare.verdict import judge_model
from evals.stats import Changes, Mean
from refinery.errors import UserError
from refinery.records import Score

MEANS = {"domain": "domain_mean", "general": "general_mean"}
"""Name of the mean for each kind of benchmark; benchmarks are weighted equally."""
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
    loaded = read([first, second], kinds, accept, others=True)
    kinds, tuned = loaded.kinds, second.repairs if first.name == BASE else None
    judged = read([first, second, tuned], kinds, accept) if tuned else loaded
    judged = replace(judged, untestable=loaded.untestable)
    outcomes = judge_model(judged, second.name, first.name, tuned=tuned.name if tuned else "", margin=margin)
    refused = {**loaded.refused, **{p.benchmark: p.refused[second.name] for p in loaded.found if p.refused}}
    refused = {name: refused[name] for name in [*kinds, *sorted(refused.keys() - kinds.keys())] if name in refused}
    panels = {panel.benchmark: panel for panel in loaded.found if second.name in panel.values}
    names = second.name, first.name
    if any(unpaired(panel, names) for panel in panels.values()):
        notes.append("no seed is common to both: the difference is one of means")
    means = {}
    for kind, called in MEANS.items():
        wanted = [name for name in kinds if kinds[name] == kind]
        falling = [name for name in wanted if name in panels and not _of(panels[name]).higher_is_better]
        if falling:
            notes.append(f"no {called}: lower is better for {falling[0]}")
        elif wanted and all(name in panels for name in wanted):
            means[called] = _mean(called, [panels[name] for name in wanted], names, seed)
        elif panels and (missing := [name for name in wanted if name not in panels]):
            notes.append(f"no {called}: not compared on {', '.join(missing)}")
    general = [panel for panel in panels.values() if panel.kind == "general"] if MEANS["general"] in means else []
    means |= {APART[how]: _mean(APART[how], some, names, seed) for how, some in apart(general).items()}
    lines = [_line(panel, names, seed) for panel in panels.values()]
    (adjusted,) = adjust([Compared(first.name, second.name, lines, means, refused, notes, kinds, outcomes)])
    return adjusted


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


def _line(panel: Panel, names: tuple[str, str], seed: int) -> Line:
    (first, second), labels, like = _sides(panel, names), panel.clusters, _of(panel)
    changed = [changed_items(a, b, like.higher_is_better) for a, b in zip(first, second, strict=False)]
    binary = all(np.isin(each, (0.0, 1.0)).all() for each in (first, second))
    return replace(
        _mean(panel.benchmark, [panel], names, seed),
        kind=panel.kind,
        metric=like.metric,
        changes=tuple(Changes(*each.counts) for each in changed),
        sign_flip=stats.sign_flip(second.mean(0) - first.mean(0), labels, seed=seed),
        cohens_h=stats.cohens_h(float(first.mean()), float(second.mean())) if binary else math.nan,
        cohens_d=stats.cohens_d(second.mean(0) - first.mean(0)),
        higher_is_better=like.higher_is_better,
        warnings=(*panel.warnings, *(f"no interval, as {why}" for why in [unsure(labels)] if why)),
    )


def _mean(name: str, panels: Sequence[Panel], names: tuple[str, str], seed: int) -> Line:
    found = stats.crossed(blocks(panels, names, difference), seed=seed)
    sides = [_sides(panel, names) for panel in panels]
    return Line(
        name=name,
        kind="mean",
        metric="mean",
        first=float(np.mean([first.mean() for first, _ in sides])),
        second=float(np.mean([second.mean() for _, second in sides])),
        difference=found,
        n=sum(len(panel.items) for panel in panels),
        n_clusters=sum(len(set(panel.clusters or panel.items)) for panel in panels),
        runs=min(map(len, sides[0])),
        detectable=stats.detectable_by(found),
    )
