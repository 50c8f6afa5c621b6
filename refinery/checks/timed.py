"""Run checks with a time limit, from any thread, in helper processes that are killed on timeout.

Signals only reach the main thread and threads cannot be stopped, but comparing two expressions or matching a schema's
pattern can take forever. A helper (refinery/checks/worker.py) starts on first use, is reused, and exits with this
process.
"""

import json
import os
import subprocess
import sys
import threading
from multiprocessing.connection import wait
from typing import Any

LIMIT = 10.0
"""Seconds per request. A slower request gets no answer, and none is guessed."""
START = 120.0
"""Seconds for a helper to start."""
HELPERS = max(1, min(4, os.cpu_count() or 1))

_idle: list[_Helper] = []
_lock = threading.Lock()
_free = threading.BoundedSemaphore(HELPERS)


def ask(work: str, *texts: str) -> tuple[Any, dict[str, float | None], str]:
    """Return (answer, {}, ""), or (None, {}, reason) on failure: timed_out, crashed (out of memory, too deep).

    Blocks. Thread-safe; up to `HELPERS` calls run at a time.
    """
    with _free:
        with _lock:
            helper = _idle.pop() if _idle else None
        helper = helper or _Helper()
        answer, reason = helper.ask([work, *texts])
        if helper.alive:
            with _lock:
                _idle.append(helper)
    return answer, {}, reason


class _Helper:
    def __init__(self) -> None:
        self.process: Any = subprocess.Popen(
            [sys.executable, "-m", "refinery.checks.worker"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
            encoding="utf-8",
            env={**os.environ, "PYTHONPATH": os.pathsep.join(path for path in sys.path if path)},
        )
        if self._line(START) != '"ready"\n':
            raise RuntimeError("the helper process for timed checks does not start: python -m refinery.checks.worker")

    @property
    def alive(self) -> bool:
        return self.process.poll() is None

    def ask(self, request: list[str]) -> tuple[Any, str]:
        try:
            self.process.stdin.write(json.dumps(request) + "\n")
            self.process.stdin.flush()
            line = self._line(LIMIT)
        except BrokenPipeError:
            line = ""
        if line is None or not line.endswith("\n"):
            self.process.kill()
            self.process.wait()
            return None, "timed_out" if line is None else "crashed"
        found = json.loads(line)
        return found["answer"], found["reason"]

    def _line(self, limit: float) -> str | None:
        """Return the next line; "" if the helper exited, None on timeout."""
        return self.process.stdout.readline() if wait([self.process.stdout], limit) else None
