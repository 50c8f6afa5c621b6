"""What a run sets of OpenMP and malloc."""

import os
import platform
import subprocess
import sys

import pytest

from refinery.models.local import cpu


@pytest.mark.parametrize(
    ("load", "given", "spins"),
    [
        ("1.90 1.20 0.80 1/170 6246", {}, cpu.IDLE_SPINS),
        ("0.10 0.10 0.10 2/170 6246", {}, cpu.SPINS),
        ("0.10 0.10 0.10 11/170 6246", {}, cpu.SPINS),
        (None, {}, cpu.SPINS),
        (None, {"GOMP_SPINCOUNT": "7"}, "7"),
        (None, {"OMP_WAIT_POLICY": "passive"}, None),
    ],
)
def test_threads_spin_longer_only_on_an_idle_machine(tmp_path, monkeypatch, load, given, spins):
    monkeypatch.setattr(os, "environ", dict(given))
    monkeypatch.setattr(cpu, "LOAD", tmp_path / "loadavg")
    if load:
        cpu.LOAD.write_text(load)
    cpu.limit_spinning()
    assert os.environ.get("GOMP_SPINCOUNT") == spins


FREES_A_BLOCK = """
import re, sys
from refinery.models.local import cpu

cpu.reuse_freed_memory()
block = b"x" * 2**28
del block
cpu.trim_heap_above(int(sys.argv[1]))
print(re.search(r"VmRSS:\\s*(\\d+) kB", open("/proc/self/status").read())[1])
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc's malloc is set")
@pytest.mark.parametrize(("limit", "is_kept"), [(2**29, True), (2**28, False)])
def test_freed_memory_goes_back_to_the_system_only_above_the_limit(limit, is_kept):
    untuned = {name: value for name, value in os.environ.items() if not name.startswith(("MALLOC_", "GLIBC_"))}
    resident = subprocess.check_output([sys.executable, "-c", FREES_A_BLOCK, str(limit)], env=untuned)
    assert (int(resident) * 1024 > 2**28) == is_kept
