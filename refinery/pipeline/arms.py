"""Before a comparison of methods starts: the memory of each, and the smallest difference that its test detects."""

import math
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

from evals.benchmarks.own import items_of
from evals.compare.arms import LEVEL
from evals.skills import SKILLS, SUITE
from evals.stats.deciding import detectable
from refinery.data.sources import read_source
from refinery.lab.benchmarks import SKILL_ITEMS
from refinery.models.local.devices import format_bytes, using_device
from refinery.plan.outlines import list_jobs
from refinery.spec.sections import EvaluateSpec
from refinery.spec.spec import Spec, list_needed
from trainers.memory.check import Samples, training_machine
from trainers.memory.fitting import add_headroom, choose_settings

DISCORDANT = 0.25
"""The share of the items on which two arms are assumed to differ."""
UNMARKED = ("similarity", "loss")
"""Measures that are no share of right answers."""


@dataclass(frozen=True)
class ArmsForecast:
    memory: dict[str, int]
    """Bytes of each arm's largest training run, which may be that of its rewriter."""
    task_items: int
    general_items: int
    """Both 0 if unknown."""
    differences: int
    """That share the error rate."""

    def find_detectable(self, items: int) -> float:
        """Holm's correction holds a lone difference to its strictest level."""
        return min(1.0, detectable(math.sqrt(DISCORDANT / items), confidence=1 - LEVEL / self.differences))


def forecast_arms(spec: Spec) -> ArmsForecast:
    """From scratch. Raises UserError if the model or the rows cannot be read."""
    assert spec.train is not None
    with using_device(spec.device):
        machine, workloads = training_machine(), Samples(spec).list_workloads(list_jobs(spec))
        fitted = {each.job.name: chosen.memory for each in workloads if (chosen := choose_settings(each, machine))}
    memory = {}
    for name in spec.train.methods:
        rewriters = list_needed(spec, name)[1]
        memory[name] = add_headroom(max(fitted.get(each, 0) for each in (name, *rewriters)), machine)
    return ArmsForecast(memory, _count_task_items(spec), _count_general_items(spec), 2 * len(spec.report.comparisons))


def _count_task_items(spec: Spec) -> int:
    """Of the largest benchmark: several ask about the same rows. A step is taken to hold out one item for each row."""
    if (settings := spec.evaluate) is None or spec.source is None:
        return 0
    splits = Counter(outcome.example.split for outcome in read_source(spec.source) if outcome.example)
    counts = {}
    for name in settings.domain:
        own = settings.own.get(name)
        if (own.check if own else name).endswith(UNMARKED):
            continue
        if own is None:
            counts[name] = splits["test"] * name.startswith("heldout")
        elif own.step in spec.sources:
            counts[name] = sum(1 for _ in read_source(spec.sources[own.step]))
        else:
            counts[name] = len(items_of(name, own)) if own.path else splits["train"]
    return max(_apply_limits(counts, settings), default=0)


def _count_general_items(spec: Spec) -> int:
    """At least: `all` and `staged` ask more."""
    if (settings := spec.evaluate) is None:
        return 0
    names = [*SKILLS] if SUITE in settings.general else settings.general
    counts = {name: SKILLS[name].few if name in SKILLS else SKILL_ITEMS * name.startswith("lab_") for name in names}
    return sum(_apply_limits(counts, settings))


def _apply_limits(counts: dict[str, int], settings: EvaluateSpec) -> list[int]:
    return [min(count, settings.get_limit(name) or count) for name, count in counts.items()]


def describe_arms(forecast: ArmsForecast) -> Iterator[str]:
    sizes = [f"{name} {format_bytes(size)}" for name, size in forecast.memory.items()]
    yield f"memory of each method: {', '.join(sizes)}"
    sides = {"on the task": forecast.task_items, "in general skill": forecast.general_items}
    sizes = [f"{100 * forecast.find_detectable(n):.0f} points {side} ({n:,} items)" for side, n in sides.items() if n]
    if sizes:
        yield f"the smallest difference that this test can detect is about {' and '.join(sizes)}"
        assumed = (
            f"with 80% power among {forecast.differences} differences, if two methods differ on a quarter of the items"
        )
        yield f"  ({assumed}; a larger --test or fewer methods lower it, more seeds do not)"
