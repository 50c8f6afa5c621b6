"""Split a step's rows into parts, run them on the workers of a Ray cluster, and import the results into the store."""

import asyncio
import logging
import time
import uuid
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, aclosing, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import ray
from ray.exceptions import ActorUnavailableError, RayActorError, RayError, RayTaskError
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

from refinery.errors import UserError, one_line
from refinery.graph.cluster.engines import Machine, engines, lacking_program
from refinery.graph.cluster.twins import ROUNDS, Twins
from refinery.graph.cluster.worker import Done, Place, Worker, prepare_process
from refinery.graph.rows import Part, Row, Task
from refinery.models.settings import ModelSpec
from refinery.ops._context import side_by_side
from refinery.records import digest
from refinery.spec.plugins import collect_sources
from refinery.store.bucket import Bucket
from refinery.store.parts import ANSWERS, folder, take, take_left
from refinery.store.relay import Relay
from refinery.store.store import Store
from refinery.versions import versions

AT_ONCE = 2
"""Concurrent parts per worker: while one finishes, the other keeps the models busy."""
SECONDS = 5.0
"""Target seconds per part: a worker's answers are shown, and counted against `limits`, only when its part is done."""
MOST = 4000
"""Maximum rows per part when there are many workers."""
OUT = 24_000
"""Total rows in flight when there are few workers. Their parts are larger, since writes slow down as a store grows."""
DEATHS = 5
"""The run stops after this many worker deaths on one part, or during startup."""


@dataclass(slots=True)
class _Parts:
    """A step's rows, split into parts on demand. A dead worker's part goes to another worker."""

    rows: Twins
    left: int
    """Approximate number of rows not yet in a part."""
    slots: int
    """Parts that are worked on at a time."""
    least: int
    """Minimum rows per part: enough to keep the models busy."""
    done: asyncio.Queue[Part | None] = field(default_factory=asyncio.Queue)
    """Finished parts; None marks the end."""
    pace: float = 0.0
    """Throughput of the last part, in rows per second."""
    _out: int = 0
    _again: list[list[Row]] = field(default_factory=list)
    _deaths: Counter[str] = field(default_factory=Counter)
    _change: asyncio.Condition = field(default_factory=asyncio.Condition)

    async def next(self) -> list[Row]:
        """Return the next part. Parts are small at the start and near the end, so that no worker waits long for the
        last one. Returns [] once no rows are left and no part in progress could be requeued."""
        async with self._change:
            while not (rows := self._again.pop() if self._again else await asyncio.to_thread(self._cut)):
                if not self._out:
                    self.done.put_nowait(None)
                    return []
                await self._change.wait()
            self._out += 1
            return rows

    def _cut(self) -> list[Row]:
        size = min(max(MOST, OUT // self.slots), round(SECONDS * self.pace), self.left // (2 * self.slots))
        rows = self.rows.take(max(self.least, size))
        self.left -= len(rows)
        return rows

    async def end(self, part: Part) -> None:
        """Record a finished part."""
        async with self._change:
            self.done.put_nowait(part)
            self._out -= 1
            self._change.notify_all()

    async def back(self, name: str, rows: list[Row], error: RayActorError) -> None:
        """Requeue a part whose worker died. Raises UserError if too many workers died on it."""
        async with self._change:
            self._deaths[name] += 1
            if self._deaths[name] == DEATHS:
                raise _dying(error)
            self._again.append(rows)
            self._out -= 1
            self._change.notify_all()


class RayCluster:
    """See graph/rows.py, Cluster."""

    def __init__(self) -> None:
        self._workers: dict[tuple[Machine, int], Any] = {}
        """Keyed by (machine, index on that machine)."""

    def check(self, models: Mapping[str, ModelSpec]) -> None:
        nodes = _nodes()
        for name, model in models.items():
            if model.backend == "vllm":
                placed = engines({name: model}, nodes) or [each for each in nodes if each[1]] or nodes
                for node in dict.fromkeys(node for node, _ in placed):
                    look = ray.remote(lacking_program).options(num_cpus=0, scheduling_strategy=_on(node))
                    if wrong := ray.get(look.remote(Path.cwd(), model.command)):
                        raise UserError(f"models.{name}: {wrong}")

    def sees(self, path: Path) -> bool:
        look = ray.remote(_exists)
        return all(ray.get([look.options(num_cpus=0, scheduling_strategy=_on(n)).remote(path) for n, _ in _nodes()]))

    async def work(
        self, task: Task, rows: Iterator[Row], total: int, store: Store, run_id: str, spent: Mapping[str, float]
    ) -> AsyncGenerator[Part]:
        asks = bool(task.step.models) and not task.step.columns  # columns: a deferred row would be stored far away
        cost = dict(spent)
        with ExitStack() as spools:
            for number in range(ROUNDS):
                twins = Twins(rows, number, apart=asks)
                rows = iter(spools.enter_context(twins.later))
                async with aclosing(self._round(task, twins, total, store, run_id, cost)) as parts:
                    async for part in parts:
                        for name, counts in part.usage.items():
                            cost[name] = cost.get(name, 0.0) + counts.cost
                        yield part
                if not (total := twins.waiting):
                    return

    async def _round(
        self, task: Task, rows: Twins, total: int, store: Store, run_id: str, spent: Mapping[str, float]
    ) -> AsyncGenerator[Part]:
        shared = folder(store, run_id)
        place = Place(shared, shared / f"{uuid.uuid4().hex}.duckdb", store.path, task.output)
        place.folder.mkdir(parents=True, exist_ok=True)
        await asyncio.to_thread(store.copy_answers, place.known, list(task.step.models.values()))
        relay = Relay(Bucket(task.output), shared) if task.output else None
        if relay:
            await asyncio.to_thread(relay.send, place.known)
        least = max(1, task.window // 4)
        workers = self._staff(_machines(task)[: max(1, total // least)])
        given = ray.put(_sharing(task, len(workers), spent))  # Ray records each call; this may hold API keys
        parts = _Parts(rows, total, AT_ONCE * len(workers), least)
        serving = (_serve(worker, task, given, place, store, parts, relay) for worker in workers)
        work = asyncio.create_task(side_by_side(serving))
        work.add_done_callback(lambda _: parts.done.put_nowait(None))
        ended = False
        try:
            while (part := await parts.done.get()) is not None:
                yield part
            if work.done():
                work.result()  # re-raise its error; it keeps running while a worker has no machine
            ended = True
        finally:
            work.cancel()
            if relay:
                (shared / f"unsent{ANSWERS}").write_bytes(_unsent(workers))
            if not ended:
                self._dismiss(self._workers)  # they are still busy
            await asyncio.gather(work, return_exceptions=True)
            if relay:
                with suppress(UserError):  # the next run collects what stays in the bucket
                    await asyncio.to_thread(relay.collect_all)
            await asyncio.to_thread(take_left, store)

    def each[Result](
        self, function: Callable[..., Result], given: Any, calls: Sequence[tuple[Any, ...]]
    ) -> Iterator[tuple[int, Result]]:
        room = {"num_gpus": 1, "num_cpus": 0} if any(gpus for _, gpus in _nodes()) else {"num_cpus": 1}
        task = ray.remote(_called).options(max_retries=0, **room)  # Ray would retry forever when out of memory
        shared, deaths = [ray.put(collect_sources()), ray.put((function, given))], Counter[int]()  # as in _round
        waiting = {task.remote(shared, *call): number for number, call in enumerate(calls)}
        try:
            while waiting:
                (done, *_), _ = ray.wait(list(waiting))
                number = waiting.pop(done)
                try:
                    found = ray.get(done)
                except RayTaskError:
                    raise  # a bug
                except RayError as error:
                    deaths[number] += 1
                    if deaths[number] == DEATHS:
                        raise _dying(error) from error
                    waiting[task.remote(shared, *calls[number])] = number
                else:
                    yield number, found
        finally:
            for left in waiting:
                ray.cancel(left, force=True)

    def _staff(self, places: Sequence[Machine]) -> list[Any]:
        """Return a worker for each place, reusing those of earlier steps. Other GPU workers are stopped only if a new
        worker needs GPUs; until then their engines stay up for later steps."""
        wanted = [(place, places[:number].count(place)) for number, place in enumerate(places)]
        if any(gpus for (_, gpus), _ in {*wanted} - self._workers.keys()):
            self._dismiss([key for key in self._workers if key not in wanted and key[0][1]])
        for key in wanted:
            if key not in self._workers:
                node, gpus = key[0]
                self._workers[key] = (
                    ray.remote(Worker)
                    .options(
                        num_cpus=0,  # so that it need not wait for other work to end
                        num_gpus=gpus,
                        max_restarts=-1,
                        scheduling_strategy=_on(node),
                    )
                    .remote(Path.cwd(), uuid.uuid4().hex[:8], collect_sources())
                )
        return [self._workers[key] for key in wanted]

    def _dismiss(self, keys: Iterable[tuple[Machine, int]]) -> None:
        for key in list(keys):
            ray.kill(self._workers.pop(key))


async def _serve(
    worker: Any, task: Task, given: Any, place: Place, store: Store, parts: _Parts, relay: Relay | None
) -> None:
    """Send parts to the worker until none is left."""

    async def slot() -> None:
        while rows := await parts.next():
            name = digest([task.step.fingerprint, [[position, example.id] for position, example in rows]])
            began = time.monotonic()
            try:
                found: Done = await _answer(worker.work.remote([given], place, name, rows))
            except RayActorError as error:
                await parts.back(name, rows, error)
                logging.getLogger("refinery").warning(f"a worker died: another takes its {len(rows):,} rows")
                await _ready(worker, place, task)
                continue
            parts.pace = len(rows) / (time.monotonic() - began)
            if found.error:
                raise UserError(_why(found, task))
            if relay:
                await asyncio.to_thread(relay.collect, name)
            counts = await asyncio.to_thread(take, store, place.folder / name, new=True)
            store.beside.taken.update(found.taken)
            await parts.end(Part(counts, found.failures, found.usage))

    await _ready(worker, place, task)
    await side_by_side(slot() for _ in range(AT_ONCE))


def _unsent(workers: Sequence[Any]) -> bytes:
    """Return the journal lines that workers have not uploaded yet. Dead workers return none."""
    found = b""
    for call in ray.wait([worker.leave.remote() for worker in workers], num_returns=len(workers), timeout=SECONDS)[0]:
        with suppress(RayError):
            found += ray.get(call)
    return found


async def _ready(worker: Any, place: Place, task: Task) -> None:
    """Wait until the worker is ready. Raises UserError if it never will be."""
    deaths, package = 0, task.step.module.__name__.partition(".")[0]
    while True:
        try:
            if lacking := await _answer(worker.ready.remote(place, versions()["refinery"], package)):
                raise UserError(lacking)
            return
        except ActorUnavailableError:
            pass  # Ray restarts it as soon as a machine has capacity
        except RayActorError as error:
            deaths += 1
            if deaths == DEATHS:
                raise _dying(error) from error
        await asyncio.sleep(0.5)


async def _answer(called: Any) -> Any:
    """Await a worker method's result. Any exception that the method raises is a bug."""
    return await asyncio.wrap_future(called.future())


def _exists(path: Path) -> bool:
    return path.exists()


def _called(shared: Sequence[Any], *call: Any) -> Any:
    """`shared`: Ray's references to the plugin files, and to the function with its first argument."""
    prepare_process(ray.get(shared[0]))
    function, given = ray.get(shared[1])
    return function(given, *call)


def _dying(error: RayError) -> UserError:
    first, *_, last = [line for line in str(error).splitlines() if line.strip()] * 2
    why = one_line(Exception(last if "creation task" in first else first))
    return UserError(f"the cluster's workers keep dying ({why}); `ray logs` has more")


def _why(found: Done, task: Task) -> str:
    if not found.spent:
        return found.error
    return (
        f"models.{found.spent}: a worker has spent its share of the budget of ${task.models[found.spent].budget:g}; "
        "all answers are kept: run the same command again to spend as much again, or raise budget"
    )


def _machines(task: Task) -> list[Machine]:
    """Return each worker's machine and GPU count; by default one worker per machine. If the step's models run inside
    the workers, only GPU machines are used, if any exist: one worker per GPU, one per machine if vLLM distributes its
    GPUs, or one per engine with `replicas`."""
    models = {name: task.models[name] for name in task.step.models}
    if placed := engines(models, _nodes()):
        return placed
    backends = {model.backend for model in models.values()} - {"openai"}
    found: list[Machine] = []
    for node, gpus in _nodes():
        gpus = gpus if backends else 0
        found += [(node, gpus)] if "vllm" in backends or not gpus else [(node, 1)] * gpus
    return [each for each in found if each[1]] or found


def _on(node: str) -> NodeAffinitySchedulingStrategy:
    return NodeAffinitySchedulingStrategy(node, soft=True)


def _nodes() -> list[Machine]:
    """Return every usable machine with its GPU count."""
    alive = [(node["NodeID"], node["Resources"]) for node in ray.nodes() if node["Alive"]]
    found = [(node, int(has.get("GPU", 0))) for node, has in alive if has.get("CPU", 0) >= 1]
    if not found:
        raise UserError("the Ray cluster has no machine with a CPU")
    return found


def _sharing(task: Task, workers: int, spent: Mapping[str, float]) -> Task:
    """Return the task for one of `workers` workers, with an equal share of each model's remaining budget."""
    models = dict(task.models)
    for name, model in task.models.items():
        if model.budget:
            before = sum(cost for other, cost in spent.items() if task.models[other] == model)
            models[name] = model.model_copy(update={"budget": max(model.budget - before, 0.0) / workers})
    return replace(task, models=models)
