"""About how long a run of the recipe takes on this CPU, and how much memory. Loads no weights.

Work is counted in tokens of a forward pass, and one such token is scaled from the time of a matrix product. The
factors are fitted to runs of SmolLM2-135M and Granite-350M, and a run's first steps correct the scale. A GPU has no
forecast: none was measured.
"""

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from statistics import fmean, median
from typing import Any

from evals.skills import SKILLS, SUITE
from refinery.data.sources import read_source
from refinery.lab.benchmarks import SKILL_ITEMS
from refinery.models.local.devices import Machine, format_bytes
from refinery.models.local.dimensions import Dimensions
from refinery.spec import catalog
from refinery.spec.spec import Spec
from trainers import data
from trainers.memory.check import Pending, Samples
from trainers.memory.fitting import Workload
from trainers.memory.peak import estimate_peaks
from trainers.steering.pace import INTERVAL, TASK_ROWS

USUAL_STEPS, USUAL_SIZE = 45, 135e6
"""Steps that a task usually takes, from this many parameters on. A smaller model needs more."""
BACKWARD, DECODED = 3.0, 2.5
"""The work of a trained and of a generated token."""
OPTIMISER, DRIFT_READING = 300, 1000
ITEM_PROMPT, ANSWER_SHARE = 40, 0.6
"""Tokens of a general item's prompt, and the share of its token limit that an answer takes."""
TUNED_SHARE = 0.6
"""Of the work of scoring the base. A tuned model is not asked the skills that the base lacks, and answers shorter."""
CHOOSING = 0.25
"""The items for choosing among methods, as a share of the suite's `few`."""
OVERHEAD = 150
"""A model of this width spends as long beside its products as they take in float32."""
STAGE_SECONDS = 8
PACE_STEPS = 7
"""Steps after a training run's first, whose median corrects the forecast."""


@dataclass(frozen=True)
class StageForecast:
    seconds: float
    most_seconds: float
    """If every training run spends its budget."""
    memory: int
    """Bytes at the peak."""


@dataclass(frozen=True)
class RunForecast:
    stages: dict[str, StageForecast]
    step_seconds: dict[str, float]
    """Of one of the first steps, by the method's name in the spec."""

    @property
    def seconds(self) -> float:
        return sum(stage.seconds for stage in self.stages.values())

    @property
    def most_seconds(self) -> float:
        return sum(stage.most_seconds for stage in self.stages.values())

    @property
    def memory(self) -> int:
        return max(stage.memory for stage in self.stages.values())

    def correct(self, method: str, step_seconds: Sequence[float]) -> "RunForecast | None":
        """Return the forecast at the pace of these steps; None while they are too few. What slows a step, such as
        another program or a family's layers, slows scoring too."""
        if len(step_seconds) < PACE_STEPS or method not in self.step_seconds:
            return None
        factor = median(step_seconds) / self.step_seconds[method]

        def scale(seconds: float) -> float:
            return STAGE_SECONDS + factor * (seconds - STAGE_SECONDS)

        paced = {
            name: replace(stage, seconds=scale(stage.seconds), most_seconds=scale(stage.most_seconds))
            for name, stage in self.stages.items()
            if name in ("train", "evaluate")
        }
        return replace(self, stages=self.stages | paced)

    def describe_rest(self) -> str:
        """Of training and evaluation."""
        return _describe_time([self.stages["train"], self.stages["evaluate"]])

    def __str__(self) -> str:
        time = _describe_time(list(self.stages.values()))
        return f"from scratch, this takes {time}, and up to {format_bytes(self.memory)} of memory"


def _describe_time(stages: Sequence[StageForecast]) -> str:
    usual = _format_minutes(sum(stage.seconds for stage in stages))
    most = _format_minutes(sum(stage.most_seconds for stage in stages))
    return f"about {usual}" + f" ({most} if the task needs its whole budget of steps)" * (most != usual)


def _format_minutes(seconds: float) -> str:
    return f"{math.ceil(seconds / 60)} min" if seconds < 6000 else f"{seconds / 3600:.1f} h"


def forecast_run(spec: Spec, pending: Sequence[Pending], machine: Machine) -> RunForecast | None:
    """None unless the spec is of the kind that `run ROWS` and `repair` write. Raises UserError if its model or rows
    cannot be read."""
    is_recipe = all(each.params.is_steered and not hasattr(each.params, "teacher") for each in pending)
    if not (pending and is_recipe and machine.device == "cpu" and spec.source and spec.train) or spec.matrix:
        return None
    samples = Samples(spec)
    splits = Counter(outcome.example.split for outcome in read_source(spec.source) if outcome.example)
    if not (workloads := list(filter(None, map(samples.workload, pending)))):
        return None
    model, seeds, rows = samples.shapes[1], len(spec.train.seeds), workloads[0].course.prepared.rows
    sizes = {each.name: _count_rows(spec, each.method.data, splits["train"]) for each in pending}
    trained = [(each, Counter({**splits, "train": sizes.get(each.job.name, splits["train"])})) for each in workloads]
    task_item = count_own_tokens(rows) + (DECODED - 1) * fmean(len(row.answer) for row in rows)
    models = 1 + TUNED_SHARE * (len(spec.checkpoints) + seeds * len(pending))
    choosing = models * (task_item * splits["validation"] + _count_choosing(spec))
    usual, most = (seeds * sum(_count_training(*each, whole=whole) for each in trained) for whole in (False, True))
    refining = _count_refining(spec, splits["train"], task_item)
    scoring = models * (_count_general(spec) + task_item * (splits["test"] or 100))
    work = {"refine": (refining, refining), "train": (choosing + usual, choosing + most), "evaluate": (scoring,) * 2}
    token = time_token(model, machine.resolve_dtype(workloads[0].job.params.dtype))
    stages = {}
    for stage, peak in estimate_peaks(spec, pending, workloads, machine).items():
        least, longest = (STAGE_SECONDS + token * tokens for tokens in work.get(stage, (0, 0)))
        stages[stage] = StageForecast(least, longest, peak)
    first_steps = {
        each.job.name: _count_step(each, float(not each.job.params.count_unanchored_steps(100))) for each in workloads
    }
    return RunForecast(stages, {name: token * tokens for name, tokens in first_steps.items()})


def time_token(model: Any, dtype: str = "float32") -> float:
    """Return the seconds of one token's forward pass. bfloat16 shortens the products alone."""
    from refinery.models.local.linears import time_product

    beside = time_product("float32") * OVERHEAD / Dimensions.of(model).hidden
    return float((time_product(dtype) + beside) * model.num_parameters())


def count_own_tokens(rows: Sequence[data.Row]) -> float:
    """Return an average row's tokens without the beginning that all prompts share, which is computed once."""
    from refinery.models.local.kv_cache import beginning

    return fmean(row.tokens for row in rows) - beginning([row.prompt for row in rows])


def _count_rows(spec: Spec, name: str, own_rows: int) -> int:
    """Return about how many rows a step gives. A further file counts like the user's own."""
    if (step := spec.graph.get(name)) is None:
        source = spec.all_sources[name]
        return (source.limit or 400) if source.shipped else own_rows
    read = sum(_count_rows(spec, each, own_rows) for each in step.upstream[: None if step.op == "mix" else 1])
    return catalog.operation(step.op).most_rows(step.params, read)


def _count_training(workload: Workload, splits: Counter[Any], *, whole: bool) -> float:
    """`whole`: if it spends its budget. The probe and the loading count as five steps."""
    params, rows = workload.job.params, workload.course.prepared.rows
    steps: float = data.steps(splits["train"], params.epochs, params.batch_size, params.max_steps)
    late_share = params.count_unanchored_steps(int(steps)) / max(1, steps)
    if params.schedule == "until_learnt" and not (whole or late_share):
        slowness = max(1.0, (USUAL_SIZE / workload.model.num_parameters()) ** (1 / 3))
        steps = min(steps, max(USUAL_STEPS * slowness, params.min_epochs * splits["train"] / params.batch_size))
    reading = (
        0 if late_share else DRIFT_READING + count_own_tokens(rows) * min(TASK_ROWS, splits["validation"] or TASK_ROWS)
    )
    return (steps + 5) * (_count_step(workload, 1 - late_share) + reading / INTERVAL)


def _count_step(workload: Workload, anchored_share: float) -> float:
    params, anchors = workload.job.params, workload.course.other_lengths.get("prompts", [0])
    anchor_tokens = (getattr(params, "kl_rows", None) or params.batch_size) * ANSWER_SHARE * fmean(anchors)
    unfrozen = 1 - params.freeze_layers
    trained, update = (BACKWARD - 1, 0.0) if params.lora else (1 + (BACKWARD - 1) * unfrozen, OPTIMISER * unfrozen)
    own_tokens = params.batch_size * count_own_tokens(workload.course.prepared.rows)
    return float(trained * own_tokens + (trained + 1) * anchored_share * anchor_tokens + update)


def _count_choosing(spec: Spec) -> float:
    """Of one model."""
    is_contest = spec.train is not None and len(spec.train.select.among) > 1 and spec.train.select.sets_items_aside
    return is_contest * CHOOSING * _count_suite()


def _count_suite() -> float:
    return sum(skill.few * (ITEM_PROMPT + DECODED * ANSWER_SHARE * skill.few_tokens) for skill in SKILLS.values())


def _count_general(spec: Spec) -> float:
    """Of one model. A benchmark beside the suite counts like one of the lab's."""
    if (settings := spec.evaluate) is None:
        return 0.0
    others = [name for name in settings.general if name not in (SUITE, *SKILLS)]
    has_suite, times = len(others) < len(settings.general), {"few": 1, "staged": 2.3, "all": 4}[settings.skill_items]
    return has_suite * times * _count_suite() + len(others) * (settings.limit or SKILL_ITEMS) * 2 * ITEM_PROMPT


def _count_refining(spec: Spec, rows: int, task_item: float) -> float:
    work = 0.0
    for step in (step for step in spec.graph.values() if step.op in ("generate", "rewrite", "reword", "imitate")):
        source, tokens = spec.all_sources.get(step.upstream[0]), getattr(step.params, "max_tokens", 0)
        if (writer := spec.models.get(getattr(step.params, "model", ""))) and writer.backend == "openai":
            continue
        count = _count_rows(spec, step.upstream[0], rows)
        prompt = ITEM_PROMPT if source and source.shipped else task_item
        work += count * (prompt + getattr(step.params, "samples", 1) * DECODED * ANSWER_SHARE * tokens)
    return work
