"""Check that a spec's training and evaluation fit the machine, before any row is refined. Loads no weights."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any

from refinery.data.sources import read_source
from refinery.errors import UserError
from refinery.models.local.devices import Machine, find_machine, format_bytes, free_memory, using_device
from refinery.models.tokens import context_of
from refinery.params import marked
from refinery.plan.doctor_models import Finding
from refinery.plan.outlines import JobOutline
from refinery.spec import catalog
from refinery.spec.spec import Point, Spec
from refinery.store.store import Store
from refinery.versions import needed_by
from trainers import data
from trainers.job import Course, TrainJob, parent
from trainers.memory.estimate import estimate_inference
from trainers.memory.fitting import Fitting, Workload, advise, choose_settings, fits, format_settings, usable_memory
from trainers.memory.inference import choose_inference, may_score_in_float32
from trainers.params import TrainParams

SAMPLE = 256
"""Rows of a source whose lengths stand in for those of rows that are not refined yet."""
STAGES = ("refine", "train", "evaluate")


Work = Sequence[tuple[Point, Sequence[JobOutline]]]
"""Each point of a matrix with the training runs that are still to do."""


class Samples:
    """Workloads of a spec's methods, from the first rows of the source that their data come from."""

    def __init__(self, spec: Spec):
        self.spec = spec
        self._courses: dict[tuple[str, int], Course] = {}
        self._lengths: dict[tuple[str, int, int], list[int]] = {}

    @cached_property
    def shapes(self) -> tuple[Any, Any]:
        """The model's tokenizer and skeleton. Raises UserError if they cannot be loaded."""
        return self.spec.model_ref.load_shapes()

    def list_workloads(self, jobs: Sequence[JobOutline]) -> list[Workload]:
        """Seeds need the same memory, so one stands for all."""
        distinct = {(job.name, repr(job.params)): job for job in jobs}
        return list(filter(None, map(self._workload, distinct.values())))

    def _workload(self, pending: JobOutline) -> Workload | None:
        """None if the method trains nothing."""
        spec, params, method = self.spec, pending.params, pending.method
        teacher = spec.served_teacher(getattr(getattr(params, "teacher", None), "model", ""))
        job = TrainJob(pending.name, method.method, params, 0, spec.model, [], "", Path(), "", teacher_server=teacher)
        if (derived := catalog.method(method.method)).change:
            if params.init:
                return None
            job = parent(job, derived.AFTER)
        step, model = pending.data, self.shapes[1]
        while step in spec.graph:
            step = spec.graph[step].upstream[0]
        key = step, min(params.max_length, context_of(model.config) or params.max_length)
        if key not in self._courses:
            self._courses[key] = Course(self._tokenise(*key), 1, [], {})
        named = [(path[0], name) for path, name in marked(params, "step") if name in spec.graph]
        others = {str(parameter): self._foresee_lengths(name, key[1]) for parameter, name in named}
        return Workload(job, replace(self._courses[key], other_lengths=others), model)

    def _foresee_lengths(self, name: str, max_length: int, limit: int = 0) -> list[int]:
        """Return the tokens of a step's rows, before they exist. `limit`: of the answers that a later step writes."""
        if step := self.spec.graph.get(name):
            limit = limit or getattr(step.params, "max_tokens", 0)
            return [length for source in step.upstream for length in self._foresee_lengths(source, max_length, limit)]
        if (name, max_length, limit) not in self._lengths:
            rows = self._tokenise(name, max_length, answered=not limit).rows
            self._lengths[name, max_length, limit] = [min(max_length, row.tokens + limit) for row in rows]
        return self._lengths[name, max_length, limit]

    def _tokenise(self, name: str, max_length: int, *, answered: bool = True) -> data.Prepared:
        source = self.spec.all_sources[name]
        try:
            outcomes = read_source(source.model_copy(update={"limit": min(source.limit or SAMPLE, SAMPLE)}))
            examples = [outcome.example for outcome in outcomes if outcome.example]
            return data.prepare(examples, self.shapes[0], max_length=max_length, answered=answered)
        except UserError:  # such as prompts without answers: assume the longest row that is allowed
            half = [0] * (max_length // 2)
            return data.Prepared([data.Row("", half, half, [])], Counter(), {}, data.Ending("", "", 0))


def check_memory(
    spec: Spec, work: Work, store: Store | None, stages: Sequence[str] = STAGES, processes: int | None = None
) -> Iterator[Finding]:
    """Yield findings on what these stages still have to do. A finding fails if weights and optimiser state alone
    exceed a GPU, or the smallest estimate a container's limit, where the process would be ended without a word. What is
    merely tight is a warning, since activations are estimated and a host can swap."""
    with using_device(spec.device), needed_by("training and evaluation"):
        for point, pending in work:
            evaluates = "evaluate" in stages and _evaluates_here(point.spec, store)
            if not pending and not evaluates:
                continue
            machine, samples = training_machine(processes), Samples(point.spec)
            try:
                findings = [*_training(samples, pending, machine)]
                findings += _evaluation(samples, pending, replace(machine, count=1)) if evaluates else []
            except UserError as error:  # the stage that needs the model reports it
                findings = [Finding("warn", "memory", f"memory is not estimated: {error}")]
            for finding in findings:
                yield replace(finding, message=f"{point.label}: {finding.message}") if point.keys else finding


def training_machine(processes: int | None = None) -> Machine:
    """This machine, with as many GPUs as training may use."""
    import torch

    machine = find_machine()
    return replace(machine, count=processes or torch.cuda.device_count()) if machine.device == "cuda" else machine


def sharing_processes(methods: Sequence[TrainParams], most: int) -> int:
    """Return the largest number of processes, up to `most`, that can share the steps of all these methods."""
    return next(count for count in range(most, 0, -1) if all(params.shared_by(count) for params in methods))


def _training(samples: Samples, pending: Sequence[JobOutline], machine: Machine) -> Iterator[Finding]:
    count = sharing_processes([each.params for each in pending if not each.is_rewriter], machine.count)
    for is_rewriter in (True, False):
        group = [each for each in pending if each.is_rewriter == is_rewriter]
        yield from _judge_training(samples.list_workloads(group), replace(machine, count=1 if is_rewriter else count))


def _judge_training(workloads: Sequence[Workload], machine: Machine) -> Iterator[Finding]:
    choices: list[tuple[Workload, Fitting, int]] = []
    for workload in workloads:
        chosen = choose_settings(workload, machine)
        assert chosen is not None
        choices.append((workload, chosen, usable_memory(workload.job, machine)))
    choices.sort(key=lambda choice: -choice[1].memory)
    tight = [(workload, chosen, usable) for workload, chosen, usable in choices if not fits(chosen.memory, usable)]
    if tight:
        names = ", ".join(dict.fromkeys(workload.job.name for workload, _, _ in tight))
        cannot = _is_certain(tight[0][0].model, machine) and any(
            (each.memory if machine.is_limited else each.resident) > usable for _, each, usable in tight
        )
        verdict = "does not fit" if cannot else "may not fit"
        message = f"training {names} needs about {format_bytes(tight[0][1].memory)} of memory and {verdict} {machine}"
        cure = advise([workload for workload, _, _ in tight], machine)
        yield Finding("fail" if cannot else "warn", "memory", message, cure)
    elif choices:
        needed = choices[0][1]
        yield Finding("ok", "memory", f"training needs about {format_bytes(needed.memory)} and fits {machine}")
        if machine.count == 1 and (free := free_memory(machine.device)) is not None and free < needed.resident:
            message = f"other programs leave {format_bytes(free)} of the GPU's memory free, too little for training"
            yield Finding("warn", "memory", message, "end them before the train stage begins")


def _is_certain(model: Any, machine: Machine) -> bool:
    """Whether exceeding the memory must fail. A checkpoint that is stored quantised may be smaller than its shapes."""
    is_bounded = machine.device == "cuda" or machine.is_limited
    return is_bounded and getattr(model.config, "quantization_config", None) is None


def _evaluates_here(spec: Spec, store: Store | None) -> bool:
    """Whether the model is evaluated in this process, and has not been before."""
    if spec.evaluate is None or spec.evaluate.backend != "transformers":
        return False
    rows = store.checkpoints() if store else []
    bases = [row["fingerprint"] for row in rows if row["role"] == "base" and row["params"].get("model") == spec.model]
    return not (store and any(store.scores(base) for base in bases))


def _evaluation(samples: Samples, pending: Sequence[JobOutline], machine: Machine) -> Iterator[Finding]:
    """Batches shrink to one item, so only that has to fit."""
    spec = samples.spec
    assert spec.evaluate is not None
    dtype, model = spec.evaluate.dtype, samples.shapes[1]
    narrow = machine.resolve_dtype(dtype) != "float32"
    tokens = min(2 * spec.evaluate.max_tokens, context_of(model.config) or 1 << 30)
    needed = estimate_inference(model, 1, tokens, narrow=narrow, bits=spec.evaluate.bits)
    message = f"evaluation needs about {format_bytes(needed.total)} of memory"
    if needed.total <= machine.memory:
        wide = estimate_inference(model, 1, tokens, narrow=False).total
        may_widen = narrow and may_score_in_float32(spec, (each.params for each in pending))
        if may_widen:
            message += f", or {format_bytes(wide)} if a small update has to be scored in float32,"
        if may_widen and wide > machine.memory:
            cure = "train with `lora`, or leave this stage (`--stage evaluate`) to a larger machine"
            yield Finding("warn", "memory", f"{message} which does not fit {machine}", cure)
        else:
            yield Finding("ok", "memory", f"{message} and fits {machine}")
        return
    cannot = _is_certain(model, machine) and (machine.is_limited or needed.weights > machine.memory)
    cure = "take a smaller model, or leave this stage (`--stage evaluate`) to a larger GPU"
    better = choose_inference(model, tokens, machine)
    if machine.device == "cuda" and better.batch_size:
        cure = f"set `{format_settings(better.list_precision_keys() or {'dtype': 'bfloat16'})}` in evaluate"
    elif not narrow and needed.total // 2 <= machine.memory:
        cure = "set `dtype: bfloat16` in evaluate"
    yield Finding("fail" if cannot else "warn", "memory", f"{message} and does not fit {machine}", cure)
