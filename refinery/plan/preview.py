"""Run a few rows through the whole graph, for inspection before a run. Only the request cache is kept.

The graph runs on a temporary store that shares the real store's request cache. Step fingerprints and row ids are those
of a real run, so the real run makes the same requests and finds them cached.
"""

import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from refinery.errors import UserError
from refinery.graph.privacy import restrict_store
from refinery.graph.run import StepProgress, StepResult, run_graph
from refinery.ops._table import share_order
from refinery.plan.keys import refuse_shared_key
from refinery.plan.libraries import all_libraries
from refinery.records import SOURCE, Outcome
from refinery.spec import catalog
from refinery.spec.load import resolve_rest
from refinery.spec.sections import LimitsSpec
from refinery.spec.spec import Spec
from refinery.store import history as looking
from refinery.store.answers import ANSWERS
from refinery.store.database import Part, Row
from refinery.store.history import Shown
from refinery.store.store import Store


@dataclass(frozen=True, slots=True)
class Choice:
    """The rows to preview: the one whose id starts with `row`, else `n` train rows (the first, or random by `seed`)."""

    n: int = 5
    row: str = ""
    seed: int | None = None


class _Picked:
    """Collects the chosen rows of one source while all its rows stream past."""

    def __init__(self, choice: Choice, *, by_id: bool):
        self.choice, self.by_id = choice, by_id and bool(choice.row)
        self._rows: list[tuple[int, Outcome]] = []

    def add(self, outcomes: Sequence[tuple[int, Outcome]]) -> None:
        if self.by_id:
            self._rows += [pair for pair in outcomes if pair[1].example_id.startswith(self.choice.row)]
            return
        train = [pair for pair in outcomes if pair[1].example is not None and pair[1].example.split == "train"]
        self._rows = sorted([*self._rows, *train], key=self._rank)[: self.choice.n]

    def _rank(self, pair: tuple[int, Outcome]) -> Any:
        return pair[0] if self.choice.seed is None else share_order(self.choice.seed, pair[1].example_id)

    def rows(self) -> list[tuple[int, Outcome]]:
        """Return the rows in source order. Raises UserError unless a requested id matches just one row, a train row."""
        if self.by_id:
            if len(self._rows) != 1:
                count = len(self._rows) or "no"
                raise UserError(f'{count} rows of the source have an id that starts with "{self.choice.row}"')
            outcome = self._rows[0][1]
            if outcome.example is None or outcome.example.split != "train":
                raise UserError(f"row {outcome.example_id} is not in the train split, which alone is refined")
        return sorted(self._rows, key=lambda pair: pair[0])


class _Sampled(Store):
    """A temporary store that keeps only the chosen rows of each source. Requests and answers go to the real store."""

    def __init__(self, path: Path, real: Store, choice: Choice):
        super().__init__(path)
        self.real, self.choice, self.beside = real, choice, real.beside
        self._picked: dict[str, _Picked] = {}

    def start_step(self, fingerprint: str, run_id: str, name: str, op: str, *rest: Any) -> None:
        if op == SOURCE:
            self._picked[fingerprint] = _Picked(self.choice, by_id=name == SOURCE)
        super().start_step(fingerprint, run_id, name, op, *rest)

    def add_outcomes(self, fingerprint: str, outcomes: Sequence[tuple[int, Outcome]], *, new: bool = False) -> None:
        if fingerprint in self._picked:
            self._picked[fingerprint].add(outcomes)
        else:
            super().add_outcomes(fingerprint, outcomes, new=new)

    def finish_step(self, fingerprint: str) -> None:
        if fingerprint in self._picked:
            super().add_outcomes(fingerprint, self._picked.pop(fingerprint).rows())
        super().finish_step(fingerprint)

    def replace_all(self, parts: Sequence[Part]) -> None:
        self.real.replace_all([(table, rows, ANSWERS[table]) for table, rows, _ in parts if table in ANSWERS])
        super().replace_all([part for part in parts if part[0] not in ANSWERS])

    def answers(self, table: str, digests: Sequence[str], *, whole: bool = False) -> dict[str, list[Row]]:
        return self.real.answers(table, digests, whole=whole)

    def known(self, table: str) -> np.ndarray:
        return self.real.known(table)

    def count(self, table: str) -> int:
        return self.real.count(table) if table in ANSWERS else super().count(table)


@dataclass(frozen=True, slots=True)
class Preview:
    rows: list[list[Shown]]
    """The history of each source row through every step, followed by those of other sources' rows that a step kept or
    dropped, and of created rows."""
    asked: int
    cached: int
    failed: int
    """Requests that got no answer; they are not cached."""
    tokens: int
    notes: list[str]


def preview(spec: Spec, choice: Choice, progress: Callable[[StepProgress], None] | None = None) -> Preview:
    """Run the preview. Raises UserError as a run does (except for failed rows), and if no row matches `choice`."""
    if not spec.graph:
        raise UserError("the spec has no graph: there is nothing to look at before training")
    refuse_shared_key(spec)
    resolve_rest(spec)
    real = Store(spec.store_path)
    restrict_store(real, spec)
    with real.privately(), all_libraries(spec), tempfile.TemporaryDirectory(prefix="refinery-preview-") as folder:
        store = _Sampled(Path(folder) / "preview.duckdb", real, choice)
        change = {"store": str(store.path), "graph": _few(spec, choice.n), "limits": LimitsSpec(failed=1)}
        elsewhere = spec.model_copy(update=change)
        elsewhere._home = spec.store_path.parent
        results = run_graph(elsewhere, store, progress=progress, writes=False)
        rows = _rows(spec, store)
    usage = [result.usage for result in results.values()]
    return Preview(
        rows,
        asked=sum(each.sent for each in usage),
        cached=sum(each.cached for each in usage),
        failed=sum(each.failed for each in usage),
        tokens=sum(each.prompt_tokens + each.completion_tokens for each in usage),
        notes=_notes(spec, results, choice.n),
    )


def _few(spec: Spec, n: int) -> dict[str, Any]:
    """The graph with smaller numbers, so that it works on a few rows."""
    found: dict[str, Any] = {}
    for name, step in spec.graph.items():
        params: Any = step.params
        change: dict[str, Any] = {"n": min(n, params.n)} if step.op == "synthesize" else {}
        if step.op == "mix" and params.short == "refuse":
            change = {"short": "take_all"}
        params = params.model_copy(update=change)
        found[name] = step.model_copy(update={"params": params}) if change else step
    return found


def _rows(spec: Spec, store: Store) -> list[list[Shown]]:
    steps = looking.latest(store)
    order = [step["fingerprint"] for step in steps]
    sql = """SELECT example_id, min(list_position(?::VARCHAR[], step)) AS first, min(position) AS place FROM outcomes
             WHERE list_contains(?::VARCHAR[], step) GROUP BY example_id ORDER BY first, place"""
    ids = [row["example_id"] for row in store.query(sql, [order, order])]
    ways = [looking.way(store, steps, example_id) for example_id in ids]
    return [way for way in ways if any(row.op != SOURCE or row.step == SOURCE for row in way)]


def _notes(spec: Spec, results: Mapping[str, StepResult], n: int) -> list[str]:
    """Notes on what a few rows cannot show."""
    whole, notes = [], []
    for name, step in spec.graph.items():
        operation = catalog.operation(step.op)
        if step.op == "synthesize" and (wanted := getattr(step.params, "n", 0)) > n:
            notes.append(f"{name} makes {wanted:,} rows in a run, and {n} in this preview")
        if (operation.is_table and not operation.writes_files) or operation.needs_all(step.params):
            whole.append(name)
    if not whole:
        return notes
    verb = "decides" if len(whole) == 1 else "decide"
    count = results[SOURCE].rows
    seen = "this one" if count == 1 else "these"
    return [*notes, f"{', '.join(whole)} {verb} over all rows at once, and saw only {seen}"]
