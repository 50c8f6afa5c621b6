"""The tutorial notebook runs as it is, and what its text says of the results holds."""

import ast
import asyncio
import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

import refinery

NOTEBOOK = json.loads((Path(__file__).parents[1] / "docs" / "tutorial.ipynb").read_text("utf-8"))
CELLS = [cell for cell in NOTEBOOK["cells"] if cell["cell_type"] == "code"]


def test_no_output_is_stored() -> None:
    assert all(cell["outputs"] == [] and cell["execution_count"] is None for cell in CELLS)


async def run_cells(cells: list[dict[str, Any]] = CELLS, **given: Any) -> list[Any]:
    """Return what each cell shows. As in Jupyter, an event loop is running, and a last expression is shown.
    `given` replaces what the reader is to edit."""
    names: dict[str, Any] = {}
    shown = []
    for cell in cells:
        names |= given
        tree = ast.parse("".join(cell["source"]))
        last = tree.body.pop().value if isinstance(tree.body[-1], ast.Expr) else ast.parse("None", mode="eval").body
        exec(compile(tree, cell["id"], "exec"), names)
        shown.append(eval(compile(ast.Expression(last), cell["id"], "eval"), names))
    return shown


def run_t4_notebook(**given: Any) -> dict[str, str]:
    """Return the outcomes that it shows. Its first cell installs Refinery."""
    cells = json.loads((Path(__file__).parents[1] / "docs" / "t4.ipynb").read_text("utf-8"))["cells"]
    install, *others = (cell for cell in cells if cell["cell_type"] == "code")
    assert f"-{refinery.__version__}-" in "".join(install["source"])
    *_, outcomes, report = asyncio.run(run_cells(others, **given))
    assert "Verdict" in report._repr_html_()
    return outcomes


@pytest.mark.slow
@pytest.mark.parametrize("is_removed", [False, True])
def test_the_t4_notebook_removes_the_torchvision_of_an_older_torch(tmp_path: Path, is_removed: bool) -> None:
    """Kaggle's image has one. pip replaces torch alone, and transformers imports whichever it finds."""
    notebook = (Path(__file__).parents[1] / "docs" / "t4.ipynb").read_text("utf-8")
    removed = re.search(r"%pip uninstall --quiet --yes ([\w ]+)", notebook)[1].split() if is_removed else []
    for name in {"torchvision"} - {*removed}:
        (tmp_path / f"{name}.py").write_text('raise RuntimeError("operator torchvision::nms does not exist")')
        (about := tmp_path / f"{name}-0.25.0.dist-info").mkdir()
        (about / "METADATA").write_text(f"Name: {name}\nVersion: 0.25.0\n")
    code = (
        f"import sys; sys.path.append({str(tmp_path)!r}); from refinery.models.loading import load; load('lab-small')"
    )
    ended = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert (ended.returncode == 0) == is_removed and ("torchvision::nms" in ended.stderr) != is_removed


@pytest.mark.slow
def test_the_t4_notebook_on_a_cpu(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("rows.jsonl").write_text(
        "".join(json.dumps({"text": f"{n}?", "label": "ab"[n % 2]}) + "\n" for n in range(40))
    )
    quick = ["train.defaults.max_steps=2", "sources.general.limit=8", "evaluate.general=[lab_sums]", "evaluate.limit=8"]
    assert set(run_t4_notebook(MODEL="lab", OVERRIDES=quick)) == {"the task", "lab_sums"}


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
