"""Old signatures for comparing the scores of checkpoints."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from evals.compare import items
from evals.compare.forgetting import compare_panels
from evals.compare.items import BASE, Arm, Panels, Run, Scores, clusters, is_movement
from evals.compare.results import Comparison
from refinery.errors import UserError
from refinery.records import Score
from refinery.store.store import Store


def load(
    store: Store, *, base: str, methods: Mapping[str, Sequence[str]], domain: Sequence[str], general: Sequence[str]
) -> Panels:
    """`base` and the lists in `methods` are checkpoint fingerprints, the lists in the same order of seeds."""
    arms = [Arm(name, [Run(store, each, seed) for seed, each in enumerate(own)]) for name, own in methods.items()]
    kinds = dict.fromkeys(domain, "domain"), dict.fromkeys(general, "general")
    first, second = (items.read([Arm(BASE, [Run(store, base)]), *arms], kind).rising() for kind in kinds)
    return Panels(first.found + second.found, first.notes + second.notes)


def compare(
    store: Store,
    *,
    base: str,
    methods: Mapping[str, Sequence[str]],
    baseline: str,
    domain: Sequence[str],
    general: Sequence[str],
    margin: float = 0.05,
    seed: int = 0,
) -> Comparison:
    """Compare methods within one store. `base` and the lists in `methods` are checkpoint fingerprints, by seed."""
    loaded = load(store, base=base, methods=methods, domain=domain, general=general)
    return compare_panels(loaded, baseline=baseline, margin=margin, seed=seed)


@dataclass(frozen=True)
class Paired:
    first: np.ndarray
    """(seeds, items)."""
    second: np.ndarray
    items: tuple[str, ...]
    like: Score
    warnings: tuple[str, ...]

    @property
    def clusters(self) -> list[str] | None:
        """Cluster labels of the items; the prompts used to measure movement come from several benchmarks."""
        in_parts = is_movement(self.like.benchmark) or bool(self.like.settings.get("parts"))
        return clusters(self.items, in_parts)


def listed(values: Sequence[object]) -> str:
    return ", ".join(map(str, values))


def pair_runs(first: Arm, second: Arm) -> tuple[list[tuple[Run, Run]], list[str]]:
    """Return the pairs of runs, and notes on how they were paired."""
    for arm in (first, second):
        if not arm.runs:
            raise UserError(f"{arm.name} has no finished checkpoint")
    seeded = [[run for run in arm.runs if run.seed is not None] for arm in (first, second)]
    if all(seeded):
        by_seed = [{run.seed: run for run in runs} for runs in seeded]
        seeds = sorted(set(by_seed[0]) & set(by_seed[1]), key=str)
        if seeds:
            alone = sorted((set(by_seed[0]) ^ set(by_seed[1])), key=str)
            which = f"seed{'s' * (len(seeds) > 1)} {listed(seeds)}"
            notes = [f"compared on what both have: {which}"] if alone else []
            return [(by_seed[0][s], by_seed[1][s]) for s in seeds], notes
        n = min(map(len, seeded))
        notes = ["no seed is common to both: runs are paired in order"]
        return list(zip(seeded[0][:n], seeded[1][:n], strict=True)), notes
    n = max(len(first.runs), len(second.runs))
    longer = [arm.runs if len(arm.runs) == n else arm.runs[-1:] * n for arm in (first, second)]
    return list(zip(*longer, strict=True)), []


def scores_of(run: Run) -> dict[str, list[Score]]:
    return dict(items.scores_of([Arm("", [run])])[run])


def side_by_side(
    name: str, first: Arm, second: Arm, shared: Sequence[tuple[Run, Run]], found: Scores, accept: Collection[str]
) -> Paired:
    """Pair the two arms' scores on the benchmark `name`. Raises UserError if they cannot be compared."""
    other = second.name if second.name != first.name else f"the second {second.name}"
    arms = [Arm(first.name, [a for a, _ in shared]), Arm(other, [b for _, b in shared])]
    panel = items._panel(name, "other", arms, found, accept)
    if panel.refused:
        raise UserError(panel.refused[other])
    assert panel.like is not None
    return Paired(panel.values[first.name], panel.values[other], panel.items, panel.like, tuple(panel.warnings))
