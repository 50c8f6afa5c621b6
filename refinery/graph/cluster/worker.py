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
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import orjson

from refinery.errors import UserError
from refinery.errors.shadowing import claim_packages
from refinery.graph.results import since
from refinery.graph.rows import Failures, Row, RowWork, Task
from refinery.models.interface import Counts
from refinery.models.services import Services
from refinery.ops._context import Context, side_by_side
from refinery.spec.plugins import receive_sources
from refinery.store.bucket import Bucket
from refinery.store.parts import Known, PartJournal
from refinery.store.relay import Relay
from refinery.versions import versions

SPENDING = ".spending"
"""Suffix of the file that records one worker's model usage."""
MOST = 1 << 20
"""Maximum bytes read from that file."""
EVERY = 1.0
"""Seconds between journal uploads to a bucket. A worker that dies loses this many seconds of answers."""


@dataclass(frozen=True, slots=True)
class Place:
    """The locations of a run's files."""

    folder: Path
    """The folder that all machines share."""
    known: Path
    """A uniquely named file in `folder`: a snapshot of the store's answers when these parts were handed out."""
    store: Path
    output: str = ""
    """The bucket that transfers the folder's files if the machines do not share the folder."""


@dataclass(frozen=True, slots=True)
class Done:
    """A worker's report to the driver on a part whose outcomes are in the shared folder."""

    failures: Failures
    usage: Mapping[str, Counts]
    """Each model's usage since the last part."""
    taken: Counter[str]
    """Number of answers reused from the stores of other specs, by folder."""
    error: str = ""
    """Why the run cannot continue."""
    spent: str = ""
    """The model whose exhausted budget caused the error."""


def prepare_process(plugins: Mapping[Path, bytes]) -> None:
    """Call it in a process of Ray's before unpickling what the driver sent. Ray puts the driver's folder first on the
    import path, and other machines may not have the plugin files."""
    claim_packages()
    receive_sources(plugins)


class Worker:
    """A Ray actor for all steps of a run. If it dies, Ray starts another, which is given the same parts again."""

    def __init__(self, current: Path, name: str, plugins: Mapping[Path, bytes] | None = None):
        """`current`: the folder that the spec's paths are relative to. `name`: unique, except that a restarted worker
        keeps its predecessor's. `plugins`: the code of the driver's plugin files."""
        prepare_process(plugins or {})
        self._name = name
        os.environ.pop("OMP_NUM_THREADS", None)  # undo Ray's one-thread limit: there is one worker per machine
        with suppress(OSError):
            os.chdir(current)
        gc.freeze()
        gc.set_threshold(50_000, 20, 20)  # as in graph/run.py
        self._turn = asyncio.Lock()
        self._step: _StepWork | None = None

    async def ready(self, place: Place, version: str, package: str = "refinery") -> str:
        """Return why this machine cannot run an operation of `package` for a driver of that version, or ""."""
        if find_spec(package) is None:
            return f"machine {socket.gethostname()} has no {package}: install it on all machines"
        return lacking(place, version)

    async def work(self, task: Sequence[Any], place: Place, name: str, rows: Sequence[Row]) -> Done:
        """Process the named part and write it to the shared folder. Several parts run concurrently, to keep the models
        busy while one finishes. `task`: a Ray reference, wrapped in a list so that it is fetched once, not per part."""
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
        """Delete this machine's local files after a step's last part. Returns the answers not yet uploaded."""
        return self._step.leave() if isinstance(self._step, _RelayedWork) else b""


class _StepWork:
    """A worker's models and cached answers for one step."""

    def __init__(self, task: Task, place: Place, worker: str):
        self.task, self.place = task, place
        self._part: ContextVar[PartJournal] = ContextVar("part")
        self._told: dict[str, Counts] = {}
        self._spending = os.open(_spending(place, worker), os.O_RDWR | os.O_CREAT)

    async def begin(self, before: _StepWork | None) -> None:
        """Take over the previous step's models that this step also uses (a step that uses none keeps all for the next).
        If this worker replaces a dead one, restore its usage, so that only the remaining budget is spent."""
        if before:
            await before.close(self._services, self.task.step.models or self.task.models)
            self._told = self._asked()
        if noted := os.pread(self._spending, MOST, 0).partition(b"\n")[0]:
            asked, told = [{name: Counts(**each) for name, each in found.items()} for found in orjson.loads(noted)]
            await self._services.add(asked)
            self._told = told

    def _note(self) -> None:
        """Record the models' usage, and how much of it was reported to the driver."""
        os.pwrite(self._spending, orjson.dumps([self._asked(), self._told]) + b"\n", 0)

    async def work(self, name: str, rows: Sequence[Row]) -> Done:
        """See Worker.work."""
        step, place = self.task.step, self.place.folder / name
        failures = Failures(step.name, self.task.limits)
        error = ""
        if not place.exists():  # else a worker finished the part before dying
            journal = PartJournal(self._known, place)
            self._part.set(journal)  # inherited by the tasks started here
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
    """A _StepWork that uses a local folder and transfers its files through a bucket."""

    def __init__(self, task: Task, place: Place, worker: str):
        """Raises UserError if this machine cannot use the bucket."""
        bucket, own = Bucket(place.output), _scratch() / place.folder.name
        place = replace(place, folder=own, known=own / place.known.name)
        self._relay, self._account = Relay(bucket, own), _spending(place, worker)
        if not self._relay.fetch(place.known):
            raise UserError(f"output {place.output}: the run's files are not there; all machines must reach the same")
        self._relay.fetch(self._account)
        super().__init__(task, place, worker)
        self._relay.send(self._account)  # check write access before any paid request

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
        """Upload the answers as they arrive."""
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
    """Create a temporary folder for this process, and delete those that killed workers left on this machine."""
    prefix = f"refinery-worker-{socket.gethostname()}-"
    for left in Path(tempfile.gettempdir()).glob(f"{prefix}*"):
        try:
            os.kill(int(left.name.removeprefix(prefix).rpartition("-")[0]), 0)
        except ProcessLookupError:
            shutil.rmtree(left, ignore_errors=True)
        except PermissionError, ValueError:  # another user's, or another machine's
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
    """A proxy for the journal of the current row's part."""

    def __init__(self, part: ContextVar[PartJournal], noted: Callable[[], None]):
        """`noted` is called after each answer."""
        self._part, self._noted = part, noted

    def append(self, table: str, row: Mapping[str, Any]) -> None:
        self._part.get().append(table, row)
        self._noted()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._part.get(), name)
