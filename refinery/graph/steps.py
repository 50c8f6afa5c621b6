"""A spec's steps with their fingerprints, and their state in the store: which rows are done, which await a retry, and
which later steps depend on them.

`resolved` computes the fingerprints of a spec's sources and steps. It reads files and hashes weights, so call it once
per run and pass the result on.
"""

import functools
import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from types import ModuleType
from typing import Any

from pydantic import BaseModel

from refinery import models
from refinery.data import files, sources
from refinery.data.content import changed_meanwhile, unchanged
from refinery.data.sources import Reading
from refinery.errors import UserError
from refinery.files.atomic import writing_atomically
from refinery.models.settings import ModelSpec
from refinery.params import marked
from refinery.records import Example, handed_digest
from refinery.spec import catalog
from refinery.spec.additions import Operation
from refinery.spec.check_rows import find_mistakes
from refinery.spec.spec import Spec, fingerprints, list_unchecked_uses, model_identity, order, rewriter_identity
from refinery.store.store import Store


@dataclass(frozen=True, slots=True)
class Step:
    """One node of the graph, resolved."""

    name: str
    op: str
    module: ModuleType
    params: BaseModel
    fingerprint: str
    upstream: list[str]
    """Names of the steps and sources it reads."""
    reads: list[str]
    """Their fingerprints."""
    models: dict[str, str]
    """Name in the spec to identity, for every model it names."""
    operation: Operation = field(init=False, repr=False, compare=False)
    """The hooks of `module`."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "operation", Operation.read(self.module))

    @property
    def is_table(self) -> bool:
        return self.operation.is_table

    @property
    def columns(self) -> list[str]:
        """The columns that a row step adds."""
        return [] if self.is_table else self.operation.columns(self.params)

    @property
    def needs_all(self) -> bool:
        """Whether a row's outcome depends on the other rows; if so, redoing any row redoes all."""
        return self.is_table or self.operation.needs_all(self.params)


@dataclass(frozen=True)
class Resolved:
    """The sources and steps of a spec, with their fingerprints."""

    sources: Mapping[str, str]
    """Name to fingerprint."""
    steps: Sequence[Step]
    """In running order."""

    @functools.cached_property
    def fingerprints(self) -> dict[str, str]:
        """Name to fingerprint, for every source and step."""
        return {**self.sources, **{step.name: step.fingerprint for step in self.steps}}


def resolved(spec: Spec, store: Store, *, fetch: bool = False) -> Resolved:
    """Resolve a spec's sources and steps. Reads sources that are not stored yet; see also `resolve`."""
    found = source_fingerprints(spec, store)
    return Resolved(found, resolve(spec, found, fetch=fetch))


def step_fingerprints(spec: Spec, store: Store) -> dict[str, str]:
    """Shorthand for `resolved(spec, store).fingerprints`."""
    return resolved(spec, store).fingerprints


@contextmanager
def readings(spec: Spec, store: Store, known: Mapping[str, str] | None = None) -> Iterator[dict[str, Reading | str]]:
    """Map each source name to its Reading, or to its fingerprint if the rows are already stored. `known`: fingerprints
    computed earlier in this run; their files are not read again."""
    with ExitStack() as stack:
        found: dict[str, Reading | str] = {}
        for name, source in spec.all_sources.items():
            if known and name in known and is_complete(store, known[name]):
                found[name] = known[name]
                continue
            paths = [source.path] if source.path else list(source.sql.tables.values()) if source.sql else []
            with unchanged(file for path in paths for file in files.files_of(Path(path))[0]):
                key = sources.reading_key(source)
                before = store.reading(key) if key else None
                if before and is_complete(store, before):
                    found[name] = before
                    continue
                found[name] = stack.enter_context(Reading(source, name, key))
                # the rows are cached under this key, and some file systems keep times to the second only
                if key and sources.reading_key(source) != key:
                    raise changed_meanwhile(", ".join(paths))
        yield found


def source_fingerprints(spec: Spec, store: Store) -> dict[str, str]:
    """Map source name to fingerprint, reading the sources that are not stored yet."""
    with readings(spec, store) as found:
        return {name: each if isinstance(each, str) else each.fingerprint() for name, each in found.items()}


def resolve(spec: Spec, source: Mapping[str, str], *, fetch: bool = False) -> list[Step]:
    """The spec's steps in running order, given the sources' fingerprints.

    A hub model that is not on this machine is identified by its name. `fetch` downloads it, so that it is identified by
    its weights, as it will be from then on. Raises UserError if a step has the wrong number of inputs for its op, or
    does not fit its inputs and models.
    """
    for place, problem in list_unchecked_uses(spec):
        raise UserError(f"{'.'.join(place)}: {problem}")
    identity = functools.partial(models.identity, fetch=fetch)
    known = fingerprints(spec, identity, source)
    steps = []
    for name in order(spec):
        step = spec.graph[name]
        operation = catalog.operation(step.op)
        if message := catalog.wrong_reads(operation.module, step.op, len(step.upstream)):
            raise UserError(f"step {name}: {message}")
        named = {model: model_identity(spec, model, identity, known) for _, model in marked(step.params, "model")}
        for _, message in find_mistakes(spec, step):  # a spec that was built in Python has not been checked
            raise UserError(f"step {name}: {message}")
        reads = [known[upstream] for upstream in step.upstream]
        steps.append(Step(name, step.op, operation.module, step.params, known[name], list(step.upstream), reads, named))
    return steps


# --- rewriters: trained by refinery/pipeline/rewriters.py, used by steps

# A rewriter is identified before training by a digest of its inputs (spec.rewriter_identity). A file with that name,
# next to the checkpoints, records which checkpoint is the rewriter's.


def _checkpoint_note(spec: Spec, identity: str) -> Path:
    return spec.weights_folder / "rewriters" / f"{identity.rpartition(':')[2]}.json"


def remember(spec: Spec, identity: str, checkpoint: Path) -> None:
    """Record `checkpoint` as the weights of the rewriter with this identity."""
    with writing_atomically(_checkpoint_note(spec, identity)) as partial:
        partial.write_text(json.dumps({"checkpoint": checkpoint.name}), "utf-8")


def weights(spec: Spec, identity: str) -> Path | None:
    """The folder of a rewriter's weights; None while it is not trained."""
    try:
        name = json.loads(_checkpoint_note(spec, identity).read_text("utf-8"))["checkpoint"]
    except FileNotFoundError, json.JSONDecodeError:
        return None
    folder = spec.weights_folder / str(name)
    return folder if (folder / "manifest.json").exists() else None


def located(spec: Spec, steps: Mapping[str, str]) -> dict[str, ModelSpec]:
    """Return the spec's models, with trained rewriters resolved to their weight folders. `steps`: fingerprints of steps
    and sources, at least of those that rewriters are trained on."""
    identity = functools.partial(models.identity, fetch=True)
    found = dict(spec.models)
    for name, model in spec.models.items():
        if model.from_ is None or spec.rewriters[model.from_].data not in steps:
            continue
        folder = weights(spec, rewriter_identity(spec, model.from_, identity, steps))
        if folder is not None:
            found[name] = model.model_copy(update={"from_": None, "model": str(folder), "revision": None})
    return found


# --- a step's state in the store


@dataclass(frozen=True, slots=True)
class Tally:
    """A step's outcomes, counted."""

    rows: int
    transient: int
    """Rows with a transient failure, to be retried."""
    counts: Counter[tuple[str, str]]
    """(action, reason) to row count."""


def tally(store: Store, fingerprint: str) -> Tally:
    counts: Counter[tuple[str, str]] = Counter()
    transient = 0
    for row in store.funnel(fingerprint):
        counts[row["action"], row["reason"]] += row["n"]
        transient += row["n"] if row["transient"] else 0
    return Tally(counts.total(), transient, counts)


HANDED_ON = """SELECT example_id, position FROM outcomes
               WHERE list_contains(?::VARCHAR[], step) AND split = 'train'"""
"""The rows that later steps get: train rows that were not dropped. Row steps keep the source's positions even when rows
are dropped, so that a row that comes back has its old position."""


def handed_on(store: Store, fingerprints: Sequence[str]) -> int:
    """Count the distinct rows that these steps pass on."""
    return _count(store, fingerprints, "")


def answered(store: Store, step: Step) -> int:
    """Count the step's input rows that have an outcome, transient or not."""
    if (given := _alike(store, step)) is not None:
        return given
    sql = "WHERE example_id IN (SELECT example_id FROM outcomes WHERE step = ? AND action <> 'created')"
    return _count(store, step.reads, sql, step.fingerprint)


def not_done(store: Store, step: Step) -> int:
    """Count the step's input rows that have no outcome yet, or a transient one."""
    known = tally(store, step.fingerprint)
    if not known.rows:
        return handed_on(store, step.reads)
    if _alike(store, step) is not None:
        return known.transient
    sql = "WHERE example_id NOT IN (SELECT example_id FROM outcomes WHERE step = ? AND NOT transient)"
    return _count(store, step.reads, sql, step.fingerprint)


def _count(store: Store, fingerprints: Sequence[str], which: str, *params: str) -> int:
    what = "*" if len(fingerprints) == 1 else "DISTINCT example_id"  # within a step ids are distinct already
    sql = f"SELECT count({what}) AS n FROM ({HANDED_ON}) {which}"
    ask = store.scan if what == "*" and not which else store.query
    return int(ask(sql, [list(fingerprints), *params])[0]["n"])


def _alike(store: Store, step: Step) -> int | None:
    """Return the step's input row count if its outcomes cover exactly those rows; None if not, or if it has several
    inputs. Compares sums of hashes, which unlike a join on ids needs no memory."""
    if len(step.reads) != 1:
        return None
    sums = "SELECT count(*) AS n, sum(hash(example_id)) AS hashes FROM"
    (given,) = store.scan(f"{sums} ({HANDED_ON})", [list(step.reads)])
    (mine,) = store.scan(f"{sums} outcomes WHERE step = ? AND action <> 'created'", [step.fingerprint])
    return int(given["n"]) if given == mine else None


def again(store: Store, step: Step) -> list[str]:
    """Return the ids of the step's stale outcomes: transient ones, and those of rows no longer in its input."""
    known = tally(store, step.fingerprint)
    if not known.rows or (not known.transient and _alike(store, step) is not None):
        return []
    sql = f"""SELECT example_id FROM outcomes WHERE step = ? AND action <> 'created'
              AND (transient OR example_id NOT IN (SELECT example_id FROM ({HANDED_ON})))"""
    return [row["example_id"] for row in store.query(sql, [step.fingerprint, step.reads])]


def ask_again(store: Store, fingerprint: str, reasons: Sequence[str]) -> None:
    """Mark the step's rows with one of these reasons as transient, so that the next run retries them."""
    sql = """SELECT * FROM outcomes WHERE step = ? AND NOT transient AND action <> 'created'
             AND list_contains(?::VARCHAR[], reason)"""
    found = store.query(sql, [fingerprint, list(reasons)])
    store.replace("outcomes", [{**row, "transient": True} for row in found], ["step", "example_id"])


def lost(step: Step) -> list[str]:
    """Return a step's missing output files (the op's `missing`). If there are any, even a finished step reruns."""
    return step.operation.missing(step.params, step.reads) if step.operation.missing else []


def is_complete(store: Store, fingerprint: str) -> bool:
    step = store.step(fingerprint)
    return step is not None and step["status"] == "complete"


def stands(store: Store, fingerprint: str) -> bool:
    """Whether the step is complete and none of its rows awaits a retry."""
    return is_complete(store, fingerprint) and not tally(store, fingerprint).transient


def forget_downstream(store: Store, fingerprint: str, example_ids: Iterable[str]) -> None:
    """Invalidate downstream results before these rows of a step are redone. Deletes their outcomes in every later step
    in the store, including those of other specs, and marks those steps as running, so that they redo the rows and do
    not look complete. A table step keeps its outcomes until it runs, since it redoes all its rows."""
    ids = list(dict.fromkeys(example_ids))
    if not ids:
        return
    rows = store.query("SELECT * FROM steps")
    stale, grew = {fingerprint}, True
    while grew:
        later = {row["fingerprint"] for row in rows if stale & set(row["upstream"])} - stale
        stale |= later
        grew = bool(later)
    for row in rows:
        if row["fingerprint"] in stale - {fingerprint}:  # even if it never had these rows: it may get them now
            store.replace("steps", [{**row, "status": "running", "finished_at": None}], ["fingerprint"])
            if not _is_table(row["op"]):
                store.delete_outcomes(row["fingerprint"], ids)


def start(store: Store, step: Step, run_id: str) -> None:
    """Mark the step as running; its outcomes are kept."""
    version, params = catalog.version(step.op, step.params), recorded(step)
    store.start_step(step.fingerprint, run_id, step.name, step.op, version, params, step.reads, step.models)


def _is_table(op: str) -> bool:
    return op in catalog.names(catalog.OPS) and catalog.operation(op).is_table


def data_fingerprint(store: Store, fingerprint: str) -> str:
    """Return a digest of a step's output rows: ids, prompts and responses in order. Unlike the step's fingerprint, it
    changes when rows that a server failed to answer are retried."""
    return handed_digest(store.examples(fingerprint))


def recorded(step: Step) -> dict[str, Any]:
    """Return the step's parameters as the store records them: all of them, defaults included."""
    return step.params.model_dump(mode="json")


def pair_params(stored: Mapping[str, Any], params: BaseModel) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return a stored step's parameters and the spec's, to be compared. A key that only one side has is left out if it
    is off: it was added or removed by a release, and does nothing."""
    now = params.model_dump(mode="json")
    return _without_idle_keys(stored, now), _without_idle_keys(now, stored)


def _without_idle_keys(values: Mapping[str, Any], other: Mapping[str, Any]) -> dict[str, Any]:
    kept = {}
    for key, value in values.items():
        if isinstance(value, dict) and isinstance(other.get(key), dict):
            kept[key] = _without_idle_keys(value, other[key])
        elif value or key in other:
            kept[key] = value
    return kept


def has_params(row: Mapping[str, Any], params: BaseModel) -> bool:
    """Whether a stored step or source was made with these parameters."""
    then, now = pair_params(row["params"], params)
    return then == now


class StoredTable:
    """The train rows of a stored step, as a table operation sees them (refinery/ops/_table.py)."""

    def __init__(self, name: str, store: Store, fingerprint: str):
        self.name = name
        self.store, self.fingerprint = store, fingerprint

    @functools.cached_property
    def ids(self) -> list[str]:
        rows = self.store.query(f"{HANDED_ON} ORDER BY position", [[self.fingerprint]])
        return [row["example_id"] for row in rows]

    @functools.cached_property
    def _length(self) -> int:
        return handed_on(self.store, [self.fingerprint])

    def __len__(self) -> int:
        return self._length

    def __iter__(self) -> Iterator[Example]:
        for _, outcome in self.store.stream(self.fingerprint, split="train"):
            assert outcome.example is not None
            yield outcome.example
