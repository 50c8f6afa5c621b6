"""Shared by the benchmark files: three ways to define a task for evals/harness/score.py.

`builtin` is one of lm-eval's own tasks, on hub or local rows; `written` generates chat answers and scores them with a
function; `ranked` picks the most likely of several choices. Each returns an lm-eval task configuration with up to five
extra keys: `include` (an lm-eval task file, which the other keys override), `chat` (use the model's chat template, if
it has one), `primary` (the primary metric and filter), `parses` (maps (item, answer) to whether the rule can extract an
answer at all, right or wrong; it affects no score) and `reasoning` ("allowed": a thinking model gets tokens for it
beyond the limit; "scored": also, the scorer sees it). An item's `template_options`, in JSON, go to the chat template.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from evals.benchmarks._files import Rows
from evals.benchmarks._scoring import pass_at_k, steps
from refinery.checks import value_of
from refinery.errors import UserError
from refinery.models.replies import without_thinking
from refinery.records import Message, digest
from refinery.spec.sections import EvaluateSpec

Task = dict[str, Any]
"""An lm-eval task configuration."""
Score = Callable[[Mapping[str, Any], str], dict[str, float]]
"""Maps (item, answer) to metrics; the first is primary, and is 0 or 1."""

SAMPLED = {"do_sample": True, "temperature": 1.0, "top_p": 0.95}
"""Sampling settings for several answers per item, as in SDFT's pass@k (arXiv:2601.19897)."""


def builtin(
    file: str,
    name: str,
    settings: EvaluateSpec,
    rows: Mapping[str, Rows],
    *,
    chat: bool,
    primary: str = "",
    sampled: bool = False,
    **changes: Any,
) -> Task:
    """Configure the lm-eval task in `file`, a path relative to its tasks folder. `rows` by split, if any, replace the
    hub's. If the task supports several answers (`sampled`), `evaluate.samples` sets how many are sampled."""
    task: Task = {"include": file, "task": name, "chat": chat, "primary": primary, **changes}
    if (shots := settings.shots.get(name)) is not None:
        task["num_fewshot"] = shots
    if (samples := settings.samples.get(name, 1)) > 1:
        if not sampled:
            raise UserError(f"evaluate.samples: {name} takes one answer an item")
        task |= {"repeats": samples, "generation_kwargs": Changed(lambda old: old | SAMPLED)}
    return task | local(rows) if rows else task


@dataclass(frozen=True)
class Changed:
    """In a task with `include`: a function that transforms the value from lm-eval's file."""

    by: Callable[[Any], Any]


def local(rows: Mapping[str, Rows]) -> Task:
    """The keys that make a task read these rows, by split."""
    content = {split: list(some) for split, some in rows.items()}
    return {
        "dataset_path": None,
        "dataset_name": None,
        "dataset_kwargs": {},
        "custom_dataset": lambda **_: {split: dataset(some) for split, some in content.items()},
        "metadata": {"rows": digest(content), "splits": sorted(content)},
    }


def dataset(rows: Rows) -> Any:
    from datasets import Dataset

    return Dataset.from_list(rows)


@dataclass
class Scored:
    """lm-eval's `process_results` for generated answers: one answer's metrics, or the mean of several and pass@k."""

    score: Score
    samples: int = 1

    def __call__(self, doc: Mapping[str, Any], results: Sequence[Any]) -> dict[str, float]:
        if self.samples == 1:
            return self.score(doc, results[0])
        each = [self.score(doc, text) for text in results[0]]
        primary = next(iter(each[0]))
        right = sum(one[primary] == 1 for one in each)
        found = {metric: sum(one[metric] for one in each) / len(each) for metric in each[0]}
        return found | {f"pass@{k}": pass_at_k(len(each), right, k) for k in steps(self.samples)}


def item(messages: Sequence[Message], reference: str, **more: Any) -> dict[str, Any]:
    """Build an item of a generative task: its chat, the reference, and any other fields that scoring needs."""
    last = messages[-1]["content"]
    return {"messages": list(messages), "question": last, "reference": reference, **more}


def strip_reasoning(reference: str) -> str:
    """An answer is scored without its reasoning, so a reference that kept its own could never be matched."""
    said = without_thinking(reference)
    return reference if said == reference or not said.strip() else said.strip()


def written(
    name: str, items: Rows, score: Score, metrics: Sequence[str], settings: EvaluateSpec, **changes: Any
) -> Task:
    """Build a generation task from `items` (see `item`): one greedy answer each, or `evaluate.samples` sampled ones."""
    samples = settings.samples.get(name, 1)
    task: Task = {
        "task": name,
        "chat": True,
        "primary": metrics[0],
        "output_type": "generate_until",
        "test_split": "test",
        "doc_to_text": "question",
        "doc_to_target": "reference",
        "generation_kwargs": {"until": [], "do_sample": False},
        "process_results": Scored(score, samples),
        "num_fewshot": 0,
    }
    named = list(metrics)
    if samples > 1:
        task |= {"repeats": samples, "generation_kwargs": {"until": []} | SAMPLED}
        task["filter_list"] = [{"name": "none", "filter": [{"function": "custom", "filter_fn": every}]}]
        named += [f"pass@{k}" for k in steps(samples)]
    task["metric_list"] = [{"metric": each, "aggregation": "mean", "higher_is_better": True} for each in named]
    return _with_rows(task, items, changes)


FINDS = ("number", "boxed", "choice", "tool_call", "json", "json_fields")
"""The rules of refinery/checks that look for something an answer may lack."""


def finds(kind: str) -> Callable[[Mapping[str, Any], str], bool] | None:
    """Return the task's `parses` function for this rule, or None if the rule accepts any text."""
    return (lambda _, text: value_of(kind, text) is not None) if kind in FINDS else None


def every(answers: Any, _: Any) -> Any:
    """lm-eval's filter that keeps all answers to an item; its own keep the first."""
    return answers


def ranked(name: str, items: Rows, settings: EvaluateSpec, *, chat: bool = False, **changes: Any) -> Task:
    """Build a multiple-choice task. `items` have `question`, `choices` and `gold` (the correct index, from 0)."""
    if settings.samples.get(name, 1) > 1:
        raise UserError(f"evaluate.samples: {name} takes one answer an item")
    task: Task = {
        "task": name,
        "chat": chat,
        "primary": "acc",
        "output_type": "multiple_choice",
        "test_split": "test",
        "doc_to_text": "question",
        "doc_to_target": "gold",
        "doc_to_choice": "choices",
        "num_fewshot": 0,
        "metric_list": [
            {"metric": metric, "aggregation": "mean", "higher_is_better": True} for metric in ("acc", "acc_norm")
        ],
    }
    return _with_rows(task, items, changes)


def _with_rows(task: Task, items: Rows, changes: Mapping[str, Any]) -> Task:
    if not items:
        raise UserError(f"benchmark {task['task']}: its data hold no items")
    found = task | local({"test": items}) | dict(changes)
    return found | {"metadata": {"version": 1, "rows": digest(items), **changes.get("metadata", {})}}


def needs_data(name: str, dataset_name: str, origin: str) -> UserError:
    """Build the error for a benchmark that lm-eval lacks; it says where to get the files."""
    return UserError(
        f"benchmark {name} reads local files: put {origin} under evaluate.data, in the folder {dataset_name}"
    )
