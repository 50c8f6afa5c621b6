"""What a run sets of OpenMP, and when it takes bfloat16."""

import os
import subprocess
import sys
from functools import partial

import pytest
from transformers import LlamaConfig

from refinery.models.local import cpu, linears
from refinery.models.local.devices import find_machine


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


@pytest.mark.parametrize(
    ("flags", "gain", "dtype"),
    [("avx512f avx512_bf16", 2, "bfloat16"), ("amx_bf16", 1.2, "auto"), ("avx512f avx512_bf16x", 2, "auto")],
)
def test_bfloat16_needs_its_instructions_and_a_timed_gain(tmp_path, monkeypatch, flags, gain, dtype):
    (info := tmp_path / "cpuinfo").write_text(f"flags\t: fpu {flags} rdpid\n")
    linears._list_dtypes()  # cached from the real CPU
    monkeypatch.setattr(linears, "has_bfloat16", partial(cpu.has_bfloat16, info))
    monkeypatch.setattr(linears, "time_product", {"float32": gain, "bfloat16": 1}.get)
    machine = find_machine()
    assert machine.choose_fast_dtype(LlamaConfig()) == dtype and machine.resolve_dtype("auto") == "float32"
    assert machine.choose_fast_dtype(LlamaConfig(hidden_size=128)) == "auto"


@pytest.mark.slow
def test_a_cpu_whose_kernels_for_bfloat16_are_hidden_stays_in_float32():
    code = "from refinery.models.local.devices import find_machine; print(find_machine().fast_bfloat16)"
    hidden = os.environ | {"ONEDNN_MAX_CPU_ISA": "AVX2"}
    assert subprocess.check_output([sys.executable, "-c", code], env=hidden, text=True).strip() == "False"
