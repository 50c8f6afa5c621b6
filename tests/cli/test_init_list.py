"""`refinery init --list`."""

from pathlib import Path

import pytest

from refinery.cli import init
from tests.cli_tools import call

SPECS = Path(__file__).parents[2] / "specs"


def test_list_has_every_ready_spec_once_under_a_purpose_within_80_columns() -> None:
    lines = call("init", "--list").out.splitlines()
    names = [line.split()[0] for line in lines if line.startswith("  ")]
    assert sorted(names) == sorted({path.stem for path in SPECS.glob("*.yaml")} - set(init.NOT_STARTERS))
    assert lines[0].startswith("Try it") and set(init.GROUPS) < set(lines)
    assert max(map(len, lines)) <= 80
    assert all(text in "\n".join(lines) for group in init.GROUPS.values() for text in group.values()), "none is cut"


def test_spec_without_a_group_is_listed_by_its_comment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(init, "GROUPS", {})
    lines = call("init", "--list").out.splitlines()
    (magpie,) = [line for line in lines if line.startswith("  magpie ")]
    assert lines[0] == "Other" and "Magpie (arXiv:2406.08464)" in magpie
