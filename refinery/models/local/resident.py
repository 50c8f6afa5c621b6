"""The host memory that this process holds: how much it may have, its peak, and when freed memory goes back.

glibc keeps freed blocks for later, and tensors of other sizes do not fit those gaps. So that a run stays below the
memory that it announced, a thread looks at its size, and gives the gaps back.
"""

import ctypes
import math
import os
import platform
import sys
import threading
from collections.abc import Iterator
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
LEAST_GAPS = 0.04
"""Growth since the last trim, as a share, before the next. Without it every look above the ceiling would trim."""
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


def trim_heap() -> None:
    """Return the heap's free pages to the system."""
    if platform.libc_ver()[0] == "glibc":
        ctypes.CDLL(None).malloc_trim(0)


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
        threshold = BELOW_CEILING * ceiling if ceiling else math.inf
        while peak.resident and not over.wait(POLL_SECONDS):
            resident = read_resident_bytes()
            peak.resident = max(peak.resident, resident)
            if resident > threshold:
                trim_heap()
                threshold = max(threshold, (1 + LEAST_GAPS) * read_resident_bytes())

    sampler = threading.Thread(target=sample, name="peak", daemon=True)
    sampler.start()
    try:
        yield peak
    finally:
        over.set()
        sampler.join()
        if (highest := read_highest_bytes()) > highest_before:
            peak.resident = highest
