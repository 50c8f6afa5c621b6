"""Gather one step's requests to one model into batches, and follow each batch until its answers are stored.

No request is submitted twice, wherever a run is killed. A batch is recorded (refinery/store/batches.py) before the
service is asked to create it, and its record is removed only once its answers are in the store. So a request is either
answered, or in a recorded batch, or not submitted.
"""

import asyncio
import logging
import sys
import time
import uuid
from bisect import bisect_right
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import accumulate
from typing import TYPE_CHECKING, Any, cast

from refinery.errors import RowError, UserError
from refinery.models.batch.client import ENDED, QUEUE_FULL, BatchClient, QueueFull
from refinery.models.batch.lines import (
    InputLine,
    Result,
    parse_request,
    parse_results,
    read_result,
    request_id,
    split_lines,
    to_row_error,
    write_line,
)
from refinery.models.cache import CachedModel
from refinery.models.http import Failure
from refinery.models.interface import Reply, Request, Sampling
from refinery.models.openai import OpenAIModel
from refinery.models.servers import HOPELESS
from refinery.models.services import Services
from refinery.models.settings import without_address
from refinery.store.batches import BatchRecord, OpenBatches

if TYPE_CHECKING:
    from openai.types import Batch


QUIET_SECONDS = 5.0
"""Requests are submitted once no new one has come for this long."""
FIRST_POLL_SECONDS, LONGEST_POLL_SECONDS = 5.0, 60.0
SETTLE_SECONDS = 60.0
"""How long the service may take to list a batch whose creation it did not confirm."""
OF_ONE_ROW = ("prompt_too_long", "refused")
"""Failures that say nothing about the other requests."""
LONGEST_PAUSE_SECONDS, BLOCKED_SECONDS = 600.0, 86_400.0
"""Between two tries at a full queue, and until a queue that takes nothing ends the run. Other jobs' batches that hold
it have ended by then."""

log = logging.getLogger("refinery")


def find_batched(services: Services, identities: Mapping[str, str]) -> list[str]:
    """Return the models, of those given as name to identity, that need a queue: they have `batch`, or had it in a run
    that left a batch open. Those with `batch` come first."""
    served = [name for name in identities if services.specs[name].backend == "openai"]
    left_open = {record.identity for record in OpenBatches(services.store.path).read_records()} if served else set()
    for name in served:
        for identity in left_open - {*identities.values()}:
            if identity == without_address(identities[name]):  # so stored by Refinery 0.4.0, and paid for
                cure = "set `provider: any` to collect it"
                raise UserError(f"models.{name}: a batch is open at a server whose address was not recorded; {cure}")
    names = [name for name in served if services.specs[name].batch or identities[name] in left_open]
    return sorted(names, key=lambda name: not services.specs[name].batch)


@asynccontextmanager
async def batching(services: Services, step: str, names: Sequence[str]) -> AsyncIterator[None]:
    """In the block, the named models send through a queue. Batches that are open at its end stay recorded."""
    batches = OpenBatches(services.store.path)
    models = [await services.model(name) for name in names]
    queues: dict[str, BatchQueue] = {}
    interrupted = False
    try:
        for model in models:
            if model.identity not in queues:  # a batch is followed once, though several entries name its model
                queues[model.identity] = BatchQueue(model, batches, step, lambda: services.counts().in_flight > 0)
                queues[model.identity].resume()
            model.detour = queues[model.identity].generate
        yield
    except asyncio.CancelledError:
        interrupted = True
        raise
    finally:
        for model in models:
            model.detour = None
        for queue in queues.values():
            await queue.close()
        if queues and not interrupted:
            batches.clean()


class BatchQueue:
    """`generate` answers like a direct request, and raises the same errors."""

    def __init__(self, cache: CachedModel, batches: OpenBatches, step: str, is_busy: Callable[[], bool]):
        """`is_busy`: whether direct requests are in flight, whose rows may have more to add to the next batch."""
        self._cache, self._batches, self._step, self._is_busy = cache, batches, step, is_busy
        self._model = cast(OpenAIModel, cache.model)
        self._spec, self._place = self._model.spec, self._model.place
        self._client = BatchClient(self._model.servers)
        self._results: dict[str, asyncio.Future[Result]] = {}
        """By request id: of the pending and the submitted requests, and results that no row has taken yet."""
        self._pending: list[InputLine] = []
        self._open: dict[str, BatchRecord] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._error: Exception | None = None
        self._probing = asyncio.Lock()
        self._probed: set[tuple[bool, Sampling]] = set()
        self._failed_probes = 0
        self._supported = self._rationed = False
        self._capacity = sys.maxsize
        """Requests that the service may accept in all open batches together."""
        self._pause = self._paused_until = 0.0
        self._blocked_since: float | None = None
        """When the queue first refused a batch, if it has run none since."""

    def resume(self) -> None:
        """Start submitting, and take up the batches of earlier runs. Call before any request is looked up."""
        self._resolve(self._batches.read_failures())
        for record in self._batches.read_records():
            if record.identity == self._model.identity:
                log.warning(f"{self._place}: waiting for a batch of {record.requests:,} requests from an earlier run")
                self._follow(record, [parse_request(each) for each in self._batches.read_requests(record)])
        self._start(self._submit_when_quiet())

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._client.close()

    async def generate(self, request: Request) -> Reply:
        custom_id, tries = request_id(request), 0
        while not self._error:
            if custom_id not in self._results:
                if not self._spec.batch:
                    return await self._cache.send(request)
                if reply := await self._probe(request):
                    return reply
                line = await write_line(self._model, request)
                self._pending += [] if custom_id in self._results else [line]
            future = self._future_of(custom_id)
            result = await asyncio.shield(future)
            if isinstance(result, RowError):  # it stays, for an equal request of another row
                raise result
            if self._results.get(custom_id) is future:
                del self._results[custom_id]
            if isinstance(result, Reply):
                return result
            if isinstance(result, Failure):
                tries += 1
                if tries > self._spec.retries:
                    raise to_row_error(result)
                self._model.counts.retries += 1
        raise self._error

    def _future_of(self, custom_id: str) -> asyncio.Future[Result]:
        if custom_id not in self._results:
            self._results[custom_id] = asyncio.get_running_loop().create_future()
        return self._results[custom_id]

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        """Run `work` in the background. If it fails, every request raises its error."""

        def stop_on_error(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and isinstance(error := task.exception(), Exception):
                self._error = self._error or error
                self._resolve(dict.fromkeys(self._results))

        self._tasks.append(asyncio.create_task(work))
        self._tasks[-1].add_done_callback(stop_on_error)

    def _resolve(self, results: Mapping[str, Result]) -> None:
        for custom_id, result in results.items():
            if not (future := self._future_of(custom_id)).done():
                future.set_result(result)

    # ---- submitting

    async def _probe(self, request: Request) -> Reply | None:
        """Send the request directly, unless one with its settings has been answered: a refused parameter then costs
        seconds and not a day, and the batch's lines do without it. Return None if the request may join a batch."""
        settings = isinstance(request.prompt, str), replace(request.sampling, max_tokens=0)
        if settings in self._probed:
            return None
        async with self._probing:
            if settings in self._probed:
                return None
            if not self._supported:
                await self._or_stop(self._client.check_support())
                self._supported = True
            try:
                reply = await self._cache.send(request)
            except RowError as error:
                self._batches.add_failures({request_id(request): error})
                self._failed_probes += error.reason not in OF_ONE_ROW
                if self._failed_probes >= HOPELESS:
                    failed = f"{self._failed_probes} direct requests failed, so no batch was submitted"
                    raise UserError(f"{self._place}: {failed}; the last: {error}") from None
                raise
            self._probed.add(settings)
            return reply

    async def _submit_when_quiet(self) -> None:
        while not self._error:
            before = len(self._pending)
            await asyncio.sleep(QUIET_SECONDS)
            is_paused = time.monotonic() < self._paused_until
            if 0 < len(self._pending) == before and not self._is_busy() and not self._error and not is_paused:
                count = self._count_submittable()
                lines, self._pending = self._pending[:count], self._pending[count:]
                for batch in split_lines(lines):
                    await self._submit(batch)

    def _count_submittable(self) -> int:
        """Return how many pending requests the service's queue and the budget allow now. Raises UserError once the
        budget is as good as spent: ever smaller batches would each take a day."""
        if stopped := self._model.servers.halted:
            raise stopped
        count = max(0, min(len(self._pending), self._capacity - self._count_open_requests()))
        if (budget := self._spec.budget) is None:
            return count
        left = budget - self._model.counts.cost - sum(record.reserved for record in self._open.values())
        totals = list(accumulate(line.reserved for line in self._pending[:count]))
        covered = bisect_right(totals, left)
        if covered == count:
            return count
        if self._open:  # they will cost less than is reserved for them
            return 0
        short = (
            f"{self._place}: ${left:.4g} of the budget of ${budget:g} is left, which covers {covered:,} of {count:,} "
            f"requests at `max_tokens` (${totals[-1]:.4g})"
        )
        if not covered or (self._rationed and 2 * covered < count):
            raise UserError(f"{short}; all answers are kept: run the same command again, or raise `budget`")
        self._rationed = True
        log.warning(f"{short}; the others wait for a later batch")
        return covered

    def _count_open_requests(self) -> int:
        return sum(record.requests for record in self._open.values())

    async def _submit(self, lines: Sequence[InputLine]) -> None:
        name, requests = uuid.uuid4().hex, [line.request for line in lines]
        file = await self._or_stop(self._client.upload(f"refinery-{name}.jsonl", b"".join(line.text for line in lines)))
        reserved = sum(line.reserved for line in lines)
        record = BatchRecord(name, self._model.identity, self._step, len(lines), reserved, file.id, file.created_at)
        self._batches.add(record, requests)
        try:
            batch = await self._client.create(file.id, lines[0].endpoint, name)
        except (UserError, QueueFull) as error:
            self._batches.remove(record)
            await self._delete_files([file.id])
            if isinstance(error, UserError):
                raise
            if stop := self._shrink(self._count_open_requests(), len(lines)):
                raise stop from None
            return self._resolve(dict.fromkeys(map(request_id, requests)))
        except Failure as failure:
            return self._follow(record, requests, failure)
        record.batch_id, record.status = batch.id, batch.status
        self._batches.update(record)
        log.warning(f"{self._place}: submitted {len(lines):,} requests as {batch.id}; it may take 24 hours")
        self._follow(record, requests)

    async def _or_stop[T](self, call: Awaitable[T]) -> T:
        try:
            return await call
        except Failure as failure:
            cure = "run the same command again when it is back"
            where = f"the Batch API of {self._client.address}"
            raise UserError(f"{self._place}: no answer from {where} ({failure.detail}); {cure}") from None

    # ---- following

    def _follow(self, record: BatchRecord, requests: Sequence[Request], unconfirmed: Failure | None = None) -> None:
        """`unconfirmed`: how its creation failed, in this run."""
        by_id = {request_id(request): request for request in requests}
        for custom_id in by_id:
            self._future_of(custom_id)
        self._open[record.name] = record

        async def follow() -> None:
            if record.batch_id or await self._find(record):
                results, files = await self._collect(record, by_id)
            else:
                results, files = dict.fromkeys(by_id, unconfirmed), []
            self._batches.add_failures({key: each for key, each in results.items() if isinstance(each, RowError)})
            self._batches.remove(record)
            await self._delete_files([record.file_id, *files])  # only now: a recorded batch is downloaded again
            if files:  # the batch ran, so whoever filled the queue may be gone
                self._capacity = max(self._capacity, 2 * self._count_open_requests())
                self._pause, self._paused_until, self._blocked_since = 0.0, 0.0, None
            del self._open[record.name]
            if error := next((each for each in results.values() if isinstance(each, UserError)), None):
                raise error
            self._resolve(results)

        self._start(follow())

    async def _find(self, record: BatchRecord) -> bool:
        """Whether the service created a batch that it did not confirm. If so, record its id."""
        for wait in (0, SETTLE_SECONDS):
            await asyncio.sleep(wait)
            if batch_id := await self._until_reached(lambda: self._client.find(record.file_id, record.uploaded_at)):
                record.batch_id = batch_id
                self._batches.update(record)
                return True
        return False

    async def _collect(
        self, record: BatchRecord, requests: Mapping[str, Request]
    ) -> tuple[dict[str, Result], list[str]]:
        """Wait for the batch to end and store its answers. Return every request's result, and their files."""
        cure = f"correct `base_url` or `api_key`, or delete {self._batches.path_of(record)} to send its requests again"
        batch = await self._wait_for_end(record, cure)
        files = [each for each in (batch.error_file_id, batch.output_file_id) if each]

        async def download() -> dict[str, Any]:
            return parse_results(b"\n".join([await self._client.download(each, cure) for each in files]))

        lines = await self._until_reached(download)
        results = {key: read_result(self._model, each, lines[key]) for key, each in requests.items() if key in lines}
        replies = {key: result for key, result in results.items() if isinstance(result, Reply)}
        for key, reply in replies.items():
            self._cache.record(requests[key], reply)
        await asyncio.to_thread(self._cache.journal.flush)
        log.warning(f"{self._place}: {batch.id} {batch.status} with {len(replies):,} of {len(requests):,} answers")
        rest = None if any(results.values()) else self._explain_empty(record, batch)
        return {key: results.get(key) or rest for key in requests}, files

    async def _delete_files(self, files: Sequence[str]) -> None:
        """They hold the user's rows, and a service allows only so many."""
        for file_id in dict.fromkeys(files):
            try:
                await self._client.delete(file_id)
            except Failure, UserError:
                log.warning(f"{self._place}: {file_id} could not be deleted at the service; delete it there")

    async def _wait_for_end(self, record: BatchRecord, cure: str) -> "Batch":
        wait = FIRST_POLL_SECONDS
        while True:
            batch = await self._until_reached(lambda: self._client.retrieve(record.batch_id, cure))
            if batch.status in ENDED:
                return batch
            counts = batch.request_counts
            progress = batch.status, counts.completed + counts.failed if counts else 0
            if progress != (record.status, record.finished):
                record.status, record.finished = progress
                self._batches.update(record)
            await asyncio.sleep(wait)
            wait = min(1.5 * wait, LONGEST_POLL_SECONDS)

    def _explain_empty(self, record: BatchRecord, batch: "Batch") -> Result:
        """Return the result of every request in a batch that ran none."""
        if batch.status != "failed":
            return Failure("timeout", f"{batch.id} {batch.status} without an answer")
        errors = (batch.errors.data if batch.errors else None) or []
        if any(error.code == QUEUE_FULL for error in errors):
            return self._shrink(self._count_open_requests() - record.requests, record.requests)
        reason = self._model.servers.clean(f"{errors[0].code}: {errors[0].message}") if errors else "no reason given"
        return UserError(f"{self._place}: {batch.id} failed ({reason}); correct that, or remove `batch: true`")

    def _shrink(self, accepted: int, refused: int) -> UserError | None:
        """After the queue refused requests beside `accepted` ones, send fewer, and later: the limit is shared with the
        account's other jobs. Return the error that ends the run, if it has taken nothing for too long."""
        now = time.monotonic()
        self._blocked_since = now if self._blocked_since is None or accepted else self._blocked_since
        if now - self._blocked_since > BLOCKED_SECONDS:
            cure = "run the same command again when the account's other batches have ended, or remove `batch: true`"
            return UserError(f"{self._place}: the account's batch queue has been full for a day; {cure}")
        self._capacity = max(1, min(self._capacity, max(accepted, (accepted + refused) // 2)))
        self._pause = min(2 * self._pause or FIRST_POLL_SECONDS, LONGEST_PAUSE_SECONDS)
        self._paused_until = now + self._pause
        again = f"trying {self._capacity:,} requests at once in {self._pause:.0f} s"
        log.warning(f"{self._place}: the account's batch queue is full; {again}")
        return None

    async def _until_reached[T](self, call: Callable[[], Awaitable[T]]) -> T:
        """Repeat a call about an open batch for as long as the service is away: the batch goes on without us."""
        warned = False
        while True:
            try:
                return await call()
            except Failure as failure:
                if not warned:
                    log.warning(f"{self._place}: no news of a batch ({failure.detail}); still trying")
                warned = True
                await asyncio.sleep(LONGEST_POLL_SECONDS)
