"""What a method gained, lost and recovered, against the base model and against a baseline method.

Every figure is paired by item and seed, with an interval over both (evals/stats). Four figures compete for the name
"improvement", and papers mix them up, so each has its own name here. With base B, baseline S (plain fine-tuning, say)
and method M:

    vs_baseline         M - S, in points
    damage_recovered    (M - S) / (B - S), the share of what the baseline lost that the method did not lose
    relative_gain       (M - S) / S, over several benchmarks the mean of their ratios
    pooled_gain         the same as a ratio of sums
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from evals import stats
from evals.compare import estimates as paired
from evals.compare.comparable import judge
from evals.compare.differences import Differences
from evals.compare.items import BASE, Panel, Panels, align_items, group_by_benchmark
from evals.compare.lines import adjust, measure_benchmark, measure_mean, select_means
from evals.compare.results import CENTRED, MEANS, Compared, Comparison, Line
from evals.compare.task_verdict import select_task
from evals.compare.verdict import judge_model
from refinery.records import Score


def pool(loaded: Mapping[str, Panels], *, baseline: str, margin: float = 0.05, seed: int = 0) -> Comparison:
    """Compare methods across several stores, e.g. one per domain. `loaded` maps store names to results of `items.read`.

    A benchmark shared by several stores is averaged over them: its items are one sample and are resampled together,
    while each store's seeds are independent training runs. If a store measured a benchmark with other settings than the
    first store, it is left out with a note.
    """
    panels: list[Panel] = []
    notes = [f"{name}: {note}" for name, each in loaded.items() for note in each.notes]
    first: dict[str, tuple[str, Score]] = {}
    for name, panel in ((name, panel) for name, each in loaded.items() for panel in each.found):
        if panel.like is not None:
            other, like = first.setdefault(panel.benchmark, (name, panel.like))
            if refused := judge(panel.like, like).words:
                notes.append(f"{panel.benchmark} of {name} is not pooled with that of {other}: {refused}")
                continue
        panels.append(replace(panel, runs=name))
    return compare_panels(Panels(panels, notes), baseline=baseline, margin=margin, seed=seed)


def compare_panels(
    loaded: Panels, *, baseline: str, margin: float = 0.05, seed: int = 0, repairs: Mapping[str, str] | None = None
) -> Comparison:
    """Compare every method with the base and the `baseline`. Means weight benchmarks equally, and likewise the panels
    of one benchmark. `repairs` maps a method to the tuned model that it repairs."""
    every = [*loaded.found, *loaded.beside]
    names = list(dict.fromkeys(name for panel in every for name in panel.values if name != BASE))
    kinds = {kind: [panel for panel in loaded.found if panel.kind == kind] for kind in MEANS}
    kinds["domain"], differences = select_task(kinds["domain"]), Differences(seed)
    whole = {kind: [n for n in names if all(n in p.values for p in found)] for kind, found in kinds.items() if found}
    results = []
    for name in names:
        method = _Method(name, baseline, margin, differences)
        benchmarks = group_by_benchmark([panel for panel in loaded.found if name in panel.values])
        lines = [method.measure_benchmark(panels) for panels in benchmarks.values()]
        means = method.measure_means({kind: kinds[kind] for kind in whole if name in whole[kind]})
        tuned = (repairs or {}).get(name, "")
        outcomes = judge_model(loaded, name, tuned=tuned, margin=margin, differences=differences)
        n_seeds = paired.runs([panel for panel in every if name in panel.values], [name])
        results.append(Compared(BASE, name, lines, means, outcomes=outcomes, n_seeds=n_seeds))
    notes = [f"{n}: no {kind} mean, as it lacks a benchmark" for kind in whole for n in names if n not in whole[kind]]
    unsure = {panel.benchmark: paired.unsure(panel.clusters) for panel in loaded.found}
    notes += [f"{of}: neither it nor a mean with it has an interval, as {why}" for of, why in unsure.items() if why]
    notes += filter(None, (paired.pairing(loaded.found, name, baseline) for name in names if name != baseline))
    methods = {each.name: each for each in adjust(results, kinds=["general"])}
    return Comparison(baseline, margin, methods, [*loaded.notes, *notes])


@dataclass(frozen=True)
class _Method:
    name: str
    baseline: str
    margin: float
    differences: Differences

    def measure_benchmark(self, panels: Sequence[Panel]) -> Line:
        return self._add_estimates(measure_benchmark(panels, (self.name, BASE), self.differences), panels)

    def measure_means(self, kinds: Mapping[str, Sequence[Panel]]) -> dict[str, Line]:
        parts: dict[str, list[Panel]] = {}
        for kind, panels in kinds.items():
            parts |= select_means(kind, panels, (self.name, BASE))
        chances = [panel.chance for panel in parts.get(MEANS["general"], ())]
        if any(chances) and None not in chances:
            parts[CENTRED] = [_centre(panel) for panel in parts[MEANS["general"]]]
        return {
            called: self._add_estimates(measure_mean(called, panels, (self.name, BASE), self.differences), panels)
            for called, panels in parts.items()
        }

    def _add_estimates(self, line: Line, panels: Sequence[Panel]) -> Line:
        name, baseline, seed = self.name, self.baseline, self.differences.seed
        missing = "" if all(baseline in panel.values for panel in panels) else "the baseline has no score"
        missing = "this is the baseline" if name == baseline else missing
        panels, with_baseline = align_items(panels, [name, BASE]), align_items(panels, [name, BASE, baseline])
        pooled = paired.ratio(with_baseline, [name, baseline], paired.as_they_are, "the baseline's score", missing)
        return replace(
            line,
            score=paired.mean(panels, [name], lambda m: m, seed),
            base=paired.mean(panels, [BASE], lambda b: b, seed),
            vs_base=paired.describe_mean(line.difference, panels, [name, BASE], self.margin),
            vs_baseline=paired.mean(with_baseline, [name, baseline], paired.difference, seed, missing),
            retention=paired.ratio(panels, [name, BASE], paired.as_they_are, "the base's score"),
            damage_recovered=paired.ratio(
                with_baseline, [name, BASE, baseline], paired.over_baseline, "the baseline's loss", missing
            ),
            relative_gain=paired.mean_of_ratios(with_baseline, name, baseline, seed, missing),
            pooled_gain=replace(pooled, value=pooled.value - 1, low=pooled.low - 1, high=pooled.high - 1),
        )


def _centre(panel: Panel) -> Panel:
    return replace(panel, values={arm: stats.centred(x, panel.chance or 0.0) for arm, x in panel.values.items()})
