"""Process settings that make torch faster on a CPU and change no result (tests/bench/cpu_settings.py).

Light: nothing here imports torch.
"""

import ctypes
import os
import platform
from functools import cache

SPINS = "2000"
"""Iterations that an OpenMP thread busy-waits for the others. GNU's default is 300,000: if another program holds one of
the cores, every small operation then waits for a whole time slice of the scheduler."""

LARGE = 20_000_000
"""Parameters from which a model's gradients and activations are too large for malloc to reuse by default."""

M_TRIM_THRESHOLD, M_MMAP_MAX = -1, -4
"""Parameters of mallopt(3)."""


def limit_spinning() -> None:
    """Takes effect only before torch is imported. The user's own OpenMP settings win."""
    if "OMP_WAIT_POLICY" not in os.environ:
        os.environ.setdefault("GOMP_SPINCOUNT", SPINS)


@cache
def reuse_freed_memory() -> None:
    """Make glibc keep freed memory for the next tensor. By default it unmaps large blocks at once, and the kernel
    zeroes their pages again in every training step. The user's own malloc settings win."""
    tuned = any(name.startswith("MALLOC_") or name == "GLIBC_TUNABLES" for name in os.environ)
    if platform.libc_ver()[0] == "glibc" and not tuned:
        mallopt = ctypes.CDLL(None).mallopt
        mallopt(M_MMAP_MAX, 0)
        mallopt(M_TRIM_THRESHOLD, -1)  # never
