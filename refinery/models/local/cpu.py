"""What makes torch faster on a CPU: process settings that change no result (tests/bench/cpu_settings.py), and whether
it has bfloat16.

Light: nothing here imports torch.
"""

import os
import re
import time
from contextlib import suppress
from pathlib import Path

SPINS = "2000"
"""Iterations that an OpenMP thread busy-waits for the others. GNU's default is 300,000: if another program holds one of
the cores, every small operation then waits for a whole time slice of the scheduler."""
IDLE_SPINS = "20000"
"""Where nothing else runs. These outlast the Python between two operations, so a thread need not be woken for each."""
LOAD, CPU_INFO = Path("/proc/loadavg"), Path("/proc/cpuinfo")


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


def has_bfloat16(cpu_info: Path = CPU_INFO) -> bool | None:
    """Whether this CPU has instructions for bfloat16; None if the system does not say. Without them it is many times
    slower than float32."""
    with suppress(OSError):
        return bool(re.search(r"\b(avx512_bf16|amx_bf16|bf16)\b", cpu_info.read_text("utf-8", "replace")))
    return None
