"""`import refinery`: the example of docs/python.md, as somebody types it into a notebook."""

import asyncio
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

import refinery
from refinery.pipeline.stored_spec import stored_spec
from refinery.versions import install_command
from tests.tiny import tiny_model

pytestmark = pytest.mark.slow

PAGE = (Path(__file__).parents[2] / "docs" / "python.md").read_text("utf-8")
(EXAMPLE,) = [block for block in re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL) if "load_spec" in block]
WORDS = "one two three four five six seven eight nine ten eleven twelve".split()
SPEC = {
    "source": {"path": "rows.jsonl", "split": {"train": 0.5, "test": 0.5}},
    "graph": {"fused": {"op": "length_filter", "from": "source", "max": 20}},
    "train": {
        "defaults": {"batch_size": 4, "epochs": 1, "learning_rate": 1e-3},
        "methods": {"sft_raw": {"method": "sft", "data": "source"}, "raft": {"method": "sft"}},
        "select": {"check": "last_word"},
    },
    "evaluate": {"domain": ["heldout"], "max_tokens": 8, "movement": 0},
}


@pytest.fixture(scope="module")
def ran(tmp_path_factory):
    """What the example's names stand for once it has run, in a folder of its own."""
    folder = tmp_path_factory.mktemp("api")
    rows = [{"question": f"What is {word}?", "answer": f"it is {word}"} for word in WORDS]
    (folder / "rows.jsonl").write_text("\n".join(map(json.dumps, rows)))
    (folder / "quickstart.yaml").write_text(yaml.safe_dump({**SPEC, "model": str(tiny_model())}))
    names = {}

    async def notebook():
        """A notebook's cells run while its event loop does."""
        exec(EXAMPLE, names)

    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        asyncio.run(notebook())
        yield names


def test_the_example_runs(ran):
    assert [step.name for step in refinery.plan(ran["spec"])] == ["source", "fused"]
    assert {step.status for step in refinery.plan(ran["spec"])} == {"stands"}
    changed = ran["spec"].model_copy(deep=True)
    changed.graph["fused"].params.max = 21
    assert [str(step) for step in refinery.plan(changed)] == ["source: stands", "fused: runs (max: 20 -> 21)"]
    assert Path("report/report.html").exists() and Path("report/report.md").exists()


def test_rows_come_as_examples_and_as_a_data_frame(ran):
    store = refinery.open_store("quickstart")
    examples = store.examples("source")
    assert isinstance(examples[0], refinery.Example) and len(examples) == len(WORDS)
    frame = store.df("source")
    assert list(frame["question"]) == [e.question for e in examples] == [f"What is {word}?" for word in WORDS]
    assert list(frame["response"]) == [e.response for e in examples]
    assert store.df("SELECT count(*) AS n FROM outcomes WHERE step = ?", [store.called("fused")])["n"][0] > 0
    with pytest.raises(refinery.errors.UserError, match=r'no step "fusd" \(did you mean "fused"\?\)'):
        store.examples("fusd")


def test_a_comparison_shows_as_its_table(ran):
    found = refinery.compare(ran["store"], "sft_raw", "raft")
    (line,) = [line for line in found.lines if line.name == "heldout"]
    assert f"{100 * line.first:.1f}" in str(found) and "A sft_raw\nB raft" in str(found)
    page = found._repr_html_()
    assert "<table" in page and "heldout" in page and "<script" not in page
    assert refinery.compare(ran["store"], "raft").first == "base"
    with pytest.raises(refinery.errors.UserError, match="no rfat"):
        refinery.compare(ran["store"], "rfat")


def test_a_report_shows_as_its_page(ran):
    made = refinery.report(ran["spec"], "again", ["html"])
    assert str(made) == f"html: {Path('again/report.html')}"
    shown = made._repr_html_()
    assert shown.startswith('<iframe srcdoc="&lt;!doctype html&gt;') and shown.count("<") == 2


def test_a_spec_without_its_file_stands_in_the_store_as_a_whole(ran):
    spec = ran["spec"].model_copy()
    spec._file = None
    store = refinery.run(spec, ["refine"])
    again = stored_spec(store.runs()[0])
    assert again.public() == spec.public()


def test_mistakes_are_one_line(ran, tmp_path, monkeypatch):
    with pytest.raises(refinery.errors.UserError, match=r'no stage "trian" \(did you mean "train"\?\)'):
        refinery.run(ran["spec"], ["trian"])
    with pytest.raises(refinery.errors.UserError, match=r"nothing\.duckdb: there is no store here yet"):
        refinery.open_store(tmp_path / "nothing.duckdb")
    monkeypatch.setitem(sys.modules, "pandas", None)
    with pytest.raises(refinery.errors.UserError, match=r"a data frame needs pandas, which is not installed: pip "):
        ran["store"].df("source")


def test_importing_it_loads_nothing():
    code = """import sys, refinery
print(len([m for m in sys.modules if m.startswith('refinery')]), *dir(refinery))
sys.modules["torch"] = None
refinery.AnchorCallback"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True)
    out = done.stdout.split()
    assert int(out[0]) < 8 and set(refinery.__all__) <= set(out)
    missing = f"refinery.AnchorCallback needs torch, which is not installed: {install_command('train')}"
    assert done.stderr.splitlines()[-1] == f"refinery.versions.NotInstalled: {missing}"
