"""Make Ctrl-C and SIGTERM end a run promptly, whatever it is waiting for."""

import os
import signal
import socket
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import typer

from refinery.spec.spec import Spec

PATIENCE = 1.5
"""Seconds that a run gets to stop by itself; a batch in flight may take longer."""
EXIT_CODES: dict[int, int] = {signal.SIGINT: 130, signal.SIGTERM: 143}
"""Shell convention: 128 plus the signal number."""


@contextmanager
def interruptible(spec: Spec, *options: str) -> Iterator[None]:
    """Wrap a run of the spec with these options: Ctrl-C ends it promptly, prints how to resume, and marks it as
    interrupted in the store."""
    message = f"interrupted: what was finished is stored; `{spec.command('run', *options)}` goes on from there"

    def last_words() -> None:
        from refinery.store.runs import holder
        from refinery.store.store import Store

        store = Store(spec.store_path)
        if (holder(store) or {}).get("pid") == os.getpid():
            store.finish_run(store.runs()[0]["id"], "interrupted")

    with ending_with(message), prompt_exit(message, last_words):
        yield


@contextmanager
def ending_with(message: str) -> Iterator[None]:
    """Ctrl-C in the block ends the command with this line."""
    try:
        yield
    except KeyboardInterrupt:
        typer.echo(f"\n{message}", err=True)
        raise typer.Exit(130) from None


@contextmanager
def prompt_exit(message: str, last_words: Callable[[], None] = lambda: None) -> Iterator[None]:
    """In the block, Ctrl-C raises KeyboardInterrupt as usual and SIGTERM runs its handler. If the block is still
    running PATIENCE seconds later, call `last_words` (for up to 0.3 s), print `message` and exit. A second signal exits
    at once.

    Nothing is lost: answers are in the journal, which the next run picks up. Use in the main thread only. A separate
    thread watches for the signal, since the main one may be in a long computation.
    """
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    over = threading.Event()

    def watch() -> None:
        while received := theirs.recv(1):
            if received[0] not in EXIT_CODES:
                continue
            theirs.settimeout(PATIENCE)
            try:
                while (again := theirs.recv(1)) and again[0] not in EXIT_CODES:
                    pass
                if not again:
                    return
            except TimeoutError:
                pass
            if over.is_set():
                return
            ending = threading.Thread(target=last_words, daemon=True)
            ending.start()
            ending.join(0.3)
            sys.stderr.write(f"\n{message}\n")
            sys.stderr.flush()
            os._exit(EXIT_CODES[received[0]])

    watcher = threading.Thread(target=watch, name="interrupt", daemon=True)
    before = signal.set_wakeup_fd(ours.fileno(), warn_on_full_buffer=False)
    watcher.start()
    try:
        yield
    finally:
        over.set()
        signal.set_wakeup_fd(before)
        ours.close()
        watcher.join(0.2)
        theirs.close()
