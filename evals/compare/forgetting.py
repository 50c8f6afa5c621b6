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
from dataclasses import replace

from evals import stats
from evals.compare import estimates as paired
from evals.compare.changes import changed_items
from evals.compare.comparable import judge
from evals.compare.differences import Differences
from evals.compare.items import BASE, Panel, Panels, align_items, apart
from evals.compare.results import Comparison, Effect, MethodResult
from evals.compare.task_verdict import select_task
from evals.compare.verdict import judge_model, select_skills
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
    kinds = {kind: [panel for panel in loaded.found if panel.kind == kind] for kind in ("domain", "general")}
    kinds["domain"], differences = select_task(kinds["domain"]), Differences(seed)
    whole = {kind: [n for n in names if all(n in p.values for p in found)] for kind, found in kinds.items() if found}
    results = {}
    for name in names:
        effects: dict[str, dict[str, Effect]] = {"domain": {}, "general": {}}
        for panel in loaded.found:
            if name in panel.values and panel.benchmark not in effects[panel.kind]:
                same = [p for p in loaded.found if (p.kind, p.benchmark) == (panel.kind, panel.benchmark)]
                same = [p for p in same if name in p.values]
                effects[panel.kind][panel.benchmark] = _effect(same, name, baseline, margin, differences)
        task = kinds["domain"] if name in whole.get("domain", ()) else []
        general = kinds["general"] if name in whole.get("general", ()) else []
        skills = select_skills(general, name)
        results[name] = MethodResult(
            name=name,
            n_seeds=paired.runs([panel for panel in every if name in panel.values], [name]),
            domain=effects["domain"],
            general=effects["general"],
            domain_mean=_effect(task, name, baseline, margin, differences) if task else None,
            general_mean=_effect(skills, name, baseline, margin, differences) if skills else None,
            general_centred=_centred(skills, name, baseline, margin, differences),
            general_apart={
                how: _effect(select_skills(panels, name), name, baseline, margin, differences)
                for how, panels in apart(general).items()
            },
            verdict=judge_model(
                loaded, name, tuned=(repairs or {}).get(name, ""), margin=margin, differences=differences
            ),
        )
    notes = [f"{n}: no {kind} mean, as it lacks a benchmark" for kind in whole for n in names if n not in whole[kind]]
    unsure = {panel.benchmark: paired.unsure(panel.clusters) for panel in loaded.found}
    notes += [f"{of}: neither it nor a mean with it has an interval, as {why}" for of, why in unsure.items() if why]
    notes += filter(None, (paired.pairing(loaded.found, name, baseline) for name in names if name != baseline))
    return Comparison(baseline, margin, _with_holm(results), [*loaded.notes, *notes])


def _effect(panels: Sequence[Panel], name: str, baseline: str, margin: float, differences: Differences) -> Effect:
    change, seed = differences.measure(panels, name, BASE).change, differences.seed
    missing = "" if all(baseline in panel.values for panel in panels) else "the baseline has no score"
    missing = "this is the baseline" if name == baseline else missing
    panels, with_baseline = align_items(panels, [name, BASE]), align_items(panels, [name, BASE, baseline])
    vs_base = paired.describe_mean(change, panels, [name, BASE], margin)
    pooled = paired.ratio(with_baseline, [name, baseline], paired.as_they_are, "the baseline's score", missing)
    one = len({panel.benchmark for panel in panels}) == 1
    runs = [pair for panel in panels if one for pair in zip(*paired.rows(panel, [name, BASE]), strict=True)]
    changes = [stats.Changes(*changed_items(base, method).counts) for method, base in runs]
    return Effect(
        score=paired.mean(panels, [name], lambda m: m, seed),
        base=paired.mean(panels, [BASE], lambda b: b, seed),
        vs_base=vs_base,
        vs_baseline=paired.mean(with_baseline, [name, baseline], paired.difference, seed, missing),
        retention=paired.ratio(panels, [name, BASE], paired.as_they_are, "the base's score"),
        damage_recovered=paired.ratio(
            with_baseline, [name, BASE, baseline], paired.over_baseline, "the baseline's loss", missing
        ),
        relative_gain=paired.mean_of_ratios(with_baseline, name, baseline, seed, missing),
        pooled_gain=replace(pooled, value=pooled.value - 1, low=pooled.low - 1, high=pooled.high - 1),
        within_margin=vs_base.low > -margin,
        lost=tuple(each.lost for each in changes),
        gained=tuple(each.gained for each in changes),
        mcnemar=tuple(each.mcnemar for each in changes),
    )


def _centred(
    panels: Sequence[Panel], name: str, baseline: str, margin: float, differences: Differences
) -> Effect | None:
    if any(panel.chance is None for panel in panels) or not any(panel.chance for panel in panels):
        return None
    moved = [
        replace(panel, values={arm: stats.centred(x, panel.chance or 0.0) for arm, x in panel.values.items()})
        for panel in panels
    ]
    return _effect(moved, name, baseline, margin, differences)


def _with_holm(results: dict[str, MethodResult]) -> dict[str, MethodResult]:
    """Each general benchmark's p of `vs_base`, adjusted over all methods and general benchmarks at once."""
    cells = [(name, benchmark) for name, result in results.items() for benchmark in result.general]
    adjusted = stats.holm([results[name].general[benchmark].vs_base.p for name, benchmark in cells])
    for (name, benchmark), p in zip(cells, adjusted, strict=True):
        general = results[name].general
        general[benchmark] = replace(general[benchmark], p_holm=p)
    return results
