"""Batch async calls that arrive one at a time: for a model's forward pass, an encoder or a store query."""

import asyncio
import threading
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from typing import Any


@dataclass(slots=True, eq=False)
class Call[Item]:
    """One caller's item and the future that receives its result."""

    item: Item
    _loop: asyncio.AbstractEventLoop
    _future: asyncio.Future[Any]

    def answer(self, result: Any) -> None:
        """Deliver the result from any thread; an exception is raised in the caller."""
        answer([self], [result])

    @property
    def gone(self) -> bool:
        """Whether the caller has stopped waiting."""
        return self._future.done()


class Feed[Item]:
    """`await feed(item)` returns the result that `run` gives that item.

    `run(take)` is called in a dedicated thread, never concurrently, once the event loop adds no more calls or `most`
    calls are waiting. `take(n)` gives it up to n calls; it may answer them at any time, and returns when none is left.
    An exception from `run` is raised in every waiting caller.
    """

    def __init__(self, run: Callable[[Callable[[int], list[Call[Item]]]], None], *, most: int = 1, name: str = "feed"):
        self.run, self.most = run, most
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix=name)
        self._lock = threading.Lock()
        self._waiting: deque[Call[Item]] = deque()
        self._taken: list[Call[Item]] = []
        self._loop: asyncio.AbstractEventLoop | None = None
        self._busy = False

    async def __call__(self, item: Item) -> Any:
        loop = asyncio.get_running_loop()
        call = Call(item, loop, loop.create_future())
        with self._lock:
            if loop is not self._loop:  # the last loop may have ended with calls waiting
                self._loop, self._busy = loop, False
                self._waiting.clear()
            self._waiting.append(call)
            start, self._busy = not self._busy, True
        if start:
            loop.call_soon(self._start, 0)
        return await call._future

    def close(self) -> None:
        """Wait for running work to finish and shut down the thread."""
        self._thread.shutdown(wait=True, cancel_futures=True)

    def _start(self, seen: int) -> None:
        """Start the worker, or check again next loop iteration if over `seen` but under `most` calls are waiting."""
        assert self._loop is not None
        if seen < len(self._waiting) < self.most:
            self._loop.call_soon(self._start, len(self._waiting))
        else:
            self._thread.submit(self._work)

    def _take(self, n: int) -> list[Call[Item]]:
        with self._lock:
            found: list[Call[Item]] = []
            while self._waiting and len(found) < n:
                if not (call := self._waiting.popleft()).gone:
                    found.append(call)
            self._taken = [call for call in self._taken if not call.gone] + found
            return found

    def _work(self) -> None:
        loop = self._loop
        try:
            self.run(self._take)
        except Exception as error:
            failed = [*self._taken, *self._take(len(self._waiting))]
            answer(failed, [error] * len(failed))
        self._taken = []
        with suppress(RuntimeError):  # the loop is closed
            assert loop is not None
            loop.call_soon_threadsafe(self._again)

    def _again(self) -> None:
        with self._lock:
            self._busy = bool(self._waiting)
        if self._busy:
            self._start(0)


class Batcher[Item, Result](Feed[Item]):
    """`await batcher(item)` returns the item's result from `run(items)`, which gets at most `max_batch` items.

    `run` returns one result per item, in order. A result that is an exception is raised in that item's caller only. An
    exception that `run` raises goes to every caller of the batch.
    """

    def __init__(
        self, run: Callable[[list[Item]], Sequence[Result | Exception]], *, max_batch: int, name: str = "batch"
    ):
        def batch(take: Callable[[int], list[Call[Item]]]) -> None:
            calls = take(max_batch)
            try:
                results = run([call.item for call in calls]) if calls else []
                answer(calls, results)
            except Exception as error:
                answer(calls, [error] * len(calls))

        super().__init__(batch, most=max_batch, name=name)


def answer(calls: Sequence[Call[Any]], results: Sequence[Any]) -> None:
    """Deliver results to calls of one event loop, from any thread. Raises ValueError if the lengths differ."""
    pairs = list(zip(calls, results, strict=True))
    if pairs:
        with suppress(RuntimeError):  # the loop is closed
            calls[0]._loop.call_soon_threadsafe(_settle, pairs)


def _settle(pairs: Sequence[tuple[Call[Any], Any]]) -> None:
    for call, result in pairs:
        if call.gone:  # its caller was cancelled
            continue
        if isinstance(result, Exception):
            call._future.set_exception(result)
        else:
            call._future.set_result(result)
