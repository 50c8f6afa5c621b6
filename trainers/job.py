"""What to train (`TrainJob`), its rows and steps (`Course`), and what a method builds its trainer from (`Run`).

Nothing here imports torch.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from refinery.data.turns import every_turn
from refinery.errors import UserError
from refinery.models.files.chat_template import PLAIN
from refinery.models.files.reference import ModelRef
from refinery.models.settings import ModelSpec
from refinery.models.tokens import context_of
from refinery.params import marked
from refinery.plan.outlines import Role
from refinery.records import Example, digest
from refinery.spec import catalog
from refinery.spec.plugins import describe_code
from trainers import data
from trainers.data import Prepared
from trainers.params import WATCHING, TrainParams

if TYPE_CHECKING:
    from refinery.store.store import Store


Progress = Callable[[int, int, float], None]
"""Called after each optimiser step with (step, total steps, loss)."""
MEASURED = 1000
"""Rows of another step whose lengths stand for all."""


@dataclass(frozen=True)
class TrainJob:
    """One set of weights to train."""

    name: str
    """The method's name in the spec; not part of the identity."""
    method: str
    """A file name under trainers/methods."""
    params: Any
    """An instance of that file's Params, whose base is TrainParams."""
    seed: int
    """Seeds the row order, the rollouts and the adapters' initial weights."""
    model: str
    """The weights to start from: "lab" or another shipped model, a folder or a hub id."""
    examples: Sequence[Example]
    """The rows; `response` is the training target."""
    data_fingerprint: str
    """The step that the rows come from."""
    out: Path
    """The parent folder of all checkpoints; this one's folder is named by its fingerprint."""
    base_identity: str
    """Digest of the weights to start from (refinery.models.identity)."""
    store: "Store | None" = None
    run_id: str = ""
    role: Role = "final"
    revision: str | None = None
    trust_remote_code: bool = False
    origin: str = ""
    """In a later stage, the first stage's starting model; all stages share its tokenizer and shapes."""
    extra: Mapping[str, Sequence[Example]] = field(default_factory=dict)
    """Extra rows, keyed by the parameter that names their step or source (a StepName: `replay`, `prompts`). `heldout`
    holds the rows on which a rewriter is measured (trainers/rl/kept_answers.py)."""
    teacher_identity: str = ""
    """Digest of a separate teacher's weights, if there is one (`teacher: {model: ...}`)."""
    teacher_server: ModelSpec | None = None
    """How to reach that teacher, if it is served."""
    chat_template_kwargs: Mapping[str, Any] = field(default_factory=dict)
    """Switches of the model's chat template."""
    next_stop: float | None = None
    """The `stop_after` of a longer training run that will resume from this one."""
    init_identity: str = ""
    """Digest of the weights that the parameter `init` names."""
    fast_paths: bool = True
    """False forces the code of transformers and TRL."""
    validation: Sequence[Example] = ()
    """For `schedule: until_learnt`, which otherwise reads training rows."""

    @cached_property
    def _rows_digests(self) -> tuple[str, str, dict[str, str]]:
        """Of `examples`, `validation` and `extra`. Other rows need another job: `replace` does not copy this."""
        extra = {name: rows_digest(rows) for name, rows in self.extra.items()}
        return rows_digest(self.examples), rows_digest(self.validation), extra

    @property
    def start(self) -> ModelRef:
        """The weights that training starts from: the spec's model, an earlier stage, or `init`."""
        return ModelRef(self.model, self.revision, self.trust_remote_code, self.chat_template_kwargs, self.fast_paths)

    @property
    def base(self) -> ModelRef:
        """The spec's model."""
        return replace(self.start, name=self.origin or self.model)


def rows_digest(examples: Sequence[Example]) -> str:
    """Return a digest of the rows themselves: retrying failed rows changes a step's rows, but not its fingerprint."""
    return digest([[e.id, e.prompt, e.answer, e.response, e.meta] for e in examples])


def configuration(job: TrainJob) -> dict[str, Any]:
    """Return everything that determines the weights. Two jobs with the same configuration are the same training run.
    Save and probe intervals are excluded, as are the names of the steps that supply extra rows."""
    named = {str(path[0]) for path, _ in marked(job.params, "step")}
    shaping = job.params.shaping() | ({"teacher": job.teacher_identity} if job.teacher_identity else {})
    shaping |= {"init": job.init_identity} if job.init_identity else {}
    examples_digest, validation_digest, extra_digests = job._rows_digests
    found = {
        "method": job.method,
        "method_version": catalog.method(job.method).VERSION,
        **describe_code(catalog.method(job.method).module),
        "params": {key: value for key, value in shaping.items() if key not in named},
        "seed": job.seed,
        "data": job.data_fingerprint,
        "rows_digest": examples_digest,
        "base": job.base_identity,
    }
    found |= {"chat_template_kwargs": dict(job.chat_template_kwargs)} if job.chat_template_kwargs else {}
    found |= {} if job.fast_paths else {"fast_paths": False}
    found |= {"validation": validation_digest} if job.validation else {}
    extra = {name: extra_digests[name] for name in sorted(named - WATCHING)}
    return {**found, "extra": extra} if extra else found


def fingerprint(job: TrainJob) -> str:
    """The checkpoint's name: the digest of its configuration."""
    return digest(configuration(job))


def directory(job: TrainJob) -> Path:
    return job.out / fingerprint(job)


def parent(job: TrainJob, method: str) -> TrainJob:
    """Return the job whose weights `job` modifies (wise_ft, fapm): `method` with the job's shared parameters."""
    shared = {name: getattr(job.params, name) for name in TrainParams.model_fields}
    return replace(job, method=method, params=catalog.method(method).Params(**shared), role="part")


def longer(job: TrainJob) -> TrainJob | None:
    """Return the job that resumes where `job` stops, or None."""
    if job.next_stop is None:
        return None
    return replace(job, params=job.params.model_copy(update={"stop_after": job.next_stop}), next_stop=None)


@dataclass(frozen=True)
class Course:
    prepared: Prepared
    """Holds all trained rows, including replayed ones."""
    steps: int
    """Optimiser steps."""
    places: list[int]
    """The row of every training sample, in order."""
    notes: dict[str, Any]
    """The method's entries for the manifest."""
    told: list[str] = field(default_factory=list)
    """Notes to show the user before training: dropped rows, answers that are not trained on."""
    other_lengths: dict[str, list[int]] = field(default_factory=dict)
    """For the memory estimate: tokens of the rows of other steps, by the parameter that names the step."""

    def batch(self, step: int) -> list[str]:
        """The ids of the rows of optimiser step `step`, counted from 1."""
        size = len(self.places) // self.steps
        return [self.prepared.rows[place].id for place in self.places[(step - 1) * size : step * size]]

    def tokens(self) -> list[int]:
        """Return each step's token count: prompts and answers, without generated tokens."""
        size = len(self.places) // self.steps
        lengths = [row.tokens for row in self.prepared.rows]
        windows = (self.places[start : start + size] for start in range(0, len(self.places), size))
        return [sum(lengths[place] for place in window) for window in windows]


def course(job: TrainJob, tokenizer: Any) -> Course:
    """Return the job's rows and plan, using the method's `prepare(job, tokenizer)` and `plan(job, prepared, tokenizer)`
    if it has them. Row length is limited by `max_length` and the model's context. Raises UserError if no row is
    left."""
    given, method = job, catalog.method(job.method)
    longest = min(job.params.max_length, context_of(base_config(job)) or job.params.max_length)
    job = replace(job, params=job.params.model_copy(update={"max_length": longest}))
    params = job.params
    if method.prepare:
        prepared = method.prepare(job, tokenizer)
    else:
        teacher_prompt = getattr(params, "teacher_prompt", None)
        prepared = data.prepare(learnt(job), tokenizer, max_length=params.max_length, teacher_prompt=teacher_prompt)
    notes: dict[str, Any] = {}
    if method.plan:
        plan, notes = method.plan(job, prepared, tokenizer)
    else:
        plan = data.plan(prepared.rows, params, job.seed)
    told, others = _told(given, prepared, longest), _measure_other_steps(job, tokenizer)
    return Course(replace(prepared, rows=plan.rows), plan.steps, plan.places, notes, told, others)


def _measure_other_steps(job: TrainJob, tokenizer: Any) -> dict[str, list[int]]:
    lengths = {}
    for name, examples in job.extra.items():
        with suppress(UserError):  # prompts without answers
            prepared = data.prepare(examples[:MEASURED], tokenizer, max_length=job.params.max_length)
            lengths[name] = [row.tokens for row in prepared.rows]
    return lengths


def base_config(job: TrainJob) -> Any:
    """The configuration of the model that is trained."""
    return job.base.load_config()


def learnt(job: TrainJob) -> Sequence[Example]:
    """Return the rows to train on; with `turns: all`, one per assistant turn."""
    return every_turn(job.examples) if job.params.turns == "all" else job.examples


def _told(job: TrainJob, prepared: Prepared, longest: int) -> list[str]:
    reasons = dict(prepared.dropped)
    total, found = len(prepared.rows) + sum(reasons.values()), []
    if prepared.prompts.get("chat_template", "").endswith(PLAIN):
        model, end = job.origin or job.model, prepared.ending.token
        found.append(f"{model} has no chat template: it learns an answer on the line after its question, and {end}")
    if job.teacher_server and (needed := job.params.words_needed(job.teacher_server)):
        found.append(needed)
    if long := reasons.pop("too_long", 0):
        limit = f"max_length {longest}" if longest == job.params.max_length else f"the model's context of {longest}"
        found.append(f"{long:,} of {total:,} rows are longer than {limit} and left out")
    if reasons:
        why = ", ".join(f"{reason} {count:,}" for reason, count in reasons.items())
        found.append(f"{sum(reasons.values()):,} of {total:,} rows cannot be used and are left out ({why})")
    if prepared.thinking:
        cure = "remove their reasoning, or turn reasoning on in `chat_template_kwargs`"
        found.append(f"{prepared.thinking:,} rows think, where the chat template has the model answer at once: {cure}")
    talks = sum(any(turn["role"] == "assistant" for turn in example.prompt) for example in job.examples)
    if talks and job.params.turns == "last" and prepared.rows[0].answer and not prepared.rows[0].rejected:
        found.append(f"{talks:,} rows have several answers; the last turn is learnt, with `turns: all` every one")
    return found


@dataclass
class Run:
    """A running job, as passed to a method's `build`."""

    job: TrainJob
    model: Any
    """The base model; this run may modify it."""
    tokenizer: Any
    course: Course
    arguments: dict[str, Any]
    """Keyword arguments of transformers.TrainingArguments that every method shares."""
    adapter: Any = None
    """A peft.LoraConfig, or None for full fine-tuning."""
    notes: dict[str, Any] = field(default_factory=dict)
    """Extra entries for the manifest."""

    @property
    def prepared(self) -> Prepared:
        return self.course.prepared

    @property
    def last_step(self) -> int:
        """The run's last optimiser step."""
        return self.job.params.last_step(self.course.steps)

    @property
    def places(self) -> list[int]:
        """The row of every training sample, in order: steps x batch_size indices into `prepared.rows`."""
        return self.course.places


def get_compute_dtype(run: Run) -> str:
    return "bfloat16" if run.arguments["bf16"] else "float16" if run.arguments.get("fp16") else "float32"


class Diverged(Exception):
    """Training diverged. `since`: the first bad step; `step`: the step at which it was detected."""

    def __init__(self, words: str, step: int, since: int):
        super().__init__(words)
        self.step, self.since = step, since
