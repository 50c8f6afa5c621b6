"""What a row step does to its rows, in this process or on another machine: one outcome for each, a window at a time."""

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol, TypeVar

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
"""Failures from which on the limit holds at the end of a step, however few rows it had."""
SHOWN = 3
"""Failures that are quoted where a run stops for too many of them."""

Result = TypeVar("Result")

Row = tuple[int, Example]
"""A row and its position in the step."""


@dataclass(slots=True)
class Failures:
    """Rows of one step in one run that could not be processed, and when they are too many (`limits` of a spec)."""

    step: str
    limits: LimitsSpec
    counts: Counter[str] = field(default_factory=Counter)
    """By reason."""
    quoted: list[str] = field(default_factory=list)
    """The first that differ."""

    def add(self, error: RowError) -> None:
        self.counts[error.reason] += 1
        if len(self.quoted) < SHOWN and str(error) not in self.quoted:
            self.quoted.append(str(error))

    def join(self, others: "Failures") -> None:
        """Those of another part of the step's rows."""
        self.counts += others.counts
        self.quoted = list(dict.fromkeys([*self.quoted, *others.quoted]))[:SHOWN]

    def check(self, tried: int, what: str) -> None:
        """UserError where there are too many among the first ones tried."""
        if tried >= self.limits.after and self._too_many(tried):
            raise self._error(f"the first {tried} {what}")

    def at_end(self, total: int) -> UserError | None:
        """What a step that had `total` rows is to stop with."""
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
    """Told each row's position and outcome. RowError where the outcome holds text that cannot be stored."""

    async def all(self, rows: Iterator[Row], most: int) -> None:
        """Every row, `most` of them side by side. On any error that is not a row's own the other rows are stopped."""
        coming = _Prefetched(rows)
        await side_by_side(self._one_by_one(coming) for _ in range(max(1, min(self.ctx.window, most))))

    async def _one_by_one(self, rows: "_Prefetched") -> None:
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
        if outcome.failed:
            self.failures.add(RowError(outcome.reason, outcome.detail))
        return outcome

    def _failed(self, example: Example, error: RowError) -> Outcome:
        self.failures.add(error)
        return failed(example, getattr(self.step.params, "on_error", "answer"), error)


class _Prefetched:
    """Rows of a stream, read in a thread, a page ahead of what is asked for."""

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

    def _read(self) -> "asyncio.Task[list[Row]]":
        return asyncio.create_task(asyncio.to_thread(self._fetch))

    def _fetch(self) -> list[Row]:
        return next_page(self._stream, self.PAGE)


# --- rows that other machines work on


@dataclass(frozen=True, slots=True)
class Task:
    """All that another process needs in order to work on a step's rows as this one would."""

    step: Step
    seed: int
    window: int
    """Rows in flight in one process."""
    limits: LimitsSpec
    models: Mapping[str, ModelSpec]
    """The run's, by name; where one has a key, it is in here."""
    identities: Mapping[str, str]
    """Of models whose own entry does not say what they are asked as."""
    prepared: Any
    """What the op's `prepare` found in all rows."""
    output: str = ""
    """The bucket through which parts pass, where the spec has one."""


@dataclass(frozen=True, slots=True)
class Part:
    """Some rows of a step that are done and stored."""

    counts: Counter[tuple[str, str]]
    """(action, reason) to rows."""
    failures: Failures
    usage: Mapping[str, Counts]
    """What each model was asked for them."""


class Cluster(Protocol):
    """Other machines (refinery/graph/cluster/driver.py)."""

    def check(self, models: Mapping[str, ModelSpec]) -> None:
        """UserError where one of these models, by name, has no room there or lacks its program."""
        ...

    def sees(self, path: Path) -> bool:
        """Whether every machine has this file."""
        ...

    def work(
        self, task: Task, rows: Iterator[Row], total: int, store: Store, run_id: str, spent: Mapping[str, float]
    ) -> AsyncGenerator[Part, None]:
        """Each part of the rows as it is done. `total`: how many rows there are. `spent`: USD that the run has spent on
        each model. UserError where the work cannot go on; what was answered until then is in the store."""
        ...

    def each(
        self, function: Callable[..., Result], given: Any, calls: Sequence[tuple[Any, ...]]
    ) -> Iterator[tuple[int, Result]]:
        """`function(given, *call)` for every call, in a process of any machine: on a GPU of its own where there are
        some, else on a processor. The call's number and what came of it, as they end."""
        ...
