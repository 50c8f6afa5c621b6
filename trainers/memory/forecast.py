"""About how long a run of the recipe takes on this CPU, and how much memory. Loads no weights.

Work is counted in tokens of a forward pass, and one such token is scaled from the time of a matrix product. The
factors are fitted to one run each of SmolLM2-135M and Granite-350M. A GPU has no forecast: none was measured.
"""

import math
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean, median
from typing import Any

from evals.skills import SKILLS, SUITE
from refinery.data.sources import read_source
from refinery.lab.benchmarks import SKILL_ITEMS
from refinery.models.local.devices import CACHE_SHARE, PACKED_SHARE, Machine, format_bytes
from refinery.models.local.dimensions import Dimensions
from refinery.spec import catalog
from refinery.spec.spec import Spec
from trainers import data
from trainers.memory.check import Pending, Samples
from trainers.memory.estimate import estimate_inference
from trainers.memory.fitting import Workload, choose_settings
from trainers.steering.pace import INTERVAL, TASK_ROWS

USUAL_STEPS, USUAL_SIZE = 45, 135e6
"""Steps that a task usually takes, from this many parameters on. A smaller model needs more."""
BACKWARD, DECODED = 3.0, 2.5
"""The work of a trained and of a generated token."""
OPTIMISER, DRIFT_READING = 150, 1000
ITEM_PROMPT, ANSWER_SHARE = 40, 0.6
"""Tokens of a general item's prompt, and the share of its token limit that an answer takes."""
PRODUCTS, OVERHEAD = 0.7, 250
"""A wide model's pass takes this share of the timed product; one of this width takes as long again beside it."""
START_SECONDS = 40
HEAP = 1.4
"""Freed tensors leave gaps in the heap that later ones do not fit. The weights are never freed."""
LIBRARIES = 2**30
"""Bytes of torch, transformers and the rest."""


@dataclass(frozen=True)
class RunForecast:
    seconds: float
    most_seconds: float
    """If every training run spends its budget."""
    memory: int
    """Bytes at the peak."""

    def __str__(self) -> str:
        usual, most = (_format_minutes(each) for each in (self.seconds, self.most_seconds))
        slow = f" ({most} if the task needs its whole budget of steps)" if most != usual else ""
        return f"from scratch, this takes about {usual}{slow}, and up to {format_bytes(self.memory)} of memory"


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
    usual, most = (seeds * sum(_count_training(*each, whole=whole) for each in trained) for whole in (False, True))
    task_item = count_own_tokens(rows) + (DECODED - 1) * fmean(len(row.answer) for row in rows)
    models = 1 + len(spec.checkpoints) + seeds * len(pending)
    scoring = models * (_count_general(spec) + task_item * (splits["validation"] + (splits["test"] or 100)))
    rest, token = scoring + _count_refining(spec, splits["train"], task_item), time_token(model)
    return RunForecast(
        START_SECONDS + token * (rest + usual),
        START_SECONDS + token * (rest + most),
        _estimate_peak(spec, workloads, machine),
    )


def time_token(model: Any) -> float:
    """Return the seconds of one token's forward pass."""
    import torch

    sizes, times = Dimensions.of(model), []
    states, weight = torch.ones(256, 1024), torch.ones(1024, 1024)
    for _ in range(15):
        started = time.perf_counter()
        torch.mm(states, weight)
        times.append(time.perf_counter() - started)
    per_weight = PRODUCTS * median(times) / len(states) / weight.numel()
    return float(per_weight * model.num_parameters() * (1 + OVERHEAD / sizes.hidden))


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
    row = count_own_tokens(rows)
    anchors = workload.course.other_lengths.get("prompts", [0])
    anchor_tokens = (getattr(params, "kl_rows", None) or params.batch_size) * ANSWER_SHARE * fmean(anchors)
    anchor_tokens *= 1 - late_share
    unfrozen = 1 - params.freeze_layers
    trained, update = (BACKWARD - 1, 0.0) if params.lora else (1 + (BACKWARD - 1) * unfrozen, OPTIMISER * unfrozen)
    reading = 0 if late_share else DRIFT_READING + row * min(TASK_ROWS, splits["validation"] or TASK_ROWS)
    return (steps + 5) * float(
        trained * params.batch_size * row + (trained + 1) * anchor_tokens + update + reading / INTERVAL
    )


def _count_general(spec: Spec) -> float:
    """Of one model. A benchmark beside the suite counts like one of the lab's."""
    if (settings := spec.evaluate) is None:
        return 0.0
    suite = sum(skill.few * (ITEM_PROMPT + DECODED * ANSWER_SHARE * skill.few_tokens) for skill in SKILLS.values())
    others = [name for name in settings.general if name not in (SUITE, *SKILLS)]
    has_suite, times = len(others) < len(settings.general), {"few": 1, "staged": 1.6, "all": 4}[settings.skill_items]
    return has_suite * times * suite + len(others) * (settings.limit or SKILL_ITEMS) * 2 * ITEM_PROMPT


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


def _estimate_peak(spec: Spec, workloads: Sequence[Workload], machine: Machine) -> int:
    """Generation keeps a packed copy of the weights that there is room for, and its KV cache is copied as it grows."""
    training = max(chosen.memory for each in workloads if (chosen := choose_settings(each, machine)))
    batch_size = spec.evaluate.batch_size if spec.evaluate else 1
    inference = estimate_inference(workloads[0].model, batch_size, workloads[0].job.params.max_length, narrow=False)
    packed = min(inference.weights, PACKED_SHARE * machine.memory)
    generation = inference.weights + packed + min(1.5 * inference.activations, CACHE_SHARE * machine.memory)
    return round(LIBRARIES + inference.weights + HEAP * (max(training, generation) - inference.weights))
