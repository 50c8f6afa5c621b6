"""One process of a cluster, which works on parts of a step's rows as a run on one machine would."""

import asyncio
import gc
import math
import os
import shutil
import socket
import tempfile
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import orjson

from refinery.errors import UserError
from refinery.graph.results import since
from refinery.graph.rows import Failures, Row, RowWork, Task
from refinery.models.interface import Counts
from refinery.models.services import Services
from refinery.ops._context import Context, side_by_side
from refinery.store.bucket import Bucket
from refinery.store.parts import Known, PartJournal
from refinery.store.relay import Relay
from refinery.versions import versions

SPENDING = ".spending"
"""Ends the name of a file that says what one worker's models were asked."""
MOST = 1 << 20
"""Bytes of it."""
EVERY = 1.0
"""Seconds between two pieces of a journal in a bucket: a death costs the answers of so long."""


@dataclass(frozen=True, slots=True)
class Place:
    """Where a run is at home."""

    folder: Path
    """Which all machines share."""
    known: Path
    """In it: what the store knew when these parts were handed out, under a name of its own."""
    store: Path
    output: str = ""
    """The bucket that carries the folder's files, where machines do not share it."""


@dataclass(frozen=True, slots=True)
class Done:
    """What the driver is told of a part whose outcomes are in the shared folder."""

    failures: Failures
    usage: Mapping[str, Counts]
    """What each model was asked since the last part."""
    taken: Counter[str]
    """Answers that the stores of other specs had, by their folder."""
    error: str = ""
    """Why the run cannot go on."""
    spent: str = ""
    """The model whose budget is the reason."""


class Worker:
    """A Ray actor, for all steps of a run. Where it dies Ray makes another, which is given the same parts again."""

    def __init__(self, current: Path, name: str):
        """`current`: the folder from which the spec's paths are seen. `name`: no other worker's but those in whose
        place this one is."""
        self._name = name
        os.environ.pop("OMP_NUM_THREADS", None)  # Ray's limit of one: there is one worker a machine
        with suppress(OSError):
            os.chdir(current)
        gc.freeze()
        gc.set_threshold(50_000, 20, 20)  # as in graph/run.py
        self._turn = asyncio.Lock()
        self._step: _StepWork | None = None

    async def ready(self, place: Place, version: str) -> str:
        """What this machine lacks to work for a driver of that version; empty where it lacks nothing."""
        return lacking(place, version)

    async def work(self, task: Sequence[Any], place: Place, name: str, rows: Sequence[Row]) -> Done:
        """Leave the part of that name in the shared folder. Several are worked on at the same time, so that the models
        have enough to do while one comes to its end. `task`: a Ray reference to it, in a list so that it is read once
        and not for each part."""
        async with self._turn:
            if self._step is None or self._step.place.known.name != place.known.name:
                given, kind = await task[0], _RelayedWork if place.output else _StepWork
                try:
                    before, self._step = self._step, kind(given, place, self._name)
                except UserError as why:
                    return Done(Failures(given.step.name, given.limits), {}, Counter(), _here(why))
                await self._step.begin(before)
            step = self._step
        return await step.work(name, rows)

    async def leave(self) -> bytes:
        """When a step's parts are over: delete this machine's own files. Returns the answers that no bucket has."""
        return self._step.leave() if isinstance(self._step, _RelayedWork) else b""


class _StepWork:
    """A worker's models and what it knows, for one step."""

    def __init__(self, task: Task, place: Place, worker: str):
        self.task, self.place = task, place
        self._part: ContextVar[PartJournal] = ContextVar("part")
        self._told: dict[str, Counts] = {}
        self._spending = os.open(_spending(place, worker), os.O_RDWR | os.O_CREAT)

    async def begin(self, before: "_StepWork | None") -> None:
        """With the models of the step before that this one asks too (one that asks none leaves all for the next), and
        with what is left of the budget where a dead worker had begun."""
        if before:
            await before.close(self._services, self.task.step.models or self.task.models)
            self._told = self._asked()
        if noted := os.pread(self._spending, MOST, 0).partition(b"\n")[0]:
            asked, told = [{name: Counts(**each) for name, each in found.items()} for found in orjson.loads(noted)]
            await self._services.add(asked)
            self._told = told

    def _note(self) -> None:
        """What the models were asked, and how much of that the driver knows."""
        os.pwrite(self._spending, orjson.dumps([self._asked(), self._told]) + b"\n", 0)

    async def work(self, name: str, rows: Sequence[Row]) -> Done:
        """See Worker.work."""
        step, place = self.task.step, self.place.folder / name
        failures = Failures(step.name, self.task.limits)
        error = ""
        if not place.exists():  # else a worker died when all was done
            journal = PartJournal(self._known, place)
            self._part.set(journal)  # for the tasks that begin here
            try:
                if self._spent():
                    raise UserError("nothing is left of the budget")
                work = RowWork(step, self._ctx, failures, partial(journal.outcome, step.fingerprint))
                await self._during(name, work.all(iter(rows), len(rows)))
                await asyncio.to_thread(journal.write)
            except UserError as why:
                error = str(why)
            except ModuleNotFoundError as why:
                error = f"machine {socket.gethostname()} has no {why.name}: install on all what is installed here"
            finally:
                journal.close()
        return Done(failures, self._usage(), self._taken(), error, self._spent())

    async def _during(self, name: str, work: Awaitable[None]) -> None:
        await work

    async def close(self, heir: Services, asked: Collection[str]) -> None:
        await self._services.close(heir, asked)
        os.close(self._spending)

    @cached_property
    def _known(self) -> Known:
        return Known(self.place.known, self.place.store)

    @cached_property
    def _services(self) -> Services:
        journal: Any = _Current(self._part, self._note)
        return Services(self.task.models, self._known, journal, self.task.identities)

    @cached_property
    def _ctx(self) -> Context:
        ctx = Context(self.task.step.name, self.task.seed, self._services, self.task.window)
        ctx.prepared = self.task.prepared
        return ctx

    def _asked(self) -> dict[str, Counts]:
        return {name: replace(counts, in_flight=0) for name, counts in self._services.usage().items()}

    def _usage(self) -> dict[str, Counts]:
        before, self._told = self._told, self._asked()
        self._note()
        return {name: since(before.get(name, Counts()), counts) for name, counts in self._told.items()}

    def _spent(self) -> str:
        """A model that has no budget left."""
        budgets = {name: model.budget for name, model in self.task.models.items() if model.budget is not None}
        return next((name for name, counts in self._asked().items() if counts.cost >= budgets.get(name, math.inf)), "")

    def _taken(self) -> Counter[str]:
        beside = self._known.beside
        taken, beside.taken = beside.taken, Counter()
        return taken


class _RelayedWork(_StepWork):
    """The same in a folder of the worker's own, whose files a bucket carries."""

    def __init__(self, task: Task, place: Place, worker: str):
        """UserError where this machine cannot use the bucket."""
        bucket, own = Bucket(place.output), _scratch() / place.folder.name
        place = replace(place, folder=own, known=own / place.known.name)
        self._relay, self._account = Relay(bucket, own), _spending(place, worker)
        if not self._relay.fetch(place.known):
            raise UserError(f"output {place.output}: the run's files are not there; all machines must reach the same")
        self._relay.fetch(self._account)
        super().__init__(task, place, worker)
        self._relay.send(self._account)  # a machine that may not write pays for nothing

    async def work(self, name: str, rows: Sequence[Row]) -> Done:
        done = Done(Failures(self.task.step.name, self.task.limits), {}, Counter())
        try:
            await asyncio.to_thread(self._relay.fetch_part, name)
            done = await super().work(name, rows)
            if not done.error:
                await asyncio.to_thread(self._relay.send_part, name)
                await asyncio.to_thread(self._relay.send, self._account)
        except UserError as why:
            done = replace(done, error=_here(why))
        return done

    async def _during(self, name: str, work: Awaitable[None]) -> None:
        """Send the answers while they come."""
        ended = asyncio.Event()

        async def rows() -> None:
            await work
            ended.set()

        async def send() -> None:
            last = False
            while not last:
                with suppress(TimeoutError):
                    last = await asyncio.wait_for(ended.wait(), EVERY)
                if await asyncio.to_thread(self._relay.send_answers, name):
                    await asyncio.to_thread(self._relay.send, self._account)

        await side_by_side([rows(), send()])

    def leave(self) -> bytes:
        """See Worker.leave. Parts still under way stop when they find their journals gone."""
        unsent = b"".join(self._relay.unsent("*").values())
        shutil.rmtree(self.place.folder.parent, ignore_errors=True)
        return unsent


def _scratch() -> Path:
    """A new folder of this process. Those that killed workers left on this machine are deleted."""
    prefix = f"refinery-worker-{socket.gethostname()}-"
    for left in Path(tempfile.gettempdir()).glob(f"{prefix}*"):
        try:
            os.kill(int(left.name.removeprefix(prefix).rpartition("-")[0]), 0)
        except ProcessLookupError:
            shutil.rmtree(left, ignore_errors=True)
        except (PermissionError, ValueError):  # another user's, or another machine's
            continue
    return Path(tempfile.mkdtemp(prefix=f"{prefix}{os.getpid()}-"))


def _spending(place: Place, worker: str) -> Path:
    return place.known.with_suffix(f".{worker}{SPENDING}")


def _here(error: UserError) -> str:
    return f"machine {socket.gethostname()}: {error}"


def lacking(place: Place, version: str) -> str:
    """See Worker.ready."""
    machine = socket.gethostname()
    if (here := versions()["refinery"]) != version:
        return f"machine {machine} has Refinery {here}, the driver {version}: install the same on all"
    if place.output:
        return ""
    share = "put store: in a folder that all machines share, or name a bucket under output:"
    if not place.known.exists():
        return f"machine {machine} does not see {place.folder}: {share}"
    try:
        probe = place.folder / f"{machine}.{os.getpid()}"
        probe.touch()
        probe.unlink()
    except OSError as error:
        return f"machine {machine} cannot write in {place.folder} ({error.strerror}): {share}"
    return ""


class _Current:
    """The journal of the part that the asking row is of."""

    def __init__(self, part: ContextVar[PartJournal], noted: Callable[[], None]):
        """`noted` is called after each answer."""
        self._part, self._noted = part, noted

    def append(self, table: str, row: Mapping[str, Any]) -> None:
        self._part.get().append(table, row)
        self._noted()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._part.get(), name)
