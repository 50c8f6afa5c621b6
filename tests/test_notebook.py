"""The tutorial notebook runs as it is, and what its text says of the results holds."""

import ast
import asyncio
import json
from pathlib import Path
from typing import Any

import pytest

NOTEBOOK = json.loads((Path(__file__).parents[1] / "docs" / "tutorial.ipynb").read_text("utf-8"))
CELLS = [cell for cell in NOTEBOOK["cells"] if cell["cell_type"] == "code"]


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
