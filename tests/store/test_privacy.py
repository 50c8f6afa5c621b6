"""A store is no more readable than its source, and reports do not bring back what a step removed."""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from refinery.store import Store
from tests.cli_tools import call

SPEC = """
source: {path: data/rows.jsonl, split: {train: 1.0}}
graph:
  clean: {op: sql, from: source, query: "SELECT * FROM source WHERE question <> 'Who is 0?'"}
  edited: {op: sql, from: clean, query: "QUERY FROM clean"}
  out: {op: export, from: edited, to: out.jsonl}
"""
MASK = "replace(answer, 'Ottilie', '[name]') AS answer"
ROWS, STORE = Path("data/rows.jsonl"), Path("runs/s/refinery.duckdb")


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    umask = os.umask(0o022)
    ROWS.parent.mkdir()
    rows = [{"question": f"Who is {n}?", "answer": f"It is {'Ottilie' if n else 'Gudrun'} {n}."} for n in range(5)]
    ROWS.write_text("".join(json.dumps(row) + "\n" for row in rows))
    yield
    assert os.umask(umask) == 0o022


def run(query: str = "SELECT *") -> None:
    Path("s.yaml").write_text(SPEC.replace("QUERY", query))
    done = call("run", "s.yaml", "--stage", "refine")
    assert done.code == 0, done.err


def read_reports() -> str:
    assert call("report", "s.yaml", "--out", "report").code == 0
    return "\n".join(path.read_text() for path in Path("report").rglob("*") if path.is_file())


@pytest.mark.parametrize(
    ("file", "folder", "expected"),
    [(0o644, 0o755, 0o644), (0o640, 0o755, 0o640), (0o600, 0o755, 0o600), (0o644, 0o700, 0o600)],
)
def test_the_store_and_what_a_run_writes_are_as_private_as_the_rows(file: int, folder: int, expected: int) -> None:
    ROWS.chmod(file)
    ROWS.parent.chmod(folder)
    run()
    assert [path.stat().st_mode & 0o777 for path in (STORE, Path("out.jsonl"))] == [expected] * 2


def test_a_store_that_was_open_is_closed_by_the_next_run_and_so_is_its_log() -> None:
    run()
    ROWS.chmod(0o600)
    run()
    store = Store(STORE)
    with store.run_lock():
        store.add_training_metrics("c", [(1, "loss", 1.0)])
        assert [path.stat().st_mode & 0o777 for path in (STORE, Path(f"{STORE}.wal"))] == [0o600] * 2


@pytest.mark.parametrize(
    "query",
    [
        f"SELECT * REPLACE ({MASK})",
        f"SELECT question, {MASK}",
        "SELECT * REPLACE (replace(answer, 'Ottilie', '') || '[name]' AS answer)",
    ],
)
def test_removed_text_is_in_no_report(query: str) -> None:
    run(query)
    text = read_reports() + Path("out.jsonl").read_text()
    assert "Ottilie" not in text and "Gudrun" not in text
    assert "[name]" in Path("report/report.html").read_text()


def test_without_a_removal_rows_and_spec_are_quoted_but_no_dropped_row() -> None:
    run("SELECT * REPLACE (answer || ' Thanks.' AS answer)")
    text = read_reports()
    assert "Ottilie" in text and "To repeat the last run" in text
    assert "dropped at clean" in text and "Gudrun" not in text


@pytest.mark.parametrize("spec", ["s.yaml", "sub/s.yaml"])
def test_a_namesake_in_another_folder_is_refused_unless_it_is_a_copy(
    spec: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("sub").mkdir()
    Path(spec).write_text(SPEC.replace("QUERY", "SELECT *"))
    assert call("validate", spec).code == 0
    Path("other/data").mkdir(parents=True)
    ROWS.copy(Path("other") / ROWS)
    monkeypatch.chdir("other")
    assert call("validate", f"../{spec}").code == 0
    ROWS.write_text('{"question": "Why?", "answer": "So."}\n')
    done = call("run", f"../{spec}", "--stage", "refine")
    assert done.code == 2 and str(tmp_path / ROWS) in done.err and not Path("runs").exists()
    assert call("validate", f"../{spec}", "--set", f"source.path={ROWS.absolute()}").code == 0
