"""The memory that this process may have and holds, against what the kernel says."""

import os
import platform
import subprocess
import sys

import pytest

from refinery.models.local import resident

GIB = 2**30


@pytest.mark.parametrize(
    ("groups", "files", "limit"),
    [
        ("0::/", {"memory.max": GIB}, GIB),
        ("0::/", {"memory.max": "max"}, None),
        ("0::/job/step", {"job/memory.max": GIB, "job/step/memory.max": "max", "other/memory.max": 1}, GIB),
        ("4:memory:/docker/a1\n3:cpu:/", {"memory/memory.limit_in_bytes": 2 * GIB}, 2 * GIB),
        ("4:memory:/", {"memory/memory.limit_in_bytes": 9223372036854771712}, None),
        ("", {}, None),
    ],
    ids=["docker", "docker without a limit", "slurm", "version 1", "version 1 without a limit", "no groups"],
)
def test_a_limit_is_found_in_any_group_above_the_process(tmp_path, monkeypatch, groups, files, limit):
    for name, text in {"own": groups, **files}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    monkeypatch.setattr(resident, "OWN_GROUPS", tmp_path / "own")
    monkeypatch.setattr(resident, "GROUPS", tmp_path)
    assert resident.find_memory_limit() == limit


FREES_A_BLOCK = """
import mmap, re, sys, time
from refinery.models.local import resident

with resident.keeping_below(int(sys.argv[1])) as peak:
    blocks = [b"x" * 2**16 for _ in range(2**12)]
    del blocks[:-1]  # the last one pins the heap's end
    time.sleep(0.1)
    more = mmap.mmap(-1, 2**25)  # growth beside the heap
    more.write(bytes(2**12) * 2**13)
    time.sleep(0.3)
    status = open("/proc/self/status").read()
print(peak.resident // 1024, *(re.search(rf"{key}:\\s*(\\d+) kB", status)[1] for key in ("VmHWM", "VmRSS")))
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc's heap is trimmed")
@pytest.mark.parametrize(("ceiling", "is_kept"), [(2**29, True), (2**28, False)])
def test_freed_memory_goes_back_to_the_system_only_near_the_ceiling(ceiling, is_kept):
    untuned = {name: value for name, value in os.environ.items() if not name.startswith(("MALLOC_", "GLIBC_"))}
    output = subprocess.check_output([sys.executable, "-c", FREES_A_BLOCK, str(ceiling)], env=untuned)
    peak, highest, held = map(int, output.split())
    assert (held > 2**18) == is_kept and peak == pytest.approx(highest, rel=0.05)
