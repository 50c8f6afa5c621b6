"""A store of each released layout opens whole, and shows what it stored, whatever the defaults have become.

The archives hold what the releases made of `small.yaml`, without weights. DuckDB alone reads the expected values,
before Refinery has opened the file.
"""

import json
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import duckdb
import pytest
import yaml

from refinery.graph.stored_run import stored_spec
from refinery.pipeline.view import seen
from refinery.spec.removed_keys import REMOVED_KEYS
from refinery.store import Store
from refinery.store.migrations import MIGRATIONS
from reports.view.server import Views
from tests.cli_tools import call

ARCHIVES = Path(__file__).parents[1] / "data" / "released"
RUN = "runs/small"
FILE = Path(RUN, "refinery.duckdb")
SCORES = """SELECT if(c.role = 'base', 'base', c.name), s.benchmark, s.value
            FROM scores s JOIN checkpoints c ON c.fingerprint = s.checkpoint
            WHERE c.role IN ('base', 'final') AND s.metric = (s.settings ->> 'primary_metric')
              AND s.benchmark IN ('heldout', 'lab_clinic', 'lab_sums', 'lab_choice')"""
STEPS = """SELECT name, step, count(*) FROM names JOIN outcomes USING (step) GROUP BY ALL"""
RESPONSES = """SELECT response FROM outcomes JOIN names USING (step) JOIN examples USING (body)
               WHERE name = ? AND outcomes.split = 'train'
                 AND (meta ->> 'unfinished') IS DISTINCT FROM 'true' ORDER BY position"""
LAST_STEPS = {"07": "once", "09": "once", "11": "own_answers", "12": "own_answers", "15": "own_answers"}
OLD_FINGERPRINTS = ("07", "09", "11", "12")
"""Layouts up to release 0.4.0, whose fingerprints followed another rule: their checkpoints are trained again."""


@dataclass
class Released:
    counts: dict[str, int]
    """Rows by table."""
    scores: dict[tuple[str, str], float]
    """By model and benchmark."""
    steps: dict[str, tuple[str, int]]
    """Fingerprint and rows, by name."""
    last_step: str
    responses: list[str]
    """Of the last step."""


def unpack(layout: str, folder: Path) -> Released:
    with tarfile.open(ARCHIVES / f"layout_{layout}.tar.xz") as archive:
        archive.extractall(folder, filter="data")
    spec = folder / "small.yaml"
    spec.write_text(yaml.safe_dump(without_removed_keys(yaml.safe_load(spec.read_text())), sort_keys=False))
    with duckdb.connect(str(folder / FILE), read_only=True) as connection:
        scores = {(model, benchmark): value for model, benchmark, value in connection.sql(SCORES).fetchall()}
        steps = {name: (step, rows) for name, step, rows in connection.sql(STEPS).fetchall()}
        responses = [text for (text,) in connection.execute(RESPONSES, [LAST_STEPS[layout]]).fetchall()]
    counts = count_rows(folder / FILE)
    assert counts["migrations"] == int(layout) and len(scores) >= 9 and responses
    return Released(counts, scores, steps, LAST_STEPS[layout], responses)


def without_removed_keys(part: object) -> object:
    """The upgrade step for a spec's file. The spec in the store keeps them."""
    if not isinstance(part, dict):
        return part
    return {key: without_removed_keys(value) for key, value in part.items() if key not in REMOVED_KEYS}


def count_rows(path: Path) -> dict[str, int]:
    with duckdb.connect(str(path), read_only=True) as connection:
        tables = [name for (name,) in connection.sql("SELECT table_name FROM duckdb_tables()").fetchall()]
        return {name: connection.sql(f"SELECT count(*) FROM {name}").fetchall()[0][0] for name in tables}


@pytest.fixture(scope="module", params=LAST_STEPS)
def released(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Released]:
    """For tests that only read. Its folder is the current one."""
    folder = tmp_path_factory.mktemp("released")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        yield unpack(request.param, folder)


def test_no_row_is_lost(released: Released) -> None:
    Store(FILE, read_only=True)
    counts = count_rows(FILE)
    assert {table: counts[table] for table in released.counts} == released.counts | {"migrations": len(MIGRATIONS)}


def test_status_has_the_stored_steps_and_scores(released: Released) -> None:
    status = call("status", RUN, "--json").json
    assert {step["name"]: step["rows"] for step in status["steps"]} == {
        name: rows for name, (_, rows) in released.steps.items()
    }
    shown = {("base" if s["role"] == "base" else s["name"], s["benchmark"], s["value"]) for s in status["scores"]}
    assert shown >= {(*key, value) for key, value in released.scores.items()}


def test_show_lists_every_step(released: Released) -> None:
    done = call("show", RUN)
    assert done.code == 0 and all(name in done.out for name in released.steps)


@pytest.mark.slow
@pytest.mark.parametrize("named", [RUN, "small.yaml"])
def test_the_report_has_the_stored_steps_and_scores(released: Released, named: str, tmp_path: Path) -> None:
    done = call("report", named, "--no-diagnose", "--out", str(tmp_path))
    assert done.code == 0, done.err
    report = json.loads((tmp_path / "report.json").read_text())
    steps = report["specs"][0]["steps"].items()
    assert {name: (s["fingerprint"], sum(n for *_, n in s["counts"])) for name, s in steps} == released.steps
    scores = {}
    for number in report["numbers"]:
        if number["quantity"] in ("base", "score"):
            model = "base" if number["quantity"] == "base" else number["method"]
            scores[model, number["benchmark"]] = number["value"]
    assert {key: scores[key] for key in released.scores} == pytest.approx(released.scores)


@pytest.mark.slow
def test_compare_has_the_stored_scores(released: Released) -> None:
    shown = {}
    for comparison in call("compare", RUN, "--json").json["comparisons"]:
        for line in comparison["benchmarks"]:
            shown[comparison["first"], line["name"]] = line["first"]
            shown[comparison["second"], line["name"]] = line["second"]
    assert {key: shown[key] for key in released.scores} == pytest.approx(released.scores)


def test_export_has_the_stored_rows(released: Released, tmp_path: Path) -> None:
    done = call("export", RUN, released.last_step, "--to", str(tmp_path / "rows.jsonl"))
    assert done.code == 0, done.err
    rows = map(json.loads, (tmp_path / "rows.jsonl").read_text().splitlines())
    assert [row["completion"][0]["content"] for row in rows] == released.responses


def test_the_viewer_has_the_stored_steps(released: Released) -> None:
    with Views([seen(RUN)]) as views:
        (state,) = views.answer("runs", {})["runs"]
    assert {step["name"]: (step["fingerprint"], step["rows"]) for step in state["steps"]} == released.steps


def test_a_store_that_cannot_be_written_is_read_as_a_copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    released = unpack("12", tmp_path)
    before = (tmp_path / FILE).read_bytes()
    monkeypatch.setattr("os.access", lambda *_: False)  # root may write anywhere
    store = Store(tmp_path / FILE, read_only=True)
    assert store.runs()[0]["overrides"] == [] and store.count("scores") == released.counts["scores"]
    assert (tmp_path / FILE).read_bytes() == before


@pytest.mark.slow
@pytest.mark.parametrize("layout", LAST_STEPS)
def test_paid_replies_are_reused_and_the_plan_says_why_a_step_runs(
    layout: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    released = unpack(layout, tmp_path)
    monkeypatch.chdir(tmp_path)
    planned, diff = call("plan", "small.yaml", "--json").json, call("diff", "small.yaml", "--json").json
    assert planned["total"]["requests"] == 0
    expected = "runs" if layout in OLD_FINGERPRINTS else "stands"
    assert {method["what"] for method in diff["methods"]} == {expected}
    for step in (*planned["steps"], *diff["steps"], *diff["methods"]):
        assert not {"seed changed", " changed", "its rows changed"} & set(step["why"])
    done = call("run", "small.yaml", "--stage", "refine")
    assert done.code == 0, done.err
    assert count_rows(FILE)["generations"] == released.counts["generations"] > 0


@pytest.mark.parametrize("layout", LAST_STEPS)
def test_another_spec_reuses_the_replies_and_leaves_the_store_as_it_is(
    layout: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    unpack(layout, tmp_path)
    monkeypatch.chdir(tmp_path)
    before = FILE.read_bytes()
    total = call("plan", "small.yaml", "--set", "name=other", "--json").json["total"]
    assert total["requests"] == 0 and total["answered"] > 0
    assert FILE.read_bytes() == before


def test_the_spec_of_a_run_with_constrained_decoding_keeps_its_steps() -> None:
    graph = {
        "rewritten": {"op": "rewrite", "from": "source", "preset": "constrained", "paraphrases": 4},
        "reverted": {"op": "revert_edits", "from": "rewritten", "max_cost": 1},
        "faithful": {"op": "faithfulness_filter", "from": "reverted"},
    }
    text = yaml.safe_dump({"model": "lab", "source": {"lab": "clinic"}, "graph": graph})
    spec = stored_spec({"name": "old", "spec": text, "overrides": [], "auto_values": None})
    assert {name: step.upstream for name, step in spec.graph.items()} == {
        name: [step["from"]] for name, step in graph.items()
    }
