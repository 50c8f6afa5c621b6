"""Estimates from panels, paired by item and seed, with intervals over both (evals/stats)."""

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

import numpy as np

from evals import stats
from evals.compare.items import Panel
from evals.compare.results import Estimate
from evals.stats import Block


def difference(a: np.ndarray, b: np.ndarray) -> np.ndarray:
    return a - b


def as_they_are(a: np.ndarray, b: np.ndarray) -> np.ndarray:
    """(…, 2): the values whose means are a ratio's numerator and denominator."""
    return np.stack([a, b], axis=-1)


def over_baseline(method: np.ndarray, base: np.ndarray, baseline: np.ndarray) -> np.ndarray:
    """(…, 2): what the method kept, and what the baseline lost."""
    return np.stack([method - baseline, base - baseline], axis=-1)


def rows(panel: Panel, names: Sequence[str]) -> list[np.ndarray]:
    """Return each arm's scores as (seeds, items), on the seeds that all share. An arm without seeds has one row, which
    is broadcast."""
    trained = panel.trained(names)
    places = dict(zip(trained, panel.shared(trained), strict=True))
    seeds = len(places[trained[0]]) if trained else 1
    taken = [panel.values[name][places[name]] if name in places else panel.values[name] for name in names]
    return [np.broadcast_to(x, (seeds, len(panel.items))) for x in taken]


def unsure(*clusters: Sequence[str] | None) -> str:
    """Return why there is no interval if any of these has too few clusters; otherwise ""."""
    for each in clusters:
        if each is not None and stats.too_few(each):
            groups = "one group" if len(set(each)) == 1 else f"{len(set(each))} groups"
            return f"{len(each)} items in {groups} are too few clusters"
    return ""


def blocks(panels: Sequence[Panel], names: Sequence[str], combine: Callable[..., np.ndarray]) -> list[Block]:
    times = Counter(panel.benchmark for panel in panels)
    found: list[Block] = []
    for panel in panels:
        weight = 1 / (len(times) * times[panel.benchmark])
        if unpaired(panel, names):
            found += _sides(panel, names, combine, weight)
        else:
            found.append(block(panel, combine(*rows(panel, names)), weight))
    return found


def _sides(panel: Panel, names: Sequence[str], combine: Callable[..., np.ndarray], weight: float) -> Iterator[Block]:
    """For methods with no common seed: yield each one's term of a linear `combine`, over all its runs, on shared
    items."""
    trained = panel.trained(names)
    for own in trained:
        there = {own, *(set(names) - set(trained))} if own == trained[0] else {own}
        shape = panel.values[own].shape
        parts = [np.broadcast_to(panel.values[n], shape) if n in there else np.zeros(shape) for n in names]
        side = block(panel, combine(*parts), weight)
        yield replace(side, runs=(panel.runs, own), shows_changes=own == trained[0])


def unpaired(panel: Panel, names: Sequence[str]) -> bool:
    """Whether several of these were trained, and no seed is common to all."""
    trained = panel.trained(names)
    return len(trained) > 1 and not panel.shared(trained)[0]


def block(panel: Panel, values: np.ndarray, weight: float = 1.0) -> Block:
    """Wrap values derived from the panel's scores, (seeds, items[, k]), as a block for evals/stats."""
    asked = panel.items, panel.in_parts
    return Block(values, runs=panel.runs, items=asked, weight=weight, clusters=panel.clusters)


def mean(
    panels: Sequence[Panel],
    names: Sequence[str],
    combine: Callable[..., np.ndarray],
    seed: int,
    missing: str = "",
    margin: float | None = None,
) -> Estimate:
    """Estimate the mean of `combine` over the arms' scores, each (seeds, items), weighting benchmarks equally. One run
    with binary scores gets a Wilson interval, unless items are clustered. `missing`: why no estimate is possible."""
    if missing:
        return _not_estimable(panels, names, missing)
    return describe_mean(stats.crossed(blocks(panels, names, combine), seed=seed), panels, names, margin)


def describe_mean(
    found: stats.Mean, panels: Sequence[Panel], names: Sequence[str], margin: float | None = None
) -> Estimate:
    """Add to a mean of these panels what a table shows beside it."""
    low, high = found.low, found.high
    if len(names) == len(panels) == 1 and _one_run_of_items(panels[0], names[0]):
        low, high = stats.wilson(panels[0].values[names[0]].sum(), len(panels[0].items))
    p, least = (found.p, stats.detectable_by(found)) if len(names) > 1 else (math.nan, math.nan)
    worse = math.nan if margin is None else stats.noninferiority(found, margin)
    sample = count_items(panels), runs(panels, names), _few(panels, names)
    return Estimate(found.value, low, high, *sample, p, least, worse, are_cosines(panels))


def are_cosines(panels: Sequence[Panel]) -> bool:
    return all(panel.is_cosine for panel in panels)


def ratio(
    panels: Sequence[Panel], names: Sequence[str], combine: Callable[..., np.ndarray], below: str, missing: str = ""
) -> Estimate:
    """Estimate the ratio of the means of the two columns from `combine`. `below` names the denominator, which must be
    positive and distinguishable from 0."""
    if missing:
        return _not_estimable(panels, names, missing)
    made = blocks(panels, names, combine)
    found = stats.crossed_ratio(made)
    if not found.bounded:
        why = unsure(*(panel.clusters for panel in panels)) or f"{below} is not significantly different from 0"
        return _not_estimable(panels, names, f"not estimable: {why}")
    if sum(block.weight * block.values[..., 1].mean() for block in made) < 0:
        return _not_estimable(panels, names, f"not estimable: {below} is negative")
    return Estimate(found.value, found.low, found.high, count_items(panels), runs(panels, names), _few(panels, names))


def mean_of_ratios(panels: Sequence[Panel], name: str, baseline: str, seed: int, missing: str) -> Estimate:
    """Mean over panels of (M - S) / S. The interval uses the delta method: each score's influence on its own ratio."""

    def pull(method: np.ndarray, reference: np.ndarray) -> np.ndarray:
        ratio = method.mean() / reference.mean()
        return ratio - 1 + (method - ratio * reference) / reference.mean()

    each = [ratio([panel], [name, baseline], as_they_are, "the baseline's score", missing) for panel in panels]
    for panel, found in zip(panels, each, strict=True):
        if not found.estimable:
            where = "" if len(panels) == 1 else f" on {panel.benchmark}"
            return _not_estimable(panels, [name, baseline], found.note + where)
        if len(panels) > 1 and unpaired(panel, [name, baseline]):
            return _not_estimable(panels, [name, baseline], f"not estimable: {UNPAIRED}")
    if len(panels) == 1:
        return replace(each[0], value=each[0].value - 1, low=each[0].low - 1, high=each[0].high - 1)
    return replace(mean(panels, [name, baseline], pull, seed), p=math.nan, is_cosine=False)


def level(panels: Sequence[Panel], name: str) -> float:
    """The mean that `mean` gives, without its interval."""
    return float(np.sum([each.weight * each.values.mean() for each in blocks(panels, [name], lambda m: m)]))


def _one_run_of_items(panel: Panel, name: str) -> bool:
    """Whether the arm has a single run of binary scores on unclustered items."""
    values = panel.values[name]
    return len(values) == 1 and bool(np.isin(values, (0.0, 1.0)).all()) and panel.clusters is None


def count_items(panels: Sequence[Panel]) -> int:
    return sum(len(items) for items in {panel.items for panel in panels})


def runs(panels: Sequence[Panel], names: Sequence[str]) -> int:
    """Count the training runs behind an estimate: the seeds shared by all `names`, summed over stores. If the methods
    share no seed, use the smallest number of runs."""
    seeds = {panel.runs: 1 for panel in panels}
    for panel in panels:
        if known := panel.trained([name for name in names if all(name in each.values for each in panels)]):
            seeds[panel.runs] = len(panel.shared(known)[0]) or min(len(panel.values[name]) for name in known)
    return sum(seeds.values())


UNPAIRED = "the methods have no seed in common"


def pairing(panels: Sequence[Panel], one: str, other: str) -> str:
    """Return a note if the runs of two methods are not all paired by seed; otherwise ""."""
    for panel in panels:
        if len(panel.trained([one, other])) == 2:
            shared, most = len(panel.shared([one, other])[0]), max(len(panel.values[name]) for name in (one, other))
            if not shared and most > 1:  # with one run each there is nothing to pair
                return f"{one} and {other} have no seed in common: their difference is one of means, not paired by seed"
            if 0 < shared < most:
                which = "one seed" if shared == 1 else f"{shared} seeds"
                return f"{one} and {other} are compared on the {which} that both have"
    return ""


def _few(panels: Sequence[Panel], names: Sequence[str]) -> str:
    if why := unsure(*(panel.clusters for panel in panels)):
        return why
    alone = any(panel.trained(names) for panel in panels) and runs(panels, names) == 1
    if any(unpaired(panel, names) for panel in panels):
        fewest = ", and the interval omits the variance between seeds of one of them" if alone else ""
        return f"{UNPAIRED}{fewest}"
    return "one seed: the interval covers items only" if alone else ""


def _not_estimable(panels: Sequence[Panel], names: Sequence[str], why: str) -> Estimate:
    return Estimate(math.nan, math.nan, math.nan, count_items(panels), runs(panels, names), why)
