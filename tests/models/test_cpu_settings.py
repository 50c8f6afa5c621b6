"""What a run sets before torch is imported."""

import os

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
