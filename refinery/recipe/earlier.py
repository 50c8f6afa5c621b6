"""A second round: the tasks that a model of ours has learnt are rehearsed and tested again.

Their rows come from the store of the run that made the model, since the model's own folder may be published and holds
none. They are copied beside the new spec, which then does not depend on that run.

An adapter of ours is first merged into its base, as NAME_base beside the spec.
"""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from evals.benchmarks._conduct import CONDUCT
from evals.benchmarks.own import read_rows
from refinery.checks import KINDS
from refinery.data.sources import Reading
from refinery.errors import UserError
from refinery.files.outputs import write_output
from refinery.models import weights
from refinery.pipeline.stored_spec import stored_spec
from refinery.recipe.options import RowOptions
from refinery.recipe.outline import Block, Entry
from refinery.recipe.rows import survey_rows
from refinery.records import UNFINISHED, Example
from refinery.spec.auto.measures import choose_answer_tokens
from refinery.spec.auto.split import MAX_TEST
from refinery.spec.sections import EvaluateSpec
from refinery.spec.spec import Spec
from refinery.store.runs import RUNS
from refinery.store.store import Store
from trainers.data import spread
from trainers.named_paths import deliver_checkpoint, read_delivered

PREFIX, MIXED = "earlier_", "with_earlier"
NO_ROWS = "none"
RULE_KEYS = {"max_tokens", "manner", "replies"}
MAX_ROWS = 2000
"""Of each earlier task."""


@dataclass(frozen=True)
class EarlierTask:
    name: str
    trained: Sequence[Example]
    tested: Sequence[Example]
    """Empty if no rule can mark its answers."""
    rule: dict[str, Any]
    """Keys of its benchmark."""


def find_earlier_tasks(model: str, given: str | None = None) -> list[EarlierTask]:
    """Empty for a model that Refinery did not train. `given`: a file of its rows, or NO_ROWS. Raises UserError if
    Refinery trained it, and the rows cannot be found."""
    if given is not None:
        return [] if given == NO_ROWS else [_read_file(given)]
    folder = _find_checkpoint(model)
    if (manifest := read_delivered(folder)) is None:
        return []
    with suppress(UserError):
        store = _find_store(folder, manifest["fingerprint"])
        if store and (tasks := _read_tasks(store, stored_spec(store.runs()[0]), manifest["name"])):
            return tasks
    raise UserError(
        f"--model {model}: it was fine-tuned before, and would forget that task, whose rows cannot be found; name "
        f"them with --earlier FILE, or the model inside its run's folder, or give the task up with --earlier {NO_ROWS}"
    )


def _read_file(path: str) -> EarlierTask:
    """The rows are split as a first round splits them by default."""
    rows = survey_rows(path, RowOptions())
    if rows.purpose != "answers":
        raise UserError(f"--earlier {path}: these are {rows.purpose}; name a file of prompts and their answers")
    with Reading(rows.source, path) as reading:
        examples = [outcome.example for outcome in reading.outcomes() if outcome.example]
    trained = spread([row for row in examples if row.split == "train"], MAX_ROWS)
    tested = [row for row in examples if row.split == "test"] or trained  # facts are all learnt, and asked again
    name = PREFIX + re.sub(r"\W", "_", Path(path).stem)[:40]
    if rows.answers.rule not in KINDS:
        return EarlierTask(name, trained, [], {})
    rule = {"check": rows.answers.rule, "max_tokens": choose_answer_tokens(rows)}
    return EarlierTask(name, trained, spread(tested, MAX_TEST), rule)


def provide_whole_weights(model: str, target: Path, log: Callable[[str], None]) -> str:
    """Return `model`, or for an adapter of ours its merged weights, which are written to `target` if need be."""
    folder = _find_checkpoint(model)
    if (manifest := read_delivered(folder)) is None or not weights.is_adapter(Path(model).expanduser()):
        return model
    if not weights.is_adapter(folder):
        log(f"{model} is an adapter, so training goes on from {folder}, which has it merged in")
        return str(folder)
    if (store := _find_store(folder, manifest["fingerprint"])) is None:
        return model  # it is refused with the cure, like another trainer's
    log(f"{model} is an adapter, so it is merged into its base, as {target}")
    deliver_checkpoint(folder.resolve(), target, base=stored_spec(store.runs()[0]).model_ref)
    return str(target.absolute())


def _find_checkpoint(model: str) -> Path:
    folder = Path(model).expanduser()
    return folder.parent if folder.name == "adapter" and read_delivered(folder.parent) else folder


def _find_store(folder: Path, fingerprint: str) -> Store | None:
    beside = [parent / "refinery.duckdb" for parent in folder.resolve().parents[:4]]
    for path in filter(Path.is_file, [*beside, *sorted(RUNS.glob("*/refinery.duckdb"))]):
        with suppress(UserError):
            if (store := Store(path, read_only=True)).checkpoint(fingerprint):
                return store
    return None


def _read_tasks(store: Store, spec: Spec, method: str) -> list[EarlierTask]:
    """Return those that the run itself rehearsed, and then its own."""
    if not (spec.source and spec.train and method in spec.train.methods) or spec.source.shipped:
        return []
    evaluate, step = spec.evaluate or EvaluateSpec(), spec.train.methods[method].data
    names = [name for name in spec.sources if name.startswith(PREFIX)]
    tasks = [_read_task(store, name, name, evaluate, [name]) for name in names]
    name = PREFIX + re.sub(r"\W", "_", spec.name)[:40]
    name += f"_{len(names) + 1}" if name in names else ""
    step = spec.graph[step].upstream[0] if step == MIXED else step
    return [*tasks, _read_task(store, name, step, evaluate, evaluate.domain)]


def _read_task(store: Store, name: str, step: str, evaluate: EvaluateSpec, benchmarks: Sequence[str]) -> EarlierTask:
    """It is tested by the first of `benchmarks` that has rows and a rule. An answer that was cut off would be learnt
    as a whole one."""
    rows = store.examples(step)
    trained = spread([row for row in rows if row.split == "train" and not row.meta.get(UNFINISHED)], MAX_ROWS)
    for benchmark in benchmarks:
        rule: dict[str, Any] = {"check": evaluate.check, "max_tokens": evaluate.max_tokens}
        tested = [row for row in rows if row.split == "test" and benchmark == "heldout"]
        if own := evaluate.own.get(benchmark):
            rule |= {"check": own.check} | own.model_dump(include=RULE_KEYS, exclude_defaults=True)
            tested = [row for row in store.examples(own.step) if row.split == own.split] if own.step else []
            with suppress(UserError):  # the file may have moved
                tested = read_rows(benchmark, own) if own.path else tested
        if rule["check"] in (*KINDS, *CONDUCT, "key_facts") and len(tested) > 1:
            return EarlierTask(name, trained, spread(tested, MAX_TEST), rule)
    return EarlierTask(name, trained, [], {})


def describe_earlier(tasks: Sequence[EarlierTask], *, rehearses: bool) -> Iterator[str]:
    for task in tasks:
        rehearsed = f"rehearsed with {len(task.trained):,} rows" if rehearses else "not rehearsed by this method"
        tested = f"tested on {len(task.tested):,} as {task.name}"
        tested = tested if task.tested else "not tested, for lack of test rows that a rule can mark"
        yield f"The model's earlier task {task.name.removeprefix(PREFIX)} is {rehearsed}, and {tested}."


def write_earlier(tasks: Sequence[EarlierTask], folder: Path) -> Block:
    """Write the rows, and return the sources and benchmarks that read them."""
    sources, own = Block(), Block()
    for task in tasks:
        path = _write_chats(folder / f"{task.name}.jsonl", task.trained)
        sources[task.name] = Entry({"path": path, "split": {"train": 1.0}}, "what the model learnt before")
        if task.tested:
            path = _write_chats(folder / f"{task.name}_test.jsonl", task.tested)
            own[task.name] = {"path": path, **task.rule}
    return Block(sources=sources, evaluate=Block(own=own) if own else Block()) if tasks else Block()


def outline_rehearsal(tasks: Sequence[EarlierTask], data: str) -> Block:
    step = {"op": "mix", "from": [data, *(task.name for task in tasks)]}
    return Block(graph=Block({MIXED: Entry(step, "the new rows among the earlier ones")})) if tasks else Block()


def _write_chats(path: Path, rows: Sequence[Example]) -> str:
    """The prompts that test a manner have no answer."""
    chats = ({"messages": [*row.prompt, {"role": "assistant", "content": row.response or "?"}]} for row in rows)
    try:
        write_output(path, "".join(json.dumps(chat, ensure_ascii=False) + "\n" for chat in chats))
    except OSError as error:
        raise UserError(f"{path}: cannot be written ({error.strerror}); work in a folder of your own") from error
    return str(path)
