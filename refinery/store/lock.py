"""One run per store: an advisory lock next to the database, released by the kernel however the process ends."""

import fcntl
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
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o644)
    except OSError as error:
        raise UserError(f"{path}: cannot make the lock file ({error.strerror})") from error
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            held = last_holder(path)
            who = f" (pid {held['pid']}, started {held['started']})" if held else ""
            raise UserError(f"{what} is in use by another run{who}; wait for it or stop it") from None
        except OSError as error:
            raise UserError(f"{path}: no locks on this file system ({error.strerror}); move {what}") from error
        started = datetime.now(UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
        with suppress(OSError):  # a full disk is reported by the first write that matters
            os.ftruncate(descriptor, 0)
            os.pwrite(descriptor, json.dumps({"pid": os.getpid(), "started": started}).encode(), 0)
        yield
    finally:
        os.close(descriptor)


def last_holder(path: Path) -> dict[str, Any] | None:
    """Return {"pid", "started"} of the process that last took the lock, whether or not it still holds it."""
    try:
        held = json.loads(path.read_text())
        return {"pid": int(held["pid"]), "started": held["started"]}
    except OSError, ValueError, KeyError, TypeError:
        return None
