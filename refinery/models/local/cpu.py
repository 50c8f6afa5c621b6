"""What makes torch faster on a CPU: process settings that change no result (tests/bench/cpu_settings.py), and whether
it has bfloat16.

Light: nothing here imports torch.
"""

import ctypes
import os
import platform
import re
import time
from contextlib import suppress
from functools import cache
from pathlib import Path

from refinery.models.local.resident import TRIMMER

SPINS = "2000"
"""Iterations that an OpenMP thread busy-waits for the others. GNU's default is 300,000: if another program holds one of
the cores, every small operation then waits for a whole time slice of the scheduler."""
IDLE_SPINS = "20000"
"""Where nothing else runs. These outlast the Python between two operations, so a thread need not be woken for each."""
LOAD, CPU_INFO = Path("/proc/loadavg"), Path("/proc/cpuinfo")

LARGE = 20_000_000
"""Parameters from which a model's gradients and activations are too large for malloc to reuse by default."""

M_TRIM_THRESHOLD, M_TOP_PAD, M_MMAP_MAX = -1, -2, -4
"""Parameters of mallopt(3)."""


def limit_spinning() -> None:
    """Takes effect only before torch is imported. The user's own OpenMP settings win."""
    if os.environ.keys().isdisjoint(["OMP_WAIT_POLICY", "GOMP_SPINCOUNT"]):
        os.environ["GOMP_SPINCOUNT"] = IDLE_SPINS if _runs_alone() else SPINS


def _runs_alone() -> bool:
    """Whether at one of a few moments no other thread wants a core. A load average would count the last command too."""
    with suppress(OSError, IndexError):
        for _ in range(5):
            if LOAD.read_text("ascii").split()[3].startswith("1/"):
                return True
            time.sleep(0.01)
    return False


def trim_heap() -> None:
    """Return the heap's free pages to the system: the next model's weights are mapped beside them, not into them."""
    if reuse_freed_memory.cache_info().currsize and platform.libc_ver()[0] == "glibc":
        ctypes.CDLL(None).malloc_trim(0)
        TRIMMER.in_use = 0


@cache
def reuse_freed_memory() -> None:
    """Make glibc keep freed memory for the next tensor. By default it unmaps large blocks at once, and the kernel
    zeroes their pages again in every training step. resident.py bounds what is kept. The user's own malloc settings
    win."""
    tuned = any(name.startswith("MALLOC_") or name == "GLIBC_TUNABLES" for name in os.environ)
    if platform.libc_ver()[0] == "glibc" and not tuned:
        libc = ctypes.CDLL(None)
        mallopt = libc.mallopt
        mallopt(M_MMAP_MAX, 0)
        mallopt(M_TRIM_THRESHOLD, -1)  # never
        mallopt(M_TOP_PAD, 64 << 20)  # the size of a thread's heaps, which are otherwise unmapped once empty
        TRIMMER.start(lambda: libc.malloc_trim(0))


def has_bfloat16(cpu_info: Path = CPU_INFO) -> bool | None:
    """Whether this CPU has instructions for bfloat16; None if the system does not say. Without them it is many times
    slower than float32."""
    with suppress(OSError):
        return bool(re.search(r"\b(avx512_bf16|amx_bf16|bf16)\b", cpu_info.read_text("utf-8", "replace")))
    return None
