"""The example in the package's docstring runs as it is, and common slips with it are named."""

import asyncio
import os
import sys
import textwrap
import time
from pathlib import Path
from types import ModuleType

import pytest

from refinery import ops
from refinery.records import Example
from refinery.spec import catalog
from tests.cli_tools import call

EXAMPLE = textwrap.dedent((ops.__doc__ or "").partition("count_words.py:\n")[2].partition("\nand a step with it")[0])
SPEC = """
name: counted
source: {path: rows.jsonl, split: {train: 1.0}}
graph: {counted: {op: count_words, from: source}}
"""


@pytest.fixture
def file(tmp_path, monkeypatch):
    """Where count_words.py goes; spec.yaml in the current folder uses it."""
    monkeypatch.chdir(tmp_path)
    Path("rows.jsonl").write_text('{"question": "2 + 2?", "answer": "It is four."}\n')
    Path("spec.yaml").write_text(SPEC)
    monkeypatch.setattr(ops, "__path__", [*ops.__path__, str(tmp_path)])
    names = catalog.names
    monkeypatch.setattr(catalog, "names", lambda package: names(package) + ["count_words"] * (package == catalog.OPS))
    yield tmp_path / "count_words.py"
    sys.modules.pop("refinery.ops.count_words", None)


def test_a_forgotten_return_is_one_line_that_names_the_file(file) -> None:
    file.write_text(EXAMPLE.replace("return settle", "settle"))
    done = call("run", "spec.yaml", "--stage", "refine")
    assert done.code == 2 and f"{file}: apply returned NoneType; return settle(" in done.err


def test_results_that_are_older_than_an_edit_are_noted(file) -> None:
    file.write_text(EXAMPLE)
    assert ["VERSION" in call("run", "spec.yaml", "--stage", "refine").err for _ in range(2)] == [False, False]
    os.utime(file, (time.time() + 3600,) * 2)
    done = call("run", "spec.yaml", "--stage", "refine")
    assert (
        done.code == 0
        and "count_words.py was edited after counted ran; if its results change, raise VERSION" in done.err
    )


def test_the_example_is_an_operation() -> None:
    op = ModuleType("count_words")
    exec(EXAMPLE, vars(op))
    row = Example("1", [{"role": "user", "content": "q"}], "one two three", "one two three")
    for most, result in ((2, ("dropped", "too_long", None)), (3, ("kept", "ok", row))):
        outcome = asyncio.run(op.apply(row, op.Params(most=most), None))
        assert (outcome.action, outcome.reason, outcome.example) == result and outcome.scores == {"words": 3}
