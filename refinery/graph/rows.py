"""Apply a row step to its rows, in this process or on another machine: one outcome per row, a window at a time."""

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from refinery.errors import RowError, UserError
from refinery.graph.steps import Step
from refinery.models.interface import Counts
from refinery.models.settings import ModelSpec
from refinery.ops._context import Context, side_by_side
from refinery.ops._row import failed, with_columns
from refinery.records import Example, Outcome
from refinery.spec.sections import LimitsSpec
from refinery.store.outcomes import next_page
from refinery.store.store import Store

FEW = 5
"""Minimum number of failures for the limit to apply at the end of a step, however few rows it had."""
SHOWN = 3
"""Failures quoted in the error when a run stops because too many rows failed."""


Row = tuple[int, Example]
"""A row and its position in the step."""


@dataclass(slots=True)
class Failures:
    """Counts one step's failed rows in one run and checks them against the spec's `limits`."""

    step: str
    limits: LimitsSpec
    counts: Counter[str] = field(default_factory=Counter)
    """By reason."""
    quoted: list[str] = field(default_factory=list)
    """The first distinct error messages."""

    def add(self, error: RowError) -> None:
        self.counts[error.reason] += 1
        if len(self.quoted) < SHOWN and str(error) not in self.quoted:
            self.quoted.append(str(error))

    def join(self, others: Failures) -> None:
        """Add the failures from another part of the step's rows."""
        self.counts += others.counts
        self.quoted = list(dict.fromkeys([*self.quoted, *others.quoted]))[:SHOWN]

    def check(self, tried: int, what: str) -> None:
        """Raise UserError if too many of those tried so far have failed."""
        if tried >= self.limits.after and self._too_many(tried):
            raise self._error(f"the first {tried} {what}")

    def at_end(self, total: int) -> UserError | None:
        """Return the error to raise if too many of a finished step's `total` rows failed, else None."""
        return self._error(f"{total} rows") if self.counts.total() >= FEW and self._too_many(total) else None

    def _too_many(self, tried: int) -> bool:
        return self.counts.total() > self.limits.failed * tried and self.limits.failed < 1

    def _error(self, tried: str) -> UserError:
        return UserError(
            f"step {self.step}: {self.counts.total()} of {tried} failed, more than limits.failed "
            f"({self.limits.failed:g}) allows; the first: {'; '.join(self.quoted)}"
        )


@dataclass(slots=True)
class RowWork:
    """Works on rows of one step."""

    step: Step
    ctx: Context
    failures: Failures
    note: Callable[[int, Outcome], None]
    """Called with each row's position and outcome. Raises RowError if the outcome's text cannot be stored."""

    async def all(self, rows: Iterator[Row], most: int) -> None:
        """Process every row, up to `most` concurrently. Any error other than a row's own stops the other rows."""
        coming = _Prefetched(rows)
        await side_by_side(self._one_by_one(coming) for _ in range(max(1, min(self.ctx.window, most))))

    async def _one_by_one(self, rows: _Prefetched) -> None:
        columns = self.step.columns
        while (row := await rows.next()) is not None:
            position, example = row
            outcome = with_columns(await self._apply(example), columns)
            if outcome.example_id != example.id:
                raise RuntimeError(f"step {self.step.name}: {self.step.op} answered for another row than it was given")
            try:
                self.note(position, outcome)
            except RowError as error:
                self.note(position, self._failed(example, RowError(error.reason)))

    async def _apply(self, example: Example) -> Outcome:
        if example.fell_back:
            return Outcome(example.id, "kept", "fell_back_earlier", example)
        try:
            given = self.step.module.apply(example, self.step.params, self.ctx)
            if isinstance(given, Outcome):
                raise UserError(f"{self.step.module.__file__}: apply is awaited; write `async def apply`")
            outcome: Outcome = await given
        except RowError as error:
            return self._failed(example, error)
        if not isinstance(outcome, Outcome):
            cure = "return settle(...) or give_up(...)"
            raise UserError(f"{self.step.module.__file__}: apply returned {type(outcome).__name__}; {cure}")
        if outcome.failed:
            self.failures.add(RowError(outcome.reason, outcome.detail))
        return outcome

    def _failed(self, example: Example, error: RowError) -> Outcome:
        self.failures.add(error)
        return failed(example, getattr(self.step.params, "on_error", "answer"), error)


class _Prefetched:
    """Reads a stream of rows in a thread, one page ahead."""

    PAGE = 500

    def __init__(self, stream: Iterator[Row]):
        self._stream = stream
        self._page: Iterator[Row] = iter(())
        self._coming: asyncio.Task[list[Row]] | None = None
        self._turn = asyncio.Lock()

    async def next(self) -> Row | None:
        """The next row, None at the end."""
        row = next(self._page, None)
        while row is None:
            async with self._turn:
                row = next(self._page, None)
                if row is None:
                    coming = self._coming or self._read()
                    page = await asyncio.shield(coming)
                    if not page:
                        self._coming = coming
                        return None
                    self._coming = self._read()
                    self._page = iter(page)
        return row

    def _read(self) -> asyncio.Task[list[Row]]:
        return asyncio.create_task(asyncio.to_thread(self._fetch))

    def _fetch(self) -> list[Row]:
        return next_page(self._stream, self.PAGE)


# --- rows that other machines work on


@dataclass(frozen=True, slots=True)
class Task:
    """Everything another process needs to process a step's rows as this one would."""

    step: Step
    seed: int
    window: int
    """Rows in flight in one process."""
    limits: LimitsSpec
    models: Mapping[str, ModelSpec]
    """The run's models by name, including any API keys."""
    identities: Mapping[str, str]
    """Identities of the models whose spec entry does not determine one."""
    prepared: Any
    """The result of the op's `prepare` over all rows."""
    output: str = ""
    """The bucket that transfers parts, if the spec has one."""


@dataclass(frozen=True, slots=True)
class Part:
    """Some rows of a step that are done and stored."""

    counts: Counter[tuple[str, str]]
    """(action, reason) to row count."""
    failures: Failures
    usage: Mapping[str, Counts]
    """Each model's usage for these rows."""


class Cluster(Protocol):
    """Other machines (refinery/graph/cluster/driver.py)."""

    def check(self, models: Mapping[str, ModelSpec]) -> None:
        """Raise UserError if the cluster lacks the GPUs or the program for one of these models (by name)."""
        ...

    def sees(self, path: Path) -> bool:
        """Whether every machine has this file."""
        ...

    def work(
        self, task: Task, rows: Iterator[Row], total: int, store: Store, run_id: str, spent: Mapping[str, float]
    ) -> AsyncGenerator[Part]:
        """Yield each part of the rows as it finishes. `total`: the number of rows. `spent`: USD that the run has spent
        on each model. Raises UserError if the work cannot continue; the answers so far are in the store."""
        ...

    def each[Result](
        self, function: Callable[..., Result], given: Any, calls: Sequence[tuple[Any, ...]]
    ) -> Iterator[tuple[int, Result]]:
        """Run `function(given, *call)` for every call, on any machine: on a dedicated GPU if the cluster has GPUs, else
        on a CPU. Yields (call index, result) in order of completion."""
        ...
