"""What `auto` became is planned, stored with the run, and used by whatever reads its results."""

import json
from pathlib import Path

import pytest

from refinery.data import files, sources
from refinery.pipeline.stored_spec import spec_of
from tests.cli_tools import call

SPEC = "source: {hub: some/rows}\ngraph:\n  right: {op: check_answer, from: source}\n"


def test_results_are_read_without_the_rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    rows = [{"question": f"Twice {n}?", "answer": f"We add {n} to {n} and get\n#### {2 * n}"} for n in range(30)]
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    Path("s.yaml").write_text(SPEC)
    monkeypatch.setattr(sources, "read_hub", lambda *_, **__: files.read_path(Path("rows.jsonl")))
    planned = call("plan", "s.yaml", "--json").json["auto"]
    kind = planned["graph.right"]["kind"]
    assert f"auto: graph.right: kind {kind}" in call("plan", "s.yaml").out
    assert call("run", "s.yaml", "--stage", "refine").code == 0
    assert call("diff", "s.yaml", "--json").json["changes"] == []

    monkeypatch.delattr(sources, "read_hub")
    for named in ("s.yaml", "runs/s"):
        assert spec_of(Path(named)).auto_values == planned
        assert call("export", named, "right", "--to", "out.jsonl").code == 0
        assert call("report", named, "--format", "json").code == 0
        (reported,) = json.loads(Path("runs/s/report.json").read_text())["specs"]
        assert reported["auto"] == planned and reported["notes"] == []
