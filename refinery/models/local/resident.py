"""The host memory that this process holds: how much it may have, its peak, and when freed memory goes back.

glibc is told to keep freed memory for the next tensor (cpu.py). Tensors of other sizes do not fit the gaps, so the
process would grow to several times what it uses. A thread therefore looks at its size, and gives the gaps back.
"""

import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

PAGES, STATUS = Path("/proc/self/statm"), Path("/proc/self/status")
OWN_GROUPS, GROUPS = Path("/proc/self/cgroup"), Path("/sys/fs/cgroup")
LIMIT_FILES = {"": "memory.max", "memory": "memory.limit_in_bytes"}
"""By controller: version 2 of control groups names none."""
PACKED_SHARE = 1 / 16
"""Of the host's memory, for packed copies of weights."""
POLL_SECONDS = 0.02
"""A process touches some dozens of megabytes of new pages in this time."""
GAPS, LEAST_GAPS = 0.25, 0.04
"""Freed memory that is kept, as a share of the most that was in use: without a ceiling, and at least. Pages that need
no zeroing are worth keeping, and with none kept every look would find cause to trim."""
CROWDED_SHARE = 0.8
"""Of the host's memory: above it, only the least is kept."""
BELOW_CEILING = 0.93
"""Trimming begins at this share of a ceiling, since the process grows between two looks."""


def find_physical_memory() -> int:
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


def find_memory_limit() -> int | None:
    """Return the bytes that a container or a job scheduler allows, if they are fewer than the machine has. The limit
    may stand at any group above the process's own."""
    limits = []
    for file in _list_limit_files():
        with suppress(OSError, ValueError):  # no such group here, or one without a limit ("max")
            limits.append(int(file.read_text("ascii")))
    return min((limit for limit in limits if limit < find_physical_memory()), default=None)


def find_host_memory() -> int:
    return find_memory_limit() or find_physical_memory()


def _list_limit_files() -> Iterator[Path]:
    with suppress(OSError, ValueError):
        for _, controller, group in (line.split(":", 2) for line in OWN_GROUPS.read_text("utf-8").splitlines()):
            own = Path(group.lstrip("/"))
            if name := LIMIT_FILES.get(controller):
                yield from (GROUPS / controller / each / name for each in (own, *own.parents))


def read_resident_bytes() -> int:
    """0 where the system does not say."""
    with suppress(OSError):
        return int(PAGES.read_text("ascii").split()[1]) * os.sysconf("SC_PAGE_SIZE")
    return 0


def read_highest_bytes() -> int:
    """Return the most that the process has held since it began. Linux's `getrusage` would count its parent's too."""
    import resource

    with suppress(OSError, IndexError):
        return 1024 * int(STATUS.read_text("utf-8", "replace").partition("VmHWM:")[2].split()[0])
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)


@dataclass
class HeapTrimmer:
    ceiling: int | None = None
    """Bytes that the process has promised to stay under."""
    in_use: int = 0
    """The most that a trim has left."""

    def find_threshold(self, host: int) -> float:
        wanted = BELOW_CEILING * self.ceiling if self.ceiling else (1 + GAPS) * self.in_use
        return max(min(wanted, CROWDED_SHARE * host), (1 + LEAST_GAPS) * self.in_use)

    def start(self, trim: Callable[[], object]) -> None:
        threading.Thread(target=self._watch, args=[trim], name="heap", daemon=True).start()

    def _watch(self, trim: Callable[[], object]) -> None:
        host = find_host_memory()
        while True:
            if read_resident_bytes() > self.find_threshold(host):
                trim()
                self.in_use = max(self.in_use, read_resident_bytes())
            time.sleep(POLL_SECONDS)


TRIMMER = HeapTrimmer()


@dataclass
class Peak:
    resident: int | None = None
    """Bytes; None if the system does not say."""


@contextmanager
def keeping_below(ceiling: int | None) -> Iterator[Peak]:
    """Within the block, freed memory goes back before the process reaches `ceiling` bytes. Yields what holds the
    block's peak afterwards: exact if it is the highest of the process so far, and else sampled."""
    peak, over, highest_before = Peak(read_resident_bytes() or None), threading.Event(), read_highest_bytes()

    def sample() -> None:
        while peak.resident and not over.wait(POLL_SECONDS):
            peak.resident = max(peak.resident, read_resident_bytes())

    sampler = threading.Thread(target=sample, name="peak", daemon=True)
    TRIMMER.ceiling, TRIMMER.in_use = ceiling, 0
    sampler.start()
    try:
        yield peak
    finally:
        over.set()
        sampler.join()
        TRIMMER.ceiling = None
        if (highest := read_highest_bytes()) > highest_before:
            peak.resident = highest
