"""Run coroutines in a thread of their own, where no signal can interrupt them between two lines.

A signal's exception (Ctrl-C, SIGTERM) is raised in the main thread, which only waits. The coroutine is cancelled at an
await and cleans up before the exception propagates. An event loop in the main thread would take over the signals:
uvloop would hide them from other handlers (refinery/cli/interrupt.py), and an exception raised in one of the loop's
callbacks leaves orphaned tasks.
"""

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextlib import suppress
from threading import Event, Thread
from typing import Any


def run[Result](coroutine: Coroutine[Any, Any, Result]) -> Result:
    """Run the coroutine and return its result or raise its exception. An exception in the calling thread cancels the
    coroutine and waits for it; a second one, such as a second Ctrl-C, abandons it."""
    under_way: list[tuple[asyncio.AbstractEventLoop, Any]] = []
    stopped = Event()
    result: Future[Result] = Future()

    async def main() -> Result:
        under_way.append((asyncio.get_running_loop(), asyncio.current_task()))
        if stopped.is_set():
            coroutine.close()
            raise asyncio.CancelledError
        return await coroutine

    def work() -> None:
        try:
            with asyncio.Runner(loop_factory=_loop_factory()) as runner:
                found = runner.run(main())
        except BaseException as error:
            result.set_exception(error)
        else:
            result.set_result(found)

    thread = Thread(target=work, name="loop", daemon=True)
    try:
        thread.start()
        return result.result()
    finally:
        stopped.set()
        for loop, task in under_way:
            with suppress(RuntimeError):  # the loop is closed: nothing to cancel
                loop.call_soon_threadsafe(task.cancel)
        if thread.ident is not None:
            thread.join()


def _loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    """Return uvloop's factory if installed (not on Windows): a tenth faster when a server answers instantly."""
    try:
        from uvloop import new_event_loop
    except ImportError:
        return None
    return new_event_loop  # type: ignore[no-any-return]
