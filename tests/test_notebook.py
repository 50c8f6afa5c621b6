"""The notebooks run as they are, and what their text says of the results holds."""

import ast
import asyncio
import json
import shlex
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

import refinery
from refinery.store.store import Store
from tests.cli_tools import call

DOCS = Path(__file__).parents[1] / "docs"


def read_code_cells(name):
    return [cell for cell in json.loads((DOCS / name).read_text("utf-8"))["cells"] if cell["cell_type"] == "code"]


CELLS = read_code_cells("tutorial.ipynb")
T4_CELLS = ["".join(cell["source"]) for cell in read_code_cells("t4.ipynb")]


def test_no_output_is_stored() -> None:
    assert all(cell["outputs"] == [] and cell["execution_count"] is None for cell in CELLS)


async def run_cells() -> list[Any]:
    """Return what each cell shows. As in Jupyter, an event loop is running, and a last expression is shown."""
    names: dict[str, Any] = {}
    shown = []
    for cell in CELLS:
        tree = ast.parse("".join(cell["source"]))
        last = tree.body.pop().value if isinstance(tree.body[-1], ast.Expr) else ast.parse("None", mode="eval").body
        exec(compile(tree, cell["id"], "exec"), names)
        shown.append(eval(compile(ast.Expression(last), cell["id"], "eval"), names))
    return shown


def call_line(line, **names):
    """Run a notebook's line `!refinery ...` in this process."""
    done = call(*shlex.split(line.removeprefix("!refinery ").format(**names)))
    assert done.code == 0, done.err
    return done


def run_t4_notebook(model, overrides):
    """Run the cell that trains, and return the names that the verdict judges."""
    options = shlex.join(word for each in overrides for word in ("--set", each))
    call_line(T4_CELLS[2], ROWS="rows.jsonl", MODEL=model, OPTIONS=options)
    verdict = refinery.verdict(Store(Path("runs/rows/refinery.duckdb")))
    return {"the task", *(skill.name for skill in verdict.skills)}


def test_the_t4_notebook_installs_this_version_under_the_tested_python() -> None:
    python = (DOCS.parent / ".python-version").read_text().strip()
    assert f"-{refinery.__version__}-" in T4_CELLS[0] and f"--python {python} " in T4_CELLS[0]


@pytest.mark.slow
def test_the_t4_notebook_on_a_cpu(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("rows.jsonl").write_text(
        "".join(json.dumps({"text": f"{n}?", "label": "ab"[n % 2]}) + "\n" for n in range(40))
    )
    quick = ["train.defaults.max_steps=2", "sources.general.limit=8", "evaluate.general=[lab_sums]", "evaluate.limit=8"]
    assert run_t4_notebook("lab", quick) == {"the task", "lab_sums"}
    shown = []
    monkeypatch.setitem(sys.modules, "IPython.display", SimpleNamespace(HTML=shown.append))
    exec(T4_CELLS[3], {})
    assert "Verdict" in shown[0]
    figures = call_line(T4_CELLS[4]).json
    assert figures["timings"] and figures["versions"]["torch"]


@pytest.mark.slow
def test_the_cells_lead_to_a_model_and_its_report(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    *_, answers, sft, anchored, report, answer = asyncio.run(run_cells())
    assert len(answers) == 5 and answer == "sepivu"
    against_base, against_sft = ({line.name: line for line in each.lines} for each in (sft, anchored))
    assert against_base["heldout"].first < 0.1 and against_base["heldout"].second > 0.9
    assert against_base["lab_format"].second < against_base["lab_format"].first
    assert against_sft["lab_format"].second >= against_sft["lab_format"].first
    assert "anchored" in report._repr_html_() and Path("runs/remedies/report.html").exists()
