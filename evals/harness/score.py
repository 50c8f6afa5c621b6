"""Score checkpoints with lm-eval.

Each benchmark's scores and samples are stored as it finishes, and a benchmark already stored under the same fingerprint
is not run again; an interrupted one requests only the missing answers. A fingerprint covers what changes a score while
the weights stay the same: the task with its data, chat template, shots, precision, batch size, backend, length limits
and lm-eval itself. lm-eval run alone with the same settings gives the same scores. Benchmarks are resolved in
evals/harness/tasks.py, checkpoints in evals/harness/models.py and evals/harness/served_models.py.
"""

import contextlib
import logging
import random
import traceback
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import numpy as np

from evals.harness import answer_form as answers
from evals.harness import base_cache, fingerprints, offline, parts, prefixes, results
from evals.harness.models import Subject, Weights, opened
from evals.harness.resume import Memory
from evals.harness.tasks import running, tasks_of
from evals.harness.together import KIND, answer_together
from evals.skills import SKILLS, SUITE
from refinery.errors import UserError
from refinery.models.interface import BY_WEIGHTS
from refinery.models.local.devices import is_out_of_memory, release_memory
from refinery.models.local.reasoning import find_markers
from refinery.models.replies import OPENED, THOUGHTS
from refinery.models.tokens import opens_thoughts
from refinery.records import Example, Score, digest
from refinery.spec.sections import EvaluateSpec, SelectSpec
from refinery.store.store import Store
from refinery.versions import needed_by

BY_LIKELIHOOD = ("multiple_choice", "loglikelihood", "loglikelihood_rolling")


def evaluate(
    checkpoint: str,
    subject: Subject | str,
    benchmarks: Sequence[str],
    settings: EvaluateSpec | None = None,
    *,
    store: Store,
    heldout: Sequence[Example] | None = None,
    select: SelectSpec | None = None,
    judge: Any | None = None,
    progress: Callable[[str, int, int], None] | None = None,
    warn: Callable[[str], None] | None = None,
    sizes: Mapping[str, int] | None = None,
    list_open_skills: Callable[[Sequence[Score]], Collection[str]] | None = None,
) -> list[Score]:
    """Return every metric of one checkpoint on each benchmark, reusing stored scores.

    `checkpoint` names the weights in the store; `subject` is the model to evaluate, or the folder or hub id of weights
    to run in this process. `heldout` holds the source's rows and `select` says how to check their answers, for the
    benchmarks heldout and heldout_validation; `select.keep` splits the general benchmarks (evals/harness/parts.py).
    `judge` grades model-judged benchmarks (evals/harness/judging.py). `progress` receives (benchmark, requests
    answered, total); `warn` receives warnings, such as a benchmark's answer limit being reduced. Raises UserError
    before anything is scored if a benchmark does not exist, its data are unavailable, it would run code that the
    settings forbid, or it needs likelihoods that the subject cannot give.

    `sizes` maps a staged skill to the number of its first items that are scored at least; by default, those of a mean.
    `list_open_skills` receives the scores, and names the skills that a later call may extend: an engine that had to be
    started answers their other items before it ends (evals/harness/prefixes.py).
    """
    settings, select = settings or EvaluateSpec(), select or SelectSpec()
    model: Subject = Weights(subject, settings) if isinstance(subject, str) else subject
    standing = results.standing(store, checkpoint)
    latest = {score.benchmark: score.fingerprint for score in standing}
    asked = _Asked(settings, heldout, select, judge)
    scores = []
    with _explaining_memory(model), opened(model), results.Writer(store) as writer:
        asked.refuse(benchmarks, model)
        ready = deque(asked.ready(name, model, warn, (sizes or {}).get(name, parts.MEAN_ITEMS)) for name in benchmarks)
        scorer = _Scorer(checkpoint, model, settings, store, progress)
        staged = [each for each in ready if each.is_staged]
        with _as_lm_eval_alone(), offline.nothing_fetched(settings.run_code):
            scorer.answer_skills([each for each in ready if not each.find_in(standing)], standing)
        while ready:  # a benchmark's requests are freed once it is scored
            benchmark = ready.popleft()
            with _as_lm_eval_alone(), offline.nothing_fetched(settings.run_code):
                if not (found := benchmark.find_in(standing)):
                    found = scorer.score(benchmark, writer)
                elif latest[benchmark.name] != benchmark.fingerprint:
                    store.add_scores(found)  # the most recently requested evaluation counts
            scores += found
        if list_open_skills and getattr(model, "has_engine", False):
            names = list_open_skills(scores)
            with _as_lm_eval_alone(), offline.nothing_fetched(settings.run_code):
                scorer.answer_ahead([each for each in staged if each.name in names], scores)
    return scores


@dataclass(frozen=True)
class _Benchmark:
    name: str
    tasks: dict[str, Any]
    described: dict[str, Any]
    limit: int | None
    """Items of each task; for a staged skill exactly so many."""

    @property
    def is_staged(self) -> bool:
        return parts.STAGED in self.described

    @property
    def requests(self) -> list[Any]:
        """Those that lm-eval built last."""
        return [request for task in self.tasks.values() for request in task.instances]

    @cached_property
    def fingerprint(self) -> str:
        return digest(self.described)

    def find_in(self, scores: Sequence[Score]) -> list[Score]:
        """Return its scores if they are complete."""
        return [score for score in self.find_begun(scores) if not self.is_staged or score.n >= (self.limit or 0)]

    def find_begun(self, scores: Sequence[Score]) -> list[Score]:
        return [score for score in scores if (score.benchmark, score.fingerprint) == (self.name, self.fingerprint)]


@dataclass(frozen=True)
class _Scorer:
    """Runs benchmarks on one checkpoint."""

    checkpoint: str
    model: Subject
    settings: EvaluateSpec
    store: Store
    progress: Callable[[str, int, int], None] | None

    def answer_skills(self, benchmarks: Sequence[_Benchmark], stored: Sequence[Score]) -> None:
        """Generate the answers of the suite's skills together; `score` then finds them saved."""
        skills = [each for each in benchmarks if parts.whole(each.name) in SKILLS]
        requests = {self._open_notes(each): _list_requests(each, self.model) for each in skills}
        for notes, skill in zip(requests, skills, strict=True):
            if shorter := skill.find_begun(stored):
                with Memory(self.model.lm, notes) as memory:
                    prefixes.restore_prefix(self.store, shorter[0], skill.requests, memory)
            if (path := self._locate_ahead(skill)).exists():
                with Memory(self.model.lm, path) as ahead, Memory(self.model.lm, notes) as memory:
                    memory.copy_missing(ahead, KIND, skill.requests)
        if len(skills) > 1:
            answer_together(self.model.lm, requests, partial(self.progress, SUITE) if self.progress else None)

    def answer_ahead(self, skills: Sequence[_Benchmark], scores: Sequence[Score]) -> None:
        """Generate and save the answers to the items of staged skills that `scores` do not cover."""
        requests = {}
        for skill in skills:
            whole = _list_requests(replace(skill, limit=self.settings.get_limit(skill.name)), self.model)
            requests[self._locate_ahead(skill)] = whole[skill.find_in(scores)[0].n :]
        answer_together(self.model.lm, requests, partial(self.progress, "later stages") if self.progress else None)

    def _locate_ahead(self, skill: _Benchmark) -> Path:
        folder = prefixes.locate_answers_ahead(self.store, self.checkpoint)
        return folder / f"{digest([skill.name, skill.fingerprint])}.jsonl"

    def score(self, benchmark: _Benchmark, writer: results.Writer) -> list[Score]:
        name, tasks, model, notes = benchmark.name, benchmark.tasks, self.model, self._open_notes(benchmark)
        with Memory(model.lm, notes, partial(self.progress, name) if self.progress else None) as lm:
            raw = _run(lm, tasks, model, self.settings.model_copy(update={"limit": benchmark.limit}))
        if _is_shared(self.checkpoint, name, model, self.settings):
            base_cache.share_answers(notes)
        described: dict[str, Any] = benchmark.described | {
            "prompts_cut": fingerprints.prompts_cut(tasks, model),
            "own_max_tokens": fingerprints.shortened(tasks),
        }
        described |= {"weights": model.stored} if model.stored else {}
        described |= (next(iter(tasks.values())).config.metadata or {}).get("told", {})
        if name.endswith((".yaml", ".yml")) and len(tasks) == 1:
            described["called"] = next(iter(tasks))
        found, samples = results.rows(raw, self.checkpoint, name, benchmark.fingerprint, described)
        marks = list(answers.mark_cut_answers(raw, tasks, lm, samples))
        if benchmark.is_staged:
            marks = [mark for mark in marks if mark.metric != "cut"]  # each of its answers has that row
            marks += prefixes.list_lengths(samples, benchmark.requests, lm)
        samples += marks
        writer.add([*found, *answers.told(raw, tasks, lm, found[0], described["primary_metric"])], samples, notes)
        return found

    def _open_notes(self, benchmark: _Benchmark) -> Path:
        """Return the benchmark's resume file, begun with the answers that other specs have of a base model."""
        name = digest([self.checkpoint, benchmark.name, benchmark.fingerprint])
        notes = self.store.path.parent / "evaluating" / f"{name}.jsonl"
        if _is_shared(self.checkpoint, benchmark.name, self.model, self.settings):
            base_cache.restore_answers(notes)
        return notes


@contextlib.contextmanager
def _explaining_memory(subject: Subject) -> Iterator[None]:
    """Batches have shrunk to one item by the time that this error arrives."""
    try:
        yield
    except Exception as error:
        if not is_out_of_memory(error):
            raise
        traceback.clear_frames(error.__traceback__)
        release_memory()
        narrower = ""
        if subject.dtype == "float32":
            narrower = "set `dtype: bfloat16` in evaluate (and as `save_dtype`, if a small update needs float32), "
        cure = f"{narrower}end other programs on the GPU, or evaluate on a larger one; the answers so far are kept"
        raise UserError(f"{subject.place}: out of memory in evaluation, whatever evaluate.batch_size; {cure}") from None


def _is_shared(checkpoint: str, benchmark: str, subject: Subject, settings: EvaluateSpec) -> bool:
    """Whether other specs may reuse the answers. Only a base model is named by the digest of its weights; answers to
    the user's own rows stay in the run's folder."""
    name = parts.whole(benchmark)
    public = name in settings.general and name not in settings.own and not name.startswith("heldout")
    return public and checkpoint.startswith(BY_WEIGHTS) and isinstance(subject, Weights)


def check(
    benchmarks: Sequence[str],
    subject: Subject,
    settings: EvaluateSpec,
    heldout: Sequence[Example] | None = None,
    select: SelectSpec | None = None,
    judge: Any | None = None,
) -> None:
    """Raise UserError if a benchmark needs likelihoods that the subject cannot give. Loads no weights and sends no
    requests."""
    _Asked(settings, heldout, select or SelectSpec(), judge).refuse(benchmarks, subject)


def likelihood_benchmarks(
    benchmarks: Sequence[str],
    settings: EvaluateSpec,
    heldout: Sequence[Example] | None = None,
    select: SelectSpec | None = None,
    judge: Any | None = None,
) -> list[str]:
    """Return the benchmarks that need log-likelihoods. Loads their data, and no weights."""
    return _Asked(settings, heldout, select or SelectSpec(), judge).needing_likelihoods(benchmarks)


class _Asked:
    """The settings and data needed to turn benchmark names into tasks."""

    def __init__(self, settings: EvaluateSpec, heldout: Sequence[Example] | None, select: SelectSpec, judge: Any):
        self._settings, self._rest = settings, (heldout, select, judge)
        self._parted = [name for name in settings.general if select.sets_items_aside and name not in SKILLS]

    def tasks(self, benchmark: str) -> dict[str, Any]:
        whole = parts.whole(benchmark)
        tasks = tasks_of(benchmark if whole in SKILLS else whole, self._settings, *self._rest)  # a skill has a reserve
        return parts.part(benchmark, tasks) if whole in self._parted else tasks

    def ready(self, benchmark: str, subject: Subject, warn: Callable[[str], None] | None, size: int) -> _Benchmark:
        """`size`: the items to ask if it is a staged skill."""
        limit = self._settings.get_limit(parts.whole(benchmark))
        with _as_lm_eval_alone(), offline.nothing_fetched(self._settings.run_code):
            tasks = self.tasks(benchmark)
            is_shared = len(tasks) > 1 and isinstance(self._settings.limit, dict)
            if limit and is_shared:
                tasks = parts.share_limit(tasks, limit)
            fingerprints.limit_answers(parts.whole(benchmark), tasks, subject, self._settings)
            described = fingerprints.describe(tasks, subject, self._settings.model_copy(update={"limit": limit}))
        if parts.whole(benchmark) in self._parted:
            described["items"] = "final" if benchmark == parts.whole(benchmark) else "choosing"
        if warn and limit and len(tasks) > 1 and not is_shared:
            items = sum(min(limit, len(task.eval_docs)) for task in tasks.values())
            cure = f"`limit: {{{parts.whole(benchmark)}: N}}` sets their number in all"
            each = f"applies to each of its {len(tasks)} tasks: {items:,} items"
            warn(f"note: {benchmark}: `limit: {limit}` {each}; {cure}")
        if warn and (wanted := fingerprints.shortened(tasks)):
            ends = f"answers end at {described['max_tokens']} tokens, not at {wanted}"
            warn(f"warning: {benchmark}: {ends}: the model's context holds {subject.context} with the prompt")
        if benchmark not in SKILLS or self._settings.skill_items != parts.STAGED:
            return _Benchmark(benchmark, tasks, described, limit)
        size = min(size, limit or size, len(tasks[benchmark].eval_docs))
        return _Benchmark(benchmark, tasks, described | {parts.STAGED: True}, size)

    def needing_likelihoods(self, benchmarks: Sequence[str]) -> list[str]:
        with _as_lm_eval_alone(), offline.nothing_fetched(self._settings.run_code):
            return [name for name in benchmarks if _by_likelihood(self.tasks(name))]

    def refuse(self, benchmarks: Sequence[str], subject: Subject) -> None:
        """Raise UserError listing the benchmarks that need likelihoods, if the subject gives none."""
        if not subject.scores_text and (wanting := self.needing_likelihoods(benchmarks)):
            raise UserError(
                f"{subject.place}: it gives no likelihoods of a prompt, which {', '.join(wanting)} need: leave them "
                "out, or say how it gives them with likelihood: prompt_logprobs (vLLM) or echo"
            )


def _by_likelihood(tasks: Mapping[str, Any]) -> bool:
    return any(task.OUTPUT_TYPE in BY_LIKELIHOOD for task in tasks.values())


def _thinks_first(subject: Subject) -> bool:
    template = subject.chat_template or ""
    return subject.tokenizer is not None and bool(THOUGHTS.search(template)) and opens_thoughts(subject.tokenizer)


def _list_requests(benchmark: _Benchmark, subject: Subject) -> list[Any]:
    """Return the requests that `_run` will make."""
    tasks = benchmark.tasks
    template = subject.chat_template if fingerprints.chats(tasks) else None
    render = subject.lm.apply_chat_template if template is not None else None
    with running(tasks, template, template is not None and _thinks_first(subject)):
        for task in tasks.values():
            task.build_all_requests(
                limit=benchmark.limit, apply_chat_template=bool(render), fewshot_as_multiturn=True, chat_template=render
            )
    return [request for request in benchmark.requests for _ in range(request.repeats)]


@dataclass(frozen=True)
class _PastThoughts:
    """An lm-eval model that closes a prompt's reasoning block before it ranks choices, since no answer stands there."""

    lm: Any
    closing: str

    def __getattr__(self, name: str) -> Any:
        return getattr(self.lm, name)

    def loglikelihood(self, requests: Sequence[Any]) -> Any:
        closed = []
        for request in requests:
            prompt, choice = request.args
            ending = self.closing if OPENED.search(prompt) else ""
            closed.append(replace(request, arguments=(prompt + ending, choice)))
        return self.lm.loglikelihood(closed)


def _run(lm: Any, tasks: dict[str, Any], subject: Subject, settings: EvaluateSpec) -> dict[str, Any]:
    from lm_eval.evaluator import evaluate as lm_evaluate

    template = subject.chat_template if fingerprints.chats(tasks) else None
    thinks_first = template is not None and _thinks_first(subject)
    markers = find_markers(subject.tokenizer) if thinks_first else None
    with running(tasks, template, thinks_first):
        return lm_evaluate(
            _PastThoughts(lm, markers.closing) if markers else lm,
            {"tasks": tasks},
            limit=settings.limit,
            bootstrap_iters=0,  # intervals are ours
            apply_chat_template=template is not None,
            fewshot_as_multiturn=True,
            confirm_run_unsafe_code=bool(settings.run_code),
        )


@contextlib.contextmanager
def _as_lm_eval_alone() -> Iterator[None]:
    """Use the random seeds of `lm_eval`'s command line, silence its output, and render templates in a sandbox.

    lm-eval renders a task file's Jinja templates unsandboxed, so any of them could run code.
    """
    from jinja2.sandbox import SandboxedEnvironment

    with needed_by("evaluation"):
        import torch
        from lm_eval import utils
        from lm_eval.api import model, task
        from lm_eval.models import huggingface

        from evals.harness import inprocess
    for name in ("lm_eval", "transformers.tokenization_utils_base"):  # the latter warns of long prompts
        logging.getLogger(name).setLevel(logging.ERROR)
    places: tuple[Any, ...] = (model, task, huggingface, inprocess)
    before = [place.tqdm for place in places], utils.env, random.getstate(), np.random.get_state()
    sandbox = SandboxedEnvironment(undefined=utils.env.undefined, keep_trailing_newline=True)
    sandbox.filters |= utils.env.filters
    utils.env = sandbox
    for place, bar in zip(places, before[0], strict=True):
        place.tqdm = lambda *args, bar=bar, **options: bar(*args, **options | {"disable": True})
    random.seed(0)
    np.random.seed(1234)
    try:
        with torch.random.fork_rng():
            torch.manual_seed(1234)
            yield
    finally:
        for place, bar in zip(places, before[0], strict=True):
            place.tqdm = bar
        utils.env = before[1]
        random.setstate(before[2])
        np.random.set_state(before[3])
