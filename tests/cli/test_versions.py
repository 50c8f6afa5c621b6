"""The loop of editing and looking: versions of a step, points of a matrix, and the store's views.

The writer echoes its prompt, so every response, and with it every count, is known from the rows alone.
"""

import json
import re
import shutil
from pathlib import Path
from statistics import fmean
from typing import Any

import numpy as np
import pytest
from scipy import stats

import refinery
from refinery.errors import UserError
from refinery.graph.points import match_points
from refinery.pipeline.view import seen
from refinery.store.graphs import StoredPoint, list_versions
from refinery.store.store import Store
from reports import versions
from reports.view import measures
from reports.view.server import Views
from tests.cli_tools import call
from tests.models.server import serve

ANSWERS = [" ".join(f"stop{k}" for k in range(n)) for n in range(1, 13)]
"""Row n has n words."""
SPEC = """
models: {self: {backend: openai, model: writer, base_url: "URL"}}
source: {path: rows.jsonl, split: {train: 1.0}}
graph:
  rewritten: {op: rewrite, from: source, prompt: "It calls at {{ answer }}"}
  close: {op: length_filter, from: rewritten, max: 9}
  fused: {op: fuse, from: close, rule: template, text: "{{ rewrite }} <b>today</b>"}
"""
MATRIX = "matrix: {graph.close.max: [9, 5, 20]}\n"


class Letters:
    """An encoder whose vector counts a text's characters."""

    identity, encoded = "letters", list[str]()

    def __init__(self, name: str = ""):
        pass

    def encode(self, texts: list[str]) -> np.ndarray:
        self.encoded += texts
        counts = np.array([np.bincount(list(text.encode()), minlength=128) for text in texts], dtype=np.float32)
        return counts / np.linalg.norm(counts, axis=1, keepdims=True)


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """A folder where bus.yaml ran with two prompts, and grid.yaml with three thresholds; the server is still up."""
    folder = tmp_path_factory.mktemp("loop")
    rows = [{"question": f"Where does bus {n} call?", "answer": text} for n, text in enumerate(ANSWERS, 1)]
    (folder / "rows.jsonl").write_text("\n".join(map(json.dumps, rows)))
    with pytest.MonkeyPatch.context() as patch, serve(answer="echo") as server:
        patch.chdir(folder)
        for module in (versions, measures):
            patch.setattr(module, "Encoder", Letters)
        spec = SPEC.replace("URL", server.url)
        for name, text in (("grid", spec + MATRIX), ("bus", spec), ("bus", spec.replace("It calls at", "Via"))):
            Path(f"{name}.yaml").write_text(text)
            done = call("run", f"{name}.yaml", "--stage", "refine")
            assert done.code == 0, done.err
        Path("log").write_text(done.err)
        yield folder


@pytest.fixture
def copy(made: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.copytree(made, tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)


def cosine(one: str, other: str) -> float:
    a, b = Letters().encode([one, other])
    return float(a @ b)


# ---- counts


def test_a_row_that_fell_back_is_never_counted_as_kept(made: Path) -> None:
    assert "fused: 12 rows: 8 changed, 4 fell back (fell_back_earlier)" in Path("log").read_text()
    assert "not refined at fused" not in Path("log").read_text()
    fused = call("show", "bus.yaml", "--json").json["steps"][-1]
    assert fused["actions"] == {"kept": 0, "changed": 8, "fell_back": 4, "dropped": 0, "created": 0}
    assert call("show", "bus.yaml", "fused", "--action", "kept", "--json").json["total"] == 0
    across = call("show", "bus.yaml", "--action", "fell_back", "-n", "20", "--json").json["rows"]
    assert [row["step"] for row in across] == ["close"] * 4


def test_nor_in_an_export_or_a_data_frame(copy: None) -> None:
    assert call("export", "bus.yaml", "fused", "--to", "fused.jsonl").code == 0
    rows = [json.loads(line) for line in Path("fused.jsonl").read_text().splitlines()]
    actions = [row["refinery_action"] for row in rows]
    assert actions == ["fell_back" if row["refinery_fell_back"] else "changed" for row in rows]
    assert actions.count("fell_back") == 4
    assert list(Store(refinery.load_spec("bus.yaml").store_path, read_only=True).df("fused")["action"]) == actions


@pytest.mark.slow
def test_nor_after_a_table_step(copy: None) -> None:
    Path("bus.yaml").write_text(Path("bus.yaml").read_text() + "  all: {op: sql, from: fused, query: FROM fused}\n")
    assert call("run", "bus.yaml", "--stage", "refine").code == 0
    last = call("status", "bus.yaml", "--json").json["steps"][-1]
    assert (last["name"], last["kept"], last["fell_back"]) == ("all", 8, 4)


# ---- two versions


@pytest.mark.slow
def test_diff_measures_the_last_edit(made: Path) -> None:
    rows = call("diff", "bus.yaml", "--json").json["rows"]
    assert (rows["step"], rows["old"], rows["new"]) == ("fused", "version 1", "version 2")
    assert [edit["key"] for edit in rows["edits"]] == ["rewritten.prompt"]
    assert {kind: n for kind, n in rows["counts"].items() if n} == {"refined_now": 2, "reworded": 6, "same": 4}
    fell_back, words, cosines, *_ = rows["measures"]
    assert (fell_back["old"]["value"], fell_back["new"]["value"]) == (6 / 12, 4 / 12)
    interval = stats.ttest_rel([0] * 8 + [1] * 4, [0] * 6 + [1] * 6).confidence_interval()
    assert (fell_back["change"]["low"], fell_back["change"]["high"]) == pytest.approx(interval, abs=1e-3)
    assert (words["old"]["n"], words["new"]["n"], words["change"]["n"], words["change"]["value"]) == (6, 8, 6, -2)
    old, new = ([cosine(f"{start} {a} <b>today</b>", a) for a in ANSWERS] for start in ("It calls at", "Via"))
    assert cosines["new"]["value"] == pytest.approx(fmean(new[:8]))
    assert cosines["change"]["value"] == pytest.approx(fmean(new[:6]) - fmean(old[:6]), abs=1e-6)


@pytest.mark.slow
def test_diff_prints_old_rows_beside_new(made: Path) -> None:
    printed = " ".join(call("diff", "bus.yaml", "-n", "2").out.split())
    assert f"(fell back at close: too_long) rejected It calls at {ANSWERS[6]} version 2 Via {ANSWERS[6]}" in printed
    assert "version 1 It calls at stop0 <b>today</b> version 2 Via stop0 <b>today</b>" in printed


def test_an_edit_that_has_not_run_has_no_rows_yet(made: Path) -> None:
    edit = ("diff", "bus.yaml", "--set", "graph.close.max=4")
    assert "rows" not in call(*edit, "--json").json and "Once fused has run" in call(*edit).out
    assert "not made yet" in call(*edit, "--against", "1").err


@pytest.mark.slow
def test_versions_follow_the_order_of_runs(copy: None) -> None:
    for edit in (["--set", "graph.close.max=4"], [], [], ["--set", "graph.close.max=6"]):
        assert call("run", "bus.yaml", "--stage", "refine", *edit).code == 0
    assert [each.number for each in list_versions(refinery.open_store("bus.yaml"), "")] == [5, 4, 3, 2, 1]
    rows = call("diff", "bus.yaml", *edit, "--json").json["rows"]
    assert [(each["key"], each["old"], each["new"]) for each in rows["edits"]] == [("close.max", 9, 6)]
    assert rows["counts"]["fell_back_now"] == 3
    assert call("diff", "bus.yaml", *edit, "--against", "3", "--json").json["rows"]["counts"]["refined_now"] == 2
    assert call("diff", "bus.yaml", *edit, "--step", "rewritten", "--json").json["rows"]["old"] == "version 1"
    assert "has no version 9; there are: 1, 2, 3, 4, 5" in call("diff", "bus.yaml", "--against", "9").err


@pytest.mark.slow
def test_two_specs_are_compared_across_their_stores(copy: None) -> None:
    Path("strict.yaml").write_text(Path("bus.yaml").read_text().replace("max: 9", "max: 4, fallback: drop"))
    assert call("run", "strict.yaml", "--stage", "refine").code == 0
    rows = call("diff", "bus.yaml", "strict.yaml", "--json").json["rows"]
    assert (rows["counts"]["removed"], rows["counts"]["same"]) == (9, 3)
    assert rows["shown"][0]["new"]["what"] == "dropped at close: too_long"
    assert call("diff", "strict.yaml", "bus.yaml", "--json").json["rows"]["counts"]["added"] == 9


@pytest.mark.slow
def test_without_an_encoder_the_rest_is_compared(made: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def lacking(name: str) -> None:
        raise UserError("no encoder here")

    monkeypatch.setattr(versions, "Encoder", lacking)
    rows = call("diff", "bus.yaml", "--json").json["rows"]
    assert [each["name"] for each in rows["measures"]] == ["fell_back", "words", "rouge_l", "overlap_2", "doubtful"]
    assert rows["notes"] == ["without cosines: no encoder here"]


# ---- the points of a matrix


def count_refined(*arguments: str) -> int:
    done = call("export", *arguments, "fused", "--to", "out.jsonl")
    assert done.code == 0, done.err
    return Path("out.jsonl").read_text().count('"refinery_fell_back": false')


def test_commands_give_the_point_that_is_named(copy: None) -> None:
    assert count_refined("grid.yaml", "--point", "1") == count_refined("grid.yaml", "--set", "graph.close.max=9") == 6
    assert count_refined("runs/grid", "--point", "max=5") == 2
    assert call("show", "grid.yaml", "close", "--action", "kept", "--point", "2", "--json").json["total"] == 2
    assert call("status", "grid.yaml", "--point", "2", "--json").json["data"][0]["refined"] == 2
    assert "point 2: graph.close.max=5" in call("show", "grid.yaml", "--point", "2").out
    unchanged = call("diff", "grid.yaml", "--point", "2", "--json").json
    assert {step["what"] for step in unchanged["steps"]} == {"stands"} and "rows" not in unchanged


def test_no_command_picks_a_point_in_silence(made: Path) -> None:
    for command in ("show grid.yaml fused", "export runs/grid fused --to x.jsonl", "diagnose grid.yaml --full"):
        done = call(*command.split())
        assert done.code == 2 and "--point N: 1 (graph.close.max=9); 2 (graph.close.max=5); 3" in done.err
    assert call("show", "grid.yaml", "rewritten", "--json").json["total"] == 12  # all points share it
    assert [(each["point"], each["refined"]) for each in call("status", "grid.yaml", "--json").json["data"]] == [
        (1, 6),
        (2, 2),
        (3, 12),
    ]
    with pytest.raises(UserError, match="differ between the points"):
        refinery.open_store("grid.yaml").examples("fused")
    assert "had no matrix" in call("show", "bus.yaml", "--point", "1").err


@pytest.mark.slow
def test_one_table_compares_the_points(made: Path) -> None:
    points = call("diagnose", "grid.yaml", "--json").json
    assert [each["measures"][0]["value"] for each in points] == [6 / 12, 10 / 12, 0]
    assert [each["measures"][2]["n"] for each in points] == [6, 2, 12]
    assert re.search(r"2 +graph.close.max=5 .* 83.3% ", call("show", "grid.yaml").out)


POINTS = [
    StoredPoint("a", 1, "graph.close.max=9 model=lab", {"graph.close.max": 9, "model": "lab"}),
    StoredPoint("b", 2, "graph.close.max=9 model=other", {"graph.close.max": 9, "model": "./other"}),
    StoredPoint("c", 3, "graph.close.max=0.5 model=lab", {"graph.close.max": 0.5, "model": "lab"}),
]


@pytest.mark.parametrize(
    ("wanted", "overrides", "ids"),
    [
        ("", ["seed=1"], "abc"),
        ("2", [], "b"),
        ("max=9", [], "ab"),
        ("close.max=.50", [], "c"),
        ("max=9, model=other", [], "b"),
        ("graph.close.max=9 model=lab", [], "a"),
        ("model=lab", ["graph.close.max=9"], "a"),
        ("4", [], ""),
        ("ax=9", [], ""),
        ("max=many", [], ""),
        ("", ["graph.close.max=7"], ""),
    ],
)
def test_ways_to_name_a_point(wanted: str, overrides: list[str], ids: str) -> None:
    if ids:
        assert "".join(each.id for each in match_points(POINTS, wanted, overrides)) == ids
    else:
        with pytest.raises(UserError, match=r"no point of the matrix fits .* 3 \(graph.close.max=0.5 model=lab\)"):
            match_points(POINTS, wanted, overrides)


# ---- the viewer


@pytest.mark.slow
def test_each_bar_leads_to_its_rows(copy: None) -> None:
    before = Path("runs/bus/refinery.duckdb").read_bytes()
    with Views([seen("bus.yaml")]) as views:
        asked = {"step": "fused", "against": "rewritten"}
        assert "cosine" not in [chart["measure"] for chart in views.answer("diagnostics", asked)["charts"]]
        charts = views.answer("diagnostics", asked | {"embed": "1"})["charts"]
        assert [chart["measure"] for chart in charts] == [name for name in measures.CHARTS if name != "grade"]
        for chart in charts:
            values = {}
            for bar in np.flatnonzero(chart["counts"]):
                page = views.answer("diagnostics", asked | {"embed": "1", "measure": chart["measure"], "bar": str(bar)})
                assert page["total"] == chart["counts"][bar]
                assert all(chart["edges"][bar] <= row["value"] <= chart["edges"][bar + 1] for row in page["rows"])
                values |= {row["text"]: row["value"] for row in page["rows"]}
            assert set(values) == {f"Via {answer} <b>today</b>" for answer in ANSWERS[:8]}
            if chart["measure"] == "cosine":
                assert values == pytest.approx({text: cosine(text, text.partition(" <")[0]) for text in values})
        beside = views.answer("pair", asked | {"id": page["rows"][0]["id"]})["beside"]
        assert "".join(text for is_new, text in beside.refined if is_new) == "<b>today</b>"
    assert Path("runs/bus/refinery.duckdb").read_bytes() == before


@pytest.mark.slow
def test_the_viewer_compares_versions_and_points(made: Path) -> None:
    with Views([seen("bus.yaml"), seen("grid.yaml")]) as views:
        keys = {label: key for key, label in views.answer("versions", {"step": "fused"})}
        asked = {"step": "fused", "old": keys["bus, version 1"], "new": keys["bus, version 2"]}
        found = views.answer("versions_compared", asked | {"kind": "refined_now"})
        assert [row["question"] for row in found["rows"]] == ["Where does bus 7 call?", "Where does bus 8 call?"]
        assert found["table"][2][5].startswith("−16.7 pp")
        old, new = views.answer("row_versions", asked | {"id": found["rows"][0]["id"]})["sides"]
        assert (old["rejected"], new["what"]) == (f"It calls at {ANSWERS[6]}", "refined")
        across = views.answer("versions_compared", asked | {"new": keys["grid, point 2: graph.close.max=5, version 1"]})
        assert [(kind, n) for kind, _, n in across["kinds"]] == [("fell_back_now", 4), ("same", 8)]
        kept = {"run": "1", "step": "close", "action": "kept"}
        assert [views.answer("rows", kept | {"point": number})["total"] for number in "123"] == [6, 2, 12]
        assert [line[4][:5] for line in views.answer("points", {"run": "1"})["table"][1:]] == [
            "50.0%",
            "83.3%",
            "0.0% ",
        ]
        with pytest.raises(UserError, match="no such version"):
            views.answer("versions_compared", asked | {"old": "0 1 other"})


# ---- the store's views


def test_the_manuals_queries_see_only_the_last_run(copy: None) -> None:
    page = (Path(__file__).parents[2] / "docs" / "inspecting.md").read_text("utf-8")
    (block,) = re.findall(r"```sql\n(.*?)```", page, re.DOTALL)
    queries = [
        *block.split(";")[:-1],
        """SELECT r.response AS rejected FROM current_outcomes o JOIN current_rows r USING (point, id)
           WHERE o.step = 'close' AND o.reason = 'too_long' AND r.step = 'rewritten' ORDER BY point, r.position""",
        """SELECT point, avg(fell_back::INT) AS share, count(*) AS n FROM current_rows
           WHERE step = 'fused' GROUP BY point ORDER BY point""",
    ]
    scores = """json_object('cosine', length(response), 'a/b.c', 0.5, 'text', '7', 'list', [1])"""
    Store("runs/bus/refinery.duckdb").execute(f"UPDATE outcomes SET scores = {scores}")
    store = refinery.open_store("runs/bus")
    assert set(store.df("SELECT name FROM current_scores").name) == {"cosine", "a/b.c"}
    train, funnel, lowest, rejected, shares = (store.df(query) for query in queries)
    assert list(train.response) == [f"Via {answer} <b>today</b>" for answer in ANSWERS[:8]] + ANSWERS[8:]
    assert list(train.question) == [f"Where does bus {n} call?" for n in range(1, 13)]
    assert funnel[funnel.step == "fused"].values.tolist() == [
        ["", "fused", "changed", "ok", 8],
        ["", "fused", "fell_back", "fell_back_earlier", 4],
    ]
    assert list(rejected.rejected) == [f"Via {answer}" for answer in ANSWERS[8:]]
    assert list(lowest.cosine) == [len(f"Via {answer}") for answer in ANSWERS[:8]]
    assert shares.values.tolist() == [["", 4 / 12, 12]]
    by_point = Store("runs/grid/refinery.duckdb").df(queries[-1])
    assert dict(zip(by_point.point, by_point.share * 12, strict=True)) == pytest.approx(
        {"graph.close.max=9": 6, "graph.close.max=5": 10, "graph.close.max=20": 0}
    )


def test_the_views_forget_removed_steps_and_points(copy: None) -> None:
    Path("grid.yaml").write_text(Path("grid.yaml").read_text().partition("  fused:")[0])
    assert call("run", "grid.yaml", "--stage", "refine").code == 0
    current = refinery.open_store("grid.yaml").query("SELECT point, step FROM current_steps ORDER BY step")
    assert current == [{"point": "", "step": name} for name in ("close", "rewritten", "source")]
