"""Before a comparison of methods starts: what each arm will take, and the smallest difference that its test detects."""

from collections.abc import Iterator
from dataclasses import dataclass

from evals.benchmarks.own import items_of
from evals.skills import SKILLS, SUITE
from evals.stats.deciding import detectable_accuracy
from refinery.lab.benchmarks import SKILL_ITEMS
from refinery.models.local.devices import format_bytes, using_device
from refinery.spec.spec import Spec, list_needed
from trainers.memory.check import pending_methods, training_machine
from trainers.memory.fitting import add_headroom, choose_settings
from trainers.memory.forecast import TUNED_SHARE, Work, count_work, format_minutes, time_token

AGREEMENT = 0.5
"""The assumed correlation of two arms' marks. At an accuracy of 50% they then differ on a quarter of the items."""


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
    """0 if unknown."""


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
    return ArmsForecast(arms, token, _count_task_items(spec, work), _count_general_items(spec))


def _count_task_items(spec: Spec, work: Work) -> int:
    """Of the largest benchmark: several ask about the same rows. A step is taken to hold out one item for each row."""
    settings = spec.evaluate
    counts = [0]
    for name in settings.domain if settings else ():
        if own := settings and settings.own.get(name):
            counts.append(len(items_of(name, own)) if own.path else work.splits["train"])
        elif name.startswith("heldout"):
            counts.append(work.splits["test"])
    return max(counts)


def _count_general_items(spec: Spec) -> int:
    """At least: `all` and `staged` ask more."""
    names = spec.evaluate.general if spec.evaluate else []
    names = [*SKILLS] if SUITE in names else names
    return sum(SKILLS[name].few if name in SKILLS else SKILL_ITEMS * name.startswith("lab_") for name in names)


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
    sizes = [
        f"{min(100, round(100 * detectable_accuracy(n, 0.5, AGREEMENT)))} points {side} ({n:,} items)"
        for side, n in sides.items()
        if n
    ]
    if sizes:
        assumed = (
            "with 80% power, if two arms differ on a quarter of the items; more seeds do not lower it, --test does"
        )
        yield f"the smallest difference that this test can detect is about {' and '.join(sizes)}, {assumed}"
