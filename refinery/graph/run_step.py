"""Run one step unless it is up to date. Rows without an outcome are processed concurrently; a table step processes all
rows at once."""

import asyncio
import time
from collections.abc import Iterator, Mapping
from contextlib import aclosing, nullcontext
from dataclasses import dataclass, field
from typing import Any

from refinery.errors import RowError
from refinery.graph.load_sources import Arrival, Arrivals
from refinery.graph.results import BEAT, EVERY, Callback, StepProgress, StepResult, since
from refinery.graph.rows import Cluster, Failures, Row, RowWork, Task
from refinery.graph.steps import (
    Step,
    StoredTable,
    Tally,
    again,
    answered,
    ask_again,
    forget_downstream,
    handed_on,
    is_complete,
    lost,
    not_done,
    start,
    tally,
)
from refinery.graph.table_step import run_table
from refinery.models import batch
from refinery.models.batch.queue import batching, find_batched
from refinery.models.cache import Counts
from refinery.models.services import Services
from refinery.ops._context import Context
from refinery.records import Outcome
from refinery.spec.spec import Spec
from refinery.store.journal import Journal
from refinery.store.outcomes import counted_as
from refinery.store.store import Store

WINDOW = 256
"""Minimum rows in flight per step; raised to four times a model's concurrency if that is more."""


@dataclass(slots=True)
class Runner:
    """One step of one run."""

    step: Step
    spec: Spec
    store: Store
    journal: Journal
    run_id: str
    services: Any
    progress: Callback
    sources: Arrivals
    ctx: Context = field(init=False)
    state: StepProgress = field(init=False)
    before: Counts = field(init=False)
    failures: Failures = field(init=False)
    fresh: bool = False
    """Whether the step had no outcomes when processing began."""
    ran: int = 0
    items: int = 0
    """Items that a table step has processed concurrently."""
    told: float = 0.0
    cluster: Cluster | None = None
    """The cluster that runs row steps; None if this process does."""
    may_batch: bool = True
    """False sends all requests directly, whatever the models' `batch`: nobody waits a day for a preview."""
    batched: list[str] = field(default_factory=list)
    """The step's models that send or await batches."""
    begun: int = 0
    """Rows that begin at once if the step sends batches. Failing ones end first, so failures count against these."""

    def __post_init__(self) -> None:
        self.failures = Failures(self.step.name, self.spec.limits)

    async def bring_up(self) -> StepResult:
        """Process the rows that have no outcome yet or a transient one."""
        step = self.step
        arrival = self._arrival()
        if arrival is None:
            await self.sources.stored(step.reads, self.progress)
        with self.store.held():
            total = arrival.rows if arrival else handed_on(self.store, step.reads)
            stale = [] if arrival else again(self.store, step)
            todo = total if arrival else not_done(self.store, step)
            runs = bool(todo or stale or lost(step)) or not is_complete(self.store, step.fingerprint)
            if not runs:
                self.store.name_step(step.name, step.fingerprint)
                known = tally(self.store, step.fingerprint)
        self.before = self._counts()
        if runs:
            window = max(WINDOW, *(4 * self.spec.models[name].at_once for name in step.models), 0)
            if self.may_batch and isinstance(self.services, Services):
                self.batched = find_batched(self.services, step.models)
            if self.batched:
                self.begun = min(batch.ROWS_IN_FLIGHT, self._count_items(total, todo))
            self.ctx = Context(step.name, self.spec.seed, self.services, max(window, self.begun))
            self.state = StepProgress(step.name, step.op, total)
            beat = asyncio.create_task(self._beat())
            try:
                async with batching(self.services, step.name, self.batched) if self.batched else nullcontext():
                    await (self._run_table(total) if step.is_table else self._run_rows(stale, todo, arrival))
            finally:
                beat.cancel()
            self._tell(last=True)
            await self.sources.stored(step.reads, self.progress)
            with self.store.held():
                known = self._check(total)
                if error := self.failures.at_end(total):
                    ask_again(self.store, step.fingerprint, list(self.failures.counts))  # else the next run passes
                    raise error
                self.store.finish_step(step.fingerprint)
        usage = since(self.before, self._counts())
        return StepResult(
            step.name,
            step.op,
            step.fingerprint,
            total,
            dict(known.counts),
            known.transient,
            self.ran,
            usage,
            dict(self.failures.counts),
        )

    def _arrival(self) -> Arrival | None:
        """Return the source if the step can take rows straight from its reader: it is the only input, and the step has
        no outcomes yet."""
        step = self.step
        found = self.sources.coming.get(step.reads[0]) if len(step.reads) == 1 and not step.needs_all else None
        return None if found is None or self.store.funnel(step.fingerprint) else found

    def _count_items(self, total: int, pending: int) -> int:
        """Return how many rows, or requests of a step that creates rows, can be worked on at once."""
        if count_requests := self.step.operation.requests_in_all:
            return count_requests(self.step.params)
        return total if self.step.needs_all else pending

    def _counts(self) -> Counts:
        return self.services.counts() if hasattr(self.services, "counts") else Counts()

    def _check(self, total: int) -> Tally:
        """Return the step's tally. Raises RuntimeError unless every input row has exactly one outcome."""
        known = tally(self.store, self.step.fingerprint)
        outcomes = known.rows - sum(n for (action, _), n in known.counts.items() if action == "created")
        accounted = answered(self.store, self.step)
        if accounted != total:
            raise RuntimeError(f"step {self.step.name}: {total} rows in, {accounted} accounted for")
        if outcomes != total:
            raise RuntimeError(f"step {self.step.name}: {outcomes - total} outcomes of rows that it was not given")
        return known

    async def _run_table(self, total: int) -> None:
        self.ran = total
        self._tell(last=True)  # reading rows may starve the heartbeat
        if not self.step.operation.requests_in_all:  # for such ops, rejected samples are normal
            self.ctx.note = self._note_item
        await run_table(self.step, self.store, self.run_id, self.ctx, self._table_progress)
        self.state.done = total

    # ---- row steps

    async def _run_rows(self, stale: list[str], todo: int, arrival: Arrival | None) -> None:
        step, store = self.step, self.store
        if step.needs_all and tally(store, step.fingerprint).rows:
            stale = [row["example_id"] for row in store.query(_IDS, [step.fingerprint])]
        with store.held():
            forget_downstream(store, step.fingerprint, stale)
            store.delete_outcomes(step.fingerprint, stale)
            start(store, step, self.run_id)
            known = tally(store, step.fingerprint)
        self.state.done, self.state.counts = known.rows, known.counts
        self.fresh = not known.rows
        self._tell(last=True)
        if step.needs_all and step.operation.prepare:
            tables = [StoredTable(name, store, reads) for name, reads in zip(step.upstream, step.reads, strict=True)]
            self.ctx.prepared = await step.operation.prepare(tables, step.params, self.ctx)
        await self._work(todo, arrival)
        self.journal.flush()

    async def _work(self, todo: int, arrival: Arrival | None) -> None:
        rows = arrival.train() if arrival else self._rest()
        if self.cluster and todo and not self.batched:  # batches are recorded beside the store
            await self._work_elsewhere(self.cluster, todo, rows)
        else:
            await RowWork(self.step, self.ctx, self.failures, self._note).all(rows, max(todo, self.begun))

    async def _work_elsewhere(self, cluster: Cluster, todo: int, rows: Iterator[Row]) -> None:
        """Process the rows on other machines; their results are stored one part at a time."""
        step, services, ctx = self.step, self.services, self.ctx
        limits, output = self.spec.limits, self.spec.output
        task = Task(step, ctx.seed, ctx.window, limits, services.specs, services.identities, ctx.prepared, output)
        spent = {name: counts.cost for name, counts in services.usage().items()}
        try:
            async with aclosing(cluster.work(task, rows, todo, self.store, self.run_id, spent)) as parts:
                async for part in parts:
                    await services.add(part.usage)
                    self.failures.join(part.failures)
                    self._count(part.counts)
        finally:
            self.journal.forget()

    def _rest(self) -> Iterator[Row]:
        """Yield the stored input rows that have no outcome at this step yet."""
        for position, outcome in self.store.stream(self.step.reads[0], split="train", todo=self.step.fingerprint):
            if outcome.example is not None:
                yield position, outcome.example

    def _note(self, position: int, outcome: Outcome) -> None:
        self.journal.outcome(self.step.fingerprint, position, outcome, new=self.fresh)
        self._count({counted_as(outcome): 1})

    def _count(self, counts: Mapping[tuple[str, str], int]) -> None:
        """Record finished rows, by action and reason."""
        done = sum(counts.values())
        self.ran += done
        self.state.done += done
        self.state.counts.update(counts)
        self._tell()
        self.failures.check(max(self.ran, self.begun), "rows")

    def _note_item(self, error: RowError | None) -> None:
        """Record one item of a table step's `Context.map`."""
        self.items += 1
        if error is not None:
            self.failures.add(error)
            self.failures.check(max(self.items, self.begun), "items")

    # ---- progress

    def _table_progress(self, done: int) -> None:
        self.state.done = min(done, self.state.total)  # the rows that a step creates have outcomes too
        self._tell()

    async def _beat(self) -> None:
        while True:
            await asyncio.sleep(BEAT)
            self._tell()

    def _tell(self, last: bool = False) -> None:
        now = time.monotonic()
        if last or now - self.told >= EVERY:
            self.told = now
            self.state.usage = since(self.before, self._counts())
            self.progress(self.state)


_IDS = "SELECT example_id FROM outcomes WHERE step = ? ORDER BY position"
