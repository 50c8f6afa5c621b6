"""Resolve a benchmark's name or file to lm-eval tasks that are ready to run.

A task is one of lm-eval's own, one of ours (evals/benchmarks), or a user's file, which runs no code unless allowed.
"""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Any

from evals.benchmarks._tasks import Changed
from evals.harness import fingerprints, offline, parts
from refinery.errors import UserError, did_you_mean
from refinery.models.replies import THOUGHTS, without_thinking
from refinery.records import Example
from refinery.spec import catalog, task_files
from refinery.spec.plugins import digest_code
from refinery.spec.sections import EvaluateSpec, SelectSpec
from refinery.versions import needed_by


def tasks_of(
    benchmark: str, settings: EvaluateSpec, heldout: Sequence[Example] | None, select: SelectSpec, judge: Any
) -> dict[str, Any]:
    """The lm-eval tasks of one benchmark: one, or several where it is a group such as mmlu."""
    if benchmark.endswith((".yaml", ".yml")):
        return _load_file(benchmark, settings.allow_code)
    module = "own" if benchmark in settings.own else catalog.benchmarks().get(parts.whole(benchmark))
    source = benchmark if module is None else catalog.benchmark(module).task(
        benchmark, settings=settings, examples=heldout, select=select, judge=judge
    )  # fmt: skip
    if isinstance(source, dict | list):
        configs = source if isinstance(source, list) else [source]
        tasks = {config["task"]: _configured(config) for config in configs}
    else:
        tasks = _load(str(source), named=isinstance(source, str))
    if module is not None and (code := digest_code(catalog.benchmark(module).module)):
        for task in tasks.values():
            task.plugin_code = code
    if any(getattr(task, "UNSAFE_CODE", False) for task in tasks.values()):
        _may_run_code(benchmark, settings)
    return tasks


def _may_run_code(benchmark: str, settings: EvaluateSpec) -> None:
    """Only HumanEval's and MBPP's families are known to run their programs through `code_eval` alone."""
    known = benchmark.startswith(("humaneval", "mbpp"))
    if not settings.run_code or not (known or settings.run_code == "unsandboxed"):
        mode = "true" if known else "unsandboxed"
        raise UserError(f"benchmark {benchmark} runs code that the model writes: evaluate.run_code: {mode} lets it")


def _load_file(path: str, allow_code: bool) -> dict[str, Any]:
    if wrong := task_files.mistakes(Path(path), allow_code):
        raise UserError(wrong[0])
    if not allow_code:
        _refuse_metric_scripts(Path(path))
    return _load(path, named=False)


@lru_cache(maxsize=64)
def _load(source: str, named: bool) -> dict[str, Any]:
    """Load tasks by lm-eval name (`named`) or from a file; cached for the next checkpoint."""
    manager = _index() if named else _manager(include_defaults=False)
    try:
        with offline.loading():
            tasks = manager.load([source])["tasks"]
    except KeyError:
        known = [*catalog.benchmarks(), *_index().all_tasks]
        raise UserError(f"there is no benchmark {source}{did_you_mean(source, known)}") from None
    except (OSError, ImportError) as error:
        raise _explain_failure(source, error) from error
    for task in tasks.values():
        _prepare(task)
    return tasks


def _explain_failure(task: str, error: OSError | ImportError) -> UserError:
    cause = str(error).strip().splitlines()[0]
    if isinstance(error, ImportError):
        return UserError(f"benchmark {task}: {cause}")
    cause = cause.partition(": LocalEntryNotFoundError")[0].removesuffix(".")  # the rest is about the cache
    cure = "reach the hub, or name the folder of a local copy as `evaluate.data` (`--data` for `refinery eval`)"
    return UserError(f"benchmark {task}: {cause}; {cure}")


def _prepare(task: Any) -> None:
    """Prepare a task as lm-eval's entry point does, and add a filter that strips reasoning from answers."""
    if task.get_config("num_fewshot") is None:
        task.set_config(key="num_fewshot", value=0)
    task.own_limit = fingerprints.max_tokens(task)
    if task.OUTPUT_TYPE == "generate_until":
        until = (task.get_config("generation_kwargs") or {}).get("until") or []
        task.until = [until] if isinstance(until, str) else list(until)
        task.answers = Answers(task.until, keeps_reasoning=getattr(task, "reasoning", "") == "scored")
        for each in task._filters:
            each.filters.insert(0, task.answers)


@dataclass
class Answers:
    """The first lm-eval filter: keeps the text after the model's reasoning, up to a stop string."""

    until: list[str]
    thinks_first: bool = False
    """The prompts end by opening a reasoning block."""
    whole: bool = False
    """Stop strings were not applied during generation."""
    keeps_reasoning: bool = False

    def __call__(self) -> Answers:
        """lm-eval makes its filters anew for each use."""
        return self

    def apply(self, found: Sequence[Sequence[str]], _: Any) -> list[list[str]]:
        return [[self.of(text) for text in each] for each in found]

    def of(self, text: str) -> str:
        if self.keeps_reasoning:
            return text
        said = without_thinking(text, self.thinks_first)
        if said == text and not self.whole:
            return text
        said = said if said == text else said.lstrip()
        for end in filter(None, self.until):
            said = said.partition(end)[0]
        return said


@contextmanager
def running(tasks: Mapping[str, Any], template: str | None, thinks_first: bool = False) -> Iterator[None]:
    """Set up the tasks for one checkpoint. Few-shot examples are drawn the same way for every checkpoint. If the chat
    `template` enables reasoning, stop strings are off during generation, since the reasoning may contain them.
    `thinks_first`: the prompts end by opening a reasoning block."""
    thinks = bool(template and THOUGHTS.search(template))
    written = [task for task in tasks.values() if thinks and getattr(task, "until", None)]
    before = [task.get_config("generation_kwargs")["until"] for task in written]
    for task in tasks.values():
        task.set_fewshot_seed(seed=1234)
        if hasattr(task, "answers"):
            task.answers.thinks_first, task.answers.whole = thinks_first, thinks
    for task in written:
        task.set_config(key="generation_kwargs", value={"until": []}, update=True)
    try:
        yield
    finally:  # a task is kept for the next checkpoint
        for task, until in zip(written, before, strict=True):
            task.set_config(key="generation_kwargs", value={"until": until}, update=True)


@lru_cache(maxsize=1)
def _index() -> Any:
    """lm-eval's own tasks; reading their 13,000 files takes some ten seconds, so only on demand."""
    return _manager(include_defaults=True)


def _manager(include_defaults: bool) -> Any:
    with needed_by("evaluation"):
        from lm_eval.tasks import TaskManager
    return TaskManager(include_defaults=include_defaults)


def _refuse_metric_scripts(path: Path) -> None:
    """Raise UserError for a metric that lm-eval does not know: it would load it as a script, from the hub or
    locally."""
    from lm_eval.api import metrics, registry
    from lm_eval.tasks._yaml_loader import load_yaml

    del metrics  # imported because that fills the registry
    for entry in load_yaml(path, resolve_func=False).get("metric_list") or []:
        if entry.get("metric") not in registry.metric_registry:
            raise UserError(
                f"{path}: lm-eval has no metric {entry.get('metric')!r} of its own, and a script needs allow_code"
            )


def _configured(config: dict[str, Any]) -> Any:
    """A task of ours (evals/benchmarks/_tasks.py). Items with a column `messages` are whole chats."""
    from lm_eval.api.task import ConfigurableTask

    class ChatTask(ConfigurableTask):
        def fewshot_context(self, doc: dict, *args: Any, chat_template: Callable | None = None, **options: Any) -> Any:
            if "messages" not in doc:
                return super().fewshot_context(doc, *args, chat_template=chat_template, **options)
            if chat_template is None:
                return "\n\n".join(turn["content"] for turn in doc["messages"]) + "\n\n"
            return chat_template(doc["messages"], **json.loads(doc.get("template_options") or "{}"))

        def construct_requests(self, doc: dict, *args: Any, **options: Any) -> Any:
            request = super().construct_requests(doc, *args, **options)
            if is_decided is not None:
                request.is_decided = lambda text: is_decided(doc, self.answers.of(text))
            return request

    config = dict(config)
    chat, primary, parses = config.pop("chat", True), config.pop("primary", ""), config.pop("parses", None)
    reasoning, is_decided = config.pop("reasoning", ""), config.pop("is_decided", None)
    try:
        with offline.loading():
            config = _as_lm_eval_has_it(config) if "include" in config else config
            config["metric_list"] = sorted(config["metric_list"], key=lambda each: each["metric"] != primary)
            task = ChatTask(config=config)
    except (OSError, ImportError) as error:
        raise _explain_failure(config["task"], error) from error
    task.chat, task.primary, task.parses, task.reasoning = chat, primary, parses, reasoning
    task.is_decided = is_decided
    _prepare(task)
    return task


def _as_lm_eval_has_it(config: dict[str, Any]) -> dict[str, Any]:
    """Load the lm-eval task file under `include` and override it with the other keys."""
    from lm_eval import tasks
    from lm_eval.tasks._yaml_loader import load_yaml

    theirs = load_yaml(Path(tasks.__file__).parent / config["include"])
    ours = {
        key: value.by(theirs.get(key)) if isinstance(value, Changed) else value
        for key, value in config.items()
        if key != "include"
    }
    merged = theirs | ours | {"metadata": {**theirs.get("metadata", {}), **ours.get("metadata", {})}}
    splits = merged["metadata"].get("splits")
    for key in ("training_split", "validation_split", "test_split", "fewshot_split") if splits else ():
        merged[key] = merged.get(key) if merged.get(key) in splits else None
    examples = merged.get("training_split") or merged.get("fewshot_split") or merged.get("fewshot_config")
    if splits and merged.get("num_fewshot") and not examples:  # else shots would come from the test items
        raise UserError(f"benchmark {config['task']}: {merged['num_fewshot']} shots need a file of train rows besides")
    return merged
