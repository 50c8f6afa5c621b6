"""Run a generated program and its tests in isolation, and report whether the tests passed.

Each program gets its own processes (evals/sandbox/child.py) in new namespaces: no network, no other visible process, a
file system with Python and the system libraries read-only plus a small in-memory scratch folder, a user that owns
nothing, an empty environment, and limits on time, memory, processes and files. This needs Linux. If the namespaces
cannot be created nothing is run, unless the caller passes `isolated=False`, which keeps only the limits (on macOS not
that on memory) and the empty environment.

A pass is signalled after the last test by a secret token that only the runner knows. Exiting early with any code or
printing a success message does not pass, and the program cannot read the token from any descriptor. The tests run with
builtins and modules restored to their state before the program. A result whose class is new and defines its own
comparisons is rejected, unless the tests are about that class.

As in any tester that shares a process with the tested code, a program can still cheat: by walking up to our frames
(sys._getframe) or searching the interpreter's objects or memory (gc, ctypes) to find the token or change the tests; by
using threads that change things while the tests run; by redefining a name that the tests use (`abs`, or an always-equal
class in place of the function); or by returning custom numbers whose difference from anything is 0. A pass means
nothing for a model that was trained to look for such exploits.
"""

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from functools import lru_cache
from pathlib import Path
from typing import Any

from refinery.errors import UserError

CHILD = Path(__file__).with_name("child.py")
SLACK = 30.0
"""Extra seconds, beyond the program's limit, for its processes to start and end."""


@dataclass(frozen=True, slots=True)
class Limits:
    seconds: float = 3.0
    """Time for the program and its tests together; lm-eval's own limit."""
    memory: int = 1 << 30
    """Bytes of address space of each process."""
    processes: int = 16
    """Processes and threads at a time."""
    files: int = 16 << 20
    """Bytes that all its files may have together."""


@dataclass(frozen=True, slots=True)
class Verdict:
    passed: bool
    reason: str
    """ok, raised, timed_out, exited (before its tests finished) or deceived (a result that can fake equality)."""
    detail: str = ""
    """The exception, in one line."""


def run(program: str, tests: str, limits: Limits | None = None, *, isolated: bool = True) -> Verdict:
    """Run `program`, then `tests`, which see its names. Raises UserError if this system cannot isolate it."""
    if isolated and (why := unavailable()):
        raise UserError(f"code cannot be run in a sandbox here ({why}); evaluate.run_code: unsandboxed runs it without")
    if not isolated and not _empty_program_passes():  # else every program would fail, and score 0
        raise UserError("code cannot be run here, even unsandboxed: an empty program fails within the limits")
    told = _ask(program, tests, limits or Limits(), isolated)
    if "setup" in told:
        raise UserError(f"the sandbox broke down: {told['setup']}")
    return Verdict(told["reason"] == "ok", told["reason"], told.get("detail", ""))


def run_all(
    jobs: Iterable[tuple[str, str]], limits: Limits | None = None, *, isolated: bool = True, workers: int | None = None
) -> list[Verdict]:
    """Verdicts of many (program, tests), in order; by default one job per CPU at a time. Identical jobs run once."""
    jobs = list(jobs)
    distinct = list(dict.fromkeys(jobs))
    cpus = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()  # macOS has none
    with ThreadPoolExecutor(workers or cpus) as pool:
        found = pool.map(lambda job: run(job[0], job[1], limits, isolated=isolated), distinct)
        known = dict(zip(distinct, found, strict=True))
    return [known[job] for job in jobs]


@lru_cache(maxsize=1)
def unavailable() -> str:
    """Return why programs cannot be isolated on this machine, or "" if a trial run succeeds."""
    if not sys.platform.startswith("linux"):
        return "it needs Linux"
    told = _ask("", "", Limits(seconds=10.0), isolated=True)
    return "" if told["reason"] == "ok" else told.get("setup") or told["reason"]


@lru_cache(maxsize=1)
def _empty_program_passes() -> bool:
    return bool(_ask("", "", Limits(seconds=10.0), isolated=False)["reason"] == "ok")


def _ask(program: str, tests: str, limits: Limits, isolated: bool) -> dict[str, Any]:
    """Run the child and return its report: {"reason", "detail"}, or with "setup" if it failed to start."""
    with tempfile.TemporaryDirectory(prefix="refinery-code-", ignore_cleanup_errors=True) as folder:
        job = {"program": program, "tests": tests, "isolated": isolated, "folder": folder, "limits": asdict(limits)}
        read, write = os.pipe()
        try:
            process = subprocess.Popen(
                [sys.executable, "-I", "-B", str(CHILD), str(write)],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env={"PATH": "/usr/bin:/bin", "HOME": "/tmp", "LANG": "C.UTF-8", "OPENBLAS_NUM_THREADS": "1"},
                cwd="/",
                pass_fds=(write,),
                start_new_session=True,
            )
        finally:
            os.close(write)
        try:
            with contextlib.suppress(BrokenPipeError, subprocess.TimeoutExpired):
                process.communicate(json.dumps(job).encode(), timeout=limits.seconds + SLACK)
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            os.set_blocking(read, False)
            return _parsed(read, isolated)
        finally:
            os.close(read)


def _parsed(read: int, isolated: bool) -> dict[str, Any]:
    """Parse the report. An unreadable one is blamed on the program; so is a missing one without isolation, since the
    program can then reach its runner."""
    try:
        told = os.read(read, 1 << 16)
    except BlockingIOError:
        told = b""
    if not told and isolated:
        return {"reason": "broken", "setup": "the runner ended without a word"}
    try:
        return dict(json.loads(told))
    except ValueError, TypeError:
        return {"reason": "exited", "detail": "its runner's report cannot be read" if told else "its runner is gone"}
