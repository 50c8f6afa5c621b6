"""Before a comparison of methods starts: what each arm will take, and the smallest difference that its test detects."""

import math
from collections.abc import Iterator
from dataclasses import dataclass

from evals.benchmarks.own import items_of
from evals.compare.arms import LEVEL
from evals.skills import SKILLS, SUITE
from evals.stats.deciding import detectable
from refinery.data.sources import read_source
from refinery.lab.benchmarks import SKILL_ITEMS
from refinery.models.local.devices import format_bytes, using_device
from refinery.spec.sections import EvaluateSpec
from refinery.spec.spec import Spec, list_needed
from trainers.memory.check import pending_methods, training_machine
from trainers.memory.fitting import add_headroom, choose_settings
from trainers.memory.forecast import TUNED_SHARE, Work, count_work, format_minutes, time_token

DISCORDANT = 0.25
"""The share of the items on which two arms are assumed to differ."""
UNMARKED = ("similarity", "loss")
"""Measures that are no share of right answers."""


@dataclass(frozen=True)
class ArmForecast:
    name: str
    work: float
    """In tokens of a forward pass: its steps, its rewriter, and every seed's training and test."""
    most_work: float
    """If training spends its budget."""
    memory: int
    """Bytes of its largest training run."""


@dataclass(frozen=True)
class ArmsForecast:
    arms: list[ArmForecast]
    token_seconds: float | None
    """None on a GPU, where no time was measured."""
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
        machine, work = training_machine(), count_work(spec, pending_methods(spec, None, ["refine", "train"]))
        fitted = {each.job.name: chosen.memory for each in work.workloads if (chosen := choose_settings(each, machine))}
        first, is_cpu = work.workloads[0], machine.device == "cpu"
        token = time_token(first.model, machine.resolve_dtype(first.job.params.dtype)) if is_cpu else None
    arms = []
    for name in spec.train.methods:
        steps, rewriters = list_needed(spec, name)
        once = sum(work.steps[step] for step in steps) + sum(work.trainings[each][0] for each in rewriters)
        runs = (
            len(spec.train.seeds) * (each + TUNED_SHARE * work.scoring) for each in work.trainings.get(name, (0, 0))
        )
        memory = add_headroom(max(fitted.get(each, 0) for each in (name, *rewriters)), machine)
        usual, most = (once + each for each in runs)
        arms.append(ArmForecast(name, usual, most, memory))
    return ArmsForecast(
        arms, token, _count_task_items(spec, work), _count_general_items(spec), 2 * len(spec.report.comparisons)
    )


def _count_task_items(spec: Spec, work: Work) -> int:
    """Of the largest benchmark: several ask about the same rows. A step is taken to hold out one item for each row."""
    if (settings := spec.evaluate) is None:
        return 0
    counts = {}
    for name in settings.domain:
        own = settings.own.get(name)
        if (own.check if own else name).endswith(UNMARKED):
            continue
        if own is None:
            counts[name] = work.splits["test"] * name.startswith("heldout")
        elif own.step in spec.sources:
            counts[name] = sum(1 for _ in read_source(spec.sources[own.step]))
        else:
            counts[name] = len(items_of(name, own)) if own.path else work.splits["train"]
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
    width, first = max(len(arm.name) for arm in forecast.arms), forecast.arms[0]
    yield "each arm, with its rewriting, rewriter, seeds and test:"
    for arm in forecast.arms:
        if token := forecast.token_seconds:
            usual, most = (format_minutes(token * each) for each in (arm.work, arm.most_work))
            time = f"about {usual}" + f" (up to {most})" * (most != usual)
        else:
            time = f"about {arm.work / first.work:.1f} times the work of {first.name}"
        yield f"  {arm.name:{width}}  {format_bytes(arm.memory):>8}  {time}"
    sides = {"on the task": forecast.task_items, "in general skill": forecast.general_items}
    sizes = [f"{100 * forecast.find_detectable(n):.0f} points {side} ({n:,} items)" for side, n in sides.items() if n]
    if sizes:
        yield f"the smallest difference that this test can detect is about {' and '.join(sizes)}"
        assumed = (
            f"with 80% power among {forecast.differences} differences, if two arms differ on a quarter of the items"
        )
        yield f"  ({assumed}; a larger --test or fewer methods lower it, more seeds do not)"
