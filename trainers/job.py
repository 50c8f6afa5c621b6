"""What is to be trained (`TrainJob`), its rows and steps (`Course`), and what a method builds its trainer from (`Run`).

Nothing here imports torch.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from refinery.models.files.chat_template import PLAIN
from refinery.models.settings import ModelSpec
from refinery.models.tokens import context_of
from refinery.models.weights import resolve
from refinery.params import marked
from refinery.records import Example, digest
from refinery.spec.catalog import METHODS, module
from trainers import data
from trainers.data import Prepared
from trainers.params import WATCHING, TrainParams

if TYPE_CHECKING:
    from refinery.store.store import Store

Role = Literal["final", "tuning", "stage", "part", "rewriter"]
"""stage: another training goes on from these weights. part: another is made of them, as wise_ft is of sft. rewriter:
they write data for another model."""

Progress = Callable[[int, int, float], None]
"""Called after each optimiser step with (step, steps in all, loss)."""


@dataclass(frozen=True)
class TrainJob:
    """One set of weights to make."""

    name: str
    """The method's name in the spec; not part of the identity."""
    method: str
    """A file name under trainers/methods."""
    params: Any
    """An instance of that file's Params, whose base is TrainParams."""
    seed: int
    """Varies the order of rows, the rollouts and the adapters' first weights."""
    model: str
    """The weights to start from: "lab" or its sisters, a folder or a hub id."""
    examples: Sequence[Example]
    """The rows; `response` is what is learnt."""
    data_fingerprint: str
    """The step that the rows come from."""
    out: Path
    """The folder of all checkpoints; this one stands in it under its fingerprint."""
    base_identity: str
    """Digest of the weights to start from (refinery.models.identity)."""
    store: "Store | None" = None
    run_id: str = ""
    role: Role = "final"
    revision: str | None = None
    trust_remote_code: bool = False
    origin: str = ""
    """In a later stage, the model that the first one began with: it has the tokenizer and shapes of all of them."""
    extra: Mapping[str, Sequence[Example]] = field(default_factory=dict)
    """Further rows, by the parameter that names their step or source (a StepName: `replay`, `prompts`); `heldout` are
    rows that a rewriter is measured on (trainers/rl/kept_answers.py)."""
    teacher_identity: str = ""
    """Digest of another model's weights, where that teaches (`teacher: {model: ...}`)."""
    teacher_server: ModelSpec | None = None
    """How that one is reached, where it is served."""
    chat_template_kwargs: Mapping[str, Any] = field(default_factory=dict)
    """Switches of the model's chat template."""
    next_stop: float | None = None
    """The `stop_after` of a longer training that will go on where this one stops."""

    @property
    def load_options(self) -> dict[str, Any]:
        return {"revision": self.revision, "trust_remote_code": self.trust_remote_code}


def rows_digest(examples: Sequence[Example]) -> str:
    """Digest of the rows themselves: a step whose failed rows were asked again keeps its fingerprint, not its rows."""
    return digest([[e.id, e.prompt, e.answer, e.response, e.meta] for e in examples])


def configuration(job: TrainJob) -> dict[str, Any]:
    """All that shapes the weights. Two jobs with the same configuration are the same training; how often it is saved
    and probed on the way is not part of it, nor what the step is called whose rows come along."""
    named = {str(path[0]) for path, _ in marked(job.params, "step")}
    shaping = job.params.shaping() | ({"teacher": job.teacher_identity} if job.teacher_identity else {})
    found = {
        "method": job.method,
        "method_version": module(METHODS, job.method).VERSION,
        "params": {key: value for key, value in shaping.items() if key not in named},
        "seed": job.seed,
        "data": job.data_fingerprint,
        "rows_digest": rows_digest(job.examples),
        "base": job.base_identity,
    }
    found |= {"chat_template_kwargs": dict(job.chat_template_kwargs)} if job.chat_template_kwargs else {}
    extra = {name: rows_digest(job.extra[name]) for name in sorted(named - WATCHING)}
    return {**found, "extra": extra} if extra else found


def fingerprint(job: TrainJob) -> str:
    """The checkpoint's name: the digest of its configuration."""
    return digest(configuration(job))


def directory(job: TrainJob) -> Path:
    return job.out / fingerprint(job)


def parent(job: TrainJob, method: str) -> TrainJob:
    """The training whose weights `job` changes (wise_ft, fapm): that method with the job's shared parameters."""
    shared = {name: getattr(job.params, name) for name in TrainParams.model_fields}
    return replace(job, method=method, params=module(METHODS, method).Params(**shared), role="part")


def longer(job: TrainJob) -> TrainJob | None:
    """The training that goes on where `job` stops."""
    if job.next_stop is None:
        return None
    return replace(job, params=job.params.model_copy(update={"stop_after": job.next_stop}), next_stop=None)


@dataclass(frozen=True)
class Course:
    prepared: Prepared
    """Its rows are all that are trained on, replayed ones too."""
    steps: int
    """Optimiser steps."""
    places: list[int]
    """The row of every training sample, in order."""
    notes: dict[str, Any]
    """What the method wants the manifest to say of them."""
    told: list[str] = field(default_factory=list)
    """What a person should know before training: rows that are left out, answers that are not learnt."""

    def batch(self, step: int) -> list[str]:
        """The ids of the rows of optimiser step `step`, counted from 1."""
        size = len(self.places) // self.steps
        return [self.prepared.rows[place].id for place in self.places[(step - 1) * size : step * size]]

    def tokens(self) -> list[int]:
        """Tokens of each step's rows, prompts and answers together, without what is generated on the way."""
        size = len(self.places) // self.steps
        lengths = [row.tokens for row in self.prepared.rows]
        windows = (self.places[start : start + size] for start in range(0, len(self.places), size))
        return [sum(lengths[place] for place in window) for window in windows]


def course(job: TrainJob, tokenizer: Any) -> Course:
    """The job's rows and plan, by its method's own `prepare(job, tokenizer)` and `plan(job, prepared, tokenizer)` where
    it has them. Rows may be as long as `max_length` and the model's context. UserError where no row is left."""
    given, method = job, module(METHODS, job.method)
    longest = min(job.params.max_length, context_of(base_config(job)) or job.params.max_length)
    job = replace(job, params=job.params.model_copy(update={"max_length": longest}))
    params = job.params
    if hasattr(method, "prepare"):
        prepared = method.prepare(job, tokenizer)
    else:
        teacher_prompt = getattr(params, "teacher_prompt", None)
        prepared = data.prepare(learnt(job), tokenizer, max_length=params.max_length, teacher_prompt=teacher_prompt)
    notes: dict[str, Any] = {}
    if hasattr(method, "plan"):
        plan, notes = method.plan(job, prepared, tokenizer)
    else:
        plan = data.plan(prepared.rows, params, job.seed)
    return Course(replace(prepared, rows=plan.rows), plan.steps, plan.places, notes, _told(given, prepared, longest))


def base_config(job: TrainJob) -> Any:
    """The configuration of the model that is trained."""
    from transformers import AutoConfig

    place = resolve(job.origin or job.model)
    return AutoConfig.from_pretrained(place, revision=job.revision, trust_remote_code=job.trust_remote_code)


def learnt(job: TrainJob) -> Sequence[Example]:
    """The rows whose responses are learnt; with `turns: all`, one for each answer of the assistant."""
    return data.every_turn(job.examples) if job.params.turns == "all" else job.examples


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
        cure = "leave the thoughts out of them, or ask for thoughts (chat_template_kwargs)"
        found.append(f"{prepared.thinking:,} rows think, where the chat template has the model answer at once: {cure}")
    talks = sum(any(turn["role"] == "assistant" for turn in example.prompt) for example in job.examples)
    if talks and job.params.turns == "last" and prepared.rows[0].answer and not prepared.rows[0].rejected:
        found.append(f"{talks:,} rows have several answers; the last turn is learnt, with `turns: all` every one")
    return found


@dataclass
class Run:
    """One job under way, as a method's `build` gets it."""

    job: TrainJob
    model: Any
    """The base model, this run's own to change."""
    tokenizer: Any
    course: Course
    arguments: dict[str, Any]
    """Keyword arguments of transformers.TrainingArguments that every method shares."""
    adapter: Any = None
    """A peft.LoraConfig, or None where every weight is trained."""
    notes: dict[str, Any] = field(default_factory=dict)
    """Whatever else the manifest should say."""

    @property
    def prepared(self) -> Prepared:
        return self.course.prepared

    @property
    def last_step(self) -> int:
        """The optimiser step after which it ends."""
        return self.job.params.last_step(self.course.steps)

    @property
    def places(self) -> list[int]:
        """The row of every training sample, in order: steps x batch_size places in `prepared.rows`."""
        return self.course.places


class Diverged(Exception):
    """The training is of no use any more. `since`: the first step that went wrong; `step`: that at which it showed."""

    def __init__(self, words: str, step: int, since: int):
        super().__init__(words)
        self.step, self.since = step, since
