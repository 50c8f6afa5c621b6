"""One run per store: an advisory lock next to the database, released by the kernel however the process ends."""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from refinery.errors import UserError


@contextmanager
def exclusive(path: Path, what: str) -> Iterator[None]:
    """Lock `path` during the block. Raises UserError with the holder's pid and start time if it is already locked.

    The file is never removed, since two processes could then lock different files of the same name. Its content is only
    for the error message. kill -9 releases the lock.
    """
    from filelock import FileLock, Timeout  # commands that only read start without it

    try:
        # a soft lock would outlast kill -9
        lock = FileLock(path, blocking=False, fallback_to_soft=False, on_acquired=_record_holder).acquire()
    except Timeout:
        held = last_holder(path)
        who = f" (pid {held['pid']}, started {held['started']})" if held else ""
        raise UserError(f"{what} is in use by another run{who}; wait for it or stop it") from None
    except OSError as error:
        raise UserError(f"{path}: cannot be locked ({error.strerror}); move {what}") from error
    with lock:
        yield


def _record_holder(descriptor: int) -> None:
    started = datetime.now(UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
    with suppress(OSError):  # a full disk is reported by the first write that matters
        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, json.dumps({"pid": os.getpid(), "started": started}).encode(), 0)


def last_holder(path: Path) -> dict[str, Any] | None:
    """Return {"pid", "started"} of the process that last took the lock, whether or not it still holds it."""
    try:
        held = json.loads(path.read_text())
        return {"pid": int(held["pid"]), "started": held["started"]}
    except OSError, ValueError, KeyError, TypeError:
        return None
