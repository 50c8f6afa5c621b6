"""About how long the recipe or a comparison of methods takes on this CPU, and how much memory. Loads no weights.

Work is counted in tokens of a forward pass, and one such token is scaled from the time of a matrix product. The
factors are fitted to runs of SmolLM2-135M and Granite-350M, and a run's first steps correct the scale. A GPU has no
forecast: none was measured.

The memory is the largest stage's (peak.py), with its headroom, the encoders and the libraries. The run gives freed
memory back before it gets there (refinery/models/local/resident.py). A run without a forecast is held to a container's
limit by check.py.
"""

import math
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from statistics import fmean, median
from typing import Any

from evals.skills import SKILLS, SUITE
from refinery.data.sources import read_source
from refinery.errors import UserError
from refinery.lab.benchmarks import SKILL_ITEMS
from refinery.models.files.reference import ModelRef
from refinery.models.local.devices import Machine, format_bytes
from refinery.models.local.dimensions import Dimensions
from refinery.models.settings import ModelSpec
from refinery.spec import catalog
from refinery.spec.sections import StepSpec
from refinery.spec.spec import Spec
from trainers import data
from trainers.memory.check import Pending, Samples
from trainers.memory.fitting import Workload
from trainers.memory.peak import estimate_peaks
from trainers.steering.pace import INTERVAL, TASK_ROWS

USUAL_STEPS, USUAL_SIZE = 45, 135e6
"""Steps that a task usually takes, from this many parameters on. A smaller model needs more."""
ON_POLICY_STEPS = 3
"""Times as many, for a method that learns from its rollouts."""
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
WEIGHTS_READ = 30
"""A step of decoding reads all weights, which takes as long as this many tokens however few rollouts share it."""
TEACHER_PROMPT, REWRITE_PROMPT = 30, 100
"""Tokens beside the row."""
WRITING = ("generate", "rewrite", "reword", "imitate", "fuse", "self_first")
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

    def correct(self, method: str, step_seconds: Sequence[float]) -> RunForecast | None:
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
    usual = format_minutes(sum(stage.seconds for stage in stages))
    most = format_minutes(sum(stage.most_seconds for stage in stages))
    return f"about {usual}" + f" ({most} if the task needs its whole budget of steps)" * (most != usual)


def format_minutes(seconds: float) -> str:
    return f"{math.ceil(seconds / 60)} min" if seconds < 6000 else f"{seconds / 3600:.1f} h"


@dataclass(frozen=True)
class Work:
    """What a spec's parts take, in tokens of a forward pass."""

    workloads: list[Workload]
    splits: Counter[Any]
    """Rows of the source."""
    trainings: dict[str, tuple[float, float]]
    """Of one run of each method and rewriter: usually, and if it spends its budget."""
    steps: dict[str, float]
    """Of each step of the graph."""
    choosing: float
    scoring: float
    """Both of the base model."""


def count_work(spec: Spec, pending: Sequence[Pending]) -> Work:
    """Raises UserError if the spec's model or rows cannot be read. At least one of `pending` must train."""
    assert spec.source is not None
    samples = Samples(spec)
    splits = Counter(outcome.example.split for outcome in read_source(spec.source) if outcome.example)
    trained = [(each, workload) for each in pending if (workload := samples.workload(each))]
    rows = trained[0][1].course.prepared.rows
    trainings = {}
    for each, workload in trained:
        own = Counter({**splits, "train": _count_rows(spec, each.method.data, splits["train"])})
        trainings[each.name] = _count_training(workload, own, whole=False), _count_training(workload, own, whole=True)
    task_item = count_own_tokens(rows) + (DECODED - 1) * fmean(len(row.answer) for row in rows)
    steps = {name: _count_refining(spec, step, splits["train"], task_item) for name, step in spec.graph.items()}
    choosing = task_item * splits["validation"] + _count_choosing(spec) if spec.train and spec.train.select.among else 0
    scoring = _count_general(spec) + task_item * (splits["test"] or 100)
    return Work([workload for _, workload in trained], splits, trainings, steps, choosing, scoring)


def forecast_run(spec: Spec, pending: Sequence[Pending], machine: Machine) -> RunForecast | None:
    """None unless the spec is of the kind that `run ROWS` and `repair` write. Raises UserError if its model or rows
    cannot be read."""
    is_written = all(each.params.is_steered for each in pending)
    trains = any(not (catalog.method(each.method.method).change and each.params.init) for each in pending)
    if not (trains and is_written and machine.device == "cpu" and spec.source and spec.train) or spec.matrix:
        return None
    work, seeds = count_work(spec, pending), len(spec.train.seeds)
    methods = [each.name for each in pending if not each.is_rewriter]
    models = 1 + TUNED_SHARE * (len(spec.checkpoints) + seeds * len(methods))
    rewriters = sum(work.trainings[each.name][0] for each in pending if each.is_rewriter)
    trainings = [work.trainings.get(name, (0.0, 0.0)) for name in methods]
    tokens = {
        "refine": [rewriters + sum(work.steps.values())] * 2,
        "train": [models * work.choosing + seeds * sum(each[end] for each in trainings) for end in (0, 1)],
        "evaluate": [models * work.scoring] * 2,
    }
    first = work.workloads[0]
    token = time_token(first.model, machine.resolve_dtype(first.job.params.dtype))
    stages = {}
    for stage, peak in estimate_peaks(spec, pending, work.workloads, machine).items():
        least, longest = (STAGE_SECONDS + token * each for each in tokens.get(stage, (0, 0)))
        stages[stage] = StageForecast(least, longest, peak)
    first_steps = {
        each.job.name: token * _count_step(each, float(not each.job.params.count_unanchored_steps(100)))
        for each in work.workloads
    }
    return RunForecast(stages, first_steps)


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
        slowness *= ON_POLICY_STEPS if params.step_rollouts else 1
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
    own_tokens = params.SUPERVISED * params.batch_size * count_own_tokens(workload.course.prepared.rows)
    anchored = (trained + 1) * anchored_share * anchor_tokens
    return float(trained * own_tokens + anchored + update + _count_rollouts(workload, trained))


def _count_rollouts(workload: Workload, trained: float) -> float:
    """Of one step: they are generated, read by a teacher or by reward and reference, and trained on."""
    params, rows = workload.job.params, workload.course.prepared.rows
    if not (count := params.step_rollouts):
        return 0.0
    row, limit = count_own_tokens(rows), params.max_completion_length
    answer = fmean(len(each.answer) for each in rows)
    length = min(ANSWER_SHARE * limit, max(2 * answer, ITEM_PROMPT))
    if catalog.method(workload.job.method).REWRITES:
        prompt = row + (REWRITE_PROMPT if params.prompt.count(" ") > ITEM_PROMPT else TEACHER_PROMPT)
        read = prompt + row + 2 * length
    else:
        prompt, read = row - answer, row + TEACHER_PROMPT + length
    generating = count * (prompt + DECODED * length) + WEIGHTS_READ * min(limit, 2 * length)
    shared = prompt / getattr(params, "num_generations", 1)  # a CPU computes a prompt once for all its rollouts
    return float(generating + count * (read + trained * (shared + length)))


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
    items = sum(settings.get_limit(name) or SKILL_ITEMS for name in others)
    return has_suite * times * _count_suite() + items * 2 * ITEM_PROMPT


def _count_refining(spec: Spec, step: StepSpec, rows: int, task_item: float) -> float:
    """A server's work takes none of this machine's time."""
    writer = spec.models.get(getattr(step.params, "model", ""))
    if step.op not in WRITING or (writer and writer.backend == "openai"):
        return 0.0
    source, tokens = spec.all_sources.get(step.upstream[0]), getattr(step.params, "max_tokens", 0)
    prompt = ITEM_PROMPT if source and source.shipped else task_item
    written = getattr(step.params, "samples", 1) * DECODED * ANSWER_SHARE * tokens
    return _compare_sizes(spec, writer) * _count_rows(spec, step.upstream[0], rows) * (prompt + written)


def _compare_sizes(spec: Spec, writer: ModelSpec | None) -> float:
    """Return a writer's parameters over those of the spec's model."""
    with suppress(UserError):  # the step that needs it reports that
        if writer and writer.model != spec.model and not writer.from_:
            own, other = (each.load_shapes()[1].num_parameters() for each in (spec.model_ref, ModelRef.of(writer)))
            return float(other / own)
    return 1.0
