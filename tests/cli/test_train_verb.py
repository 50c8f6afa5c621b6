"""`refinery train`: its plan, failed cells beside good ones, and stages one after the other."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner

from refinery.cli import app, main
from refinery.errors import Bugs, UserError
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress
from refinery.plan.outlines import outline_cell, outline_grid
from refinery.spec.load import load_spec
from refinery.store.store import Store
from reports.blocks import Figure, plain
from reports.gather.rows import gather
from reports.sections import tuning
from tests.tiny import make_tiny_model, tiny_model

pytestmark = pytest.mark.slow
WORDS = "one two three four five six seven eight nine ten".split()


@pytest.fixture(autouse=True)
def _one_thread(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    import torch

    torch.set_num_threads(1)
    monkeypatch.chdir(tmp_path)


def write(path: Path, train: dict[str, Any], **more: Any) -> Path:
    for name in ("first", "second"):
        rows = [{"question": f"{name} {word}?", "answer": f"the {name} is {word}"} for word in WORDS]
        (path / f"{name}.jsonl").write_text("\n".join(map(json.dumps, rows)))
    spec = {
        "name": "small",
        "model": str(tiny_model()),
        "source": {"path": "first.jsonl", "split": {"train": 1.0}},
        "sources": {"second": {"path": "second.jsonl"}},
        "train": {"defaults": {"batch_size": 4, "epochs": 1, "learning_rate": 1e-3}, **train},
        **more,
    }
    (path / "small.yaml").write_text(yaml.safe_dump(spec))
    return path / "small.yaml"


def refinery(*words: str) -> Any:
    return CliRunner().invoke(app, list(words), catch_exceptions=True)


def planned(path: Path, *more: str) -> list[dict[str, Any]]:
    result = refinery("train", str(path), "--plan", "--json", *more)
    assert result.exit_code == 0, result.exception
    return json.loads(result.stdout)["jobs"]


def test_a_failed_training_leaves_the_others_and_is_tried_again(tmp_path: Path) -> None:
    methods = {"short": {"method": "sft", "max_length": 8}, "good": {"method": "sft"}}
    path = write(tmp_path, {"seeds": [0, 1], "methods": methods})
    assert refinery("run", str(path), "--stage", "refine").exit_code == 0
    result = refinery("train", str(path))
    assert isinstance(result.exception, UserError)
    lines = str(result.exception).splitlines()
    assert lines[0] == "2 training runs failed; the others are complete:"
    assert [line.partition(":")[0] for line in lines[1:]] == ["train short seed 0", "train short seed 1"]
    store = Store(load_spec(path).store_path)
    found = sorted((row["name"], row["seed"], row["role"], row["status"]) for row in store.checkpoints())
    assert [one[:2] + one[3:] for one in found] == [
        ("good", 0, "complete"), ("good", 1, "complete"), ("short", 0, "failed"), ("short", 1, "failed"),
    ]  # fmt: skip
    assert store.runs()[0]["status"] == "failed"
    jobs = {job["cell"]: job for job in planned(path)}
    assert jobs["good seed 0"]["state"] == "stands" and jobs["short seed 1"]["state"] == "failed"
    assert "too_long 10" in jobs["short seed 1"]["why"] and jobs["short seed 1"]["steps"] is None
    assert jobs["good seed 1"]["rows"] == 10 and jobs["good seed 1"]["steps"] == 3
    assert jobs["good seed 1"]["tokens"] > 100 and jobs["good seed 1"]["memory"] > 100_000 * 16
    mended = ["--set", "train.methods.short.max_length=128"]
    assert {job["state"] for job in planned(path, *mended)} == {"new", "stands"}
    assert refinery("train", str(path), *mended).exit_code == 0
    assert {job["state"] for job in planned(path, *mended)} == {"stands"}
    assert store.runs()[0]["status"] == "complete"


def test_a_plan_needs_no_store(tmp_path: Path) -> None:
    """It says of rows that are only read what it says of them later, and which trainings wait for a step."""
    methods = {
        "all": {"method": "sft"},
        "few": {"method": "sft", "data": "some"},
        "more": {"method": "sft_replay", "replay": "second"},
    }
    graph = {"some": {"op": "sample", "from": "source", "n": 4}}
    path = write(tmp_path, {"data": "source", "seeds": [0, 1], "methods": methods}, graph=graph)
    before = sorted(tmp_path.rglob("*"))
    first = planned(path)
    told = f"rows not known yet: `refinery run {path} --stage refine` makes them"
    assert f"few seed 0, few seed 1: {told}" in refinery("train", str(path), "--plan").output
    assert sorted(tmp_path.rglob("*")) == before
    assert [job["cell"] for job in first] == [f"{name} seed {seed}" for name in methods for seed in (0, 1)]
    assert [job["rows"] for job in first] == [10, 10, None, None, 20, 20]
    assert [job["why"] for job in first] == ["", "", told, told, "", ""]
    assert refinery("run", str(path), "--stage", "refine").exit_code == 0
    later = planned(path)
    assert [job["rows"] for job in later] == [10, 10, 4, 4, 20, 20] and not any(job["why"] for job in later)
    assert [later[i] for i in (0, 1, 4, 5)] == [first[i] for i in (0, 1, 4, 5)]


def test_a_bug_in_one_training_leaves_the_others_and_keeps_its_traceback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def build(run: Any) -> Any:
        raise ValueError("a mistake in a method")

    monkeypatch.setattr("trainers.methods.dft.build", build)
    broken = {"method": "dft"}
    path = write(tmp_path, {"methods": {"broken": broken, "good": {"method": "sft"}}})
    assert refinery("run", str(path), "--stage", "refine").exit_code == 0
    monkeypatch.setattr("sys.argv", ["refinery", "train", str(path)])
    monkeypatch.setattr("signal.signal", lambda *_: None)
    with pytest.raises(SystemExit) as ended:
        main()
    assert ended.value.code == 1
    said = capsys.readouterr().err.strip().splitlines()
    assert said[-2] == "1 training runs failed; the others are complete:"
    assert said[-1] == "train broken seed 0: ValueError: a mistake in a method"
    assert any(line.startswith("Traceback (most recent call last)") for line in said)
    store = Store(load_spec(path).store_path)
    rows = {row["name"]: row for row in store.checkpoints()}
    assert {name: row["status"] for name, row in rows.items()} == {"broken": "failed", "good": "complete"}
    detail = rows["broken"]["manifest"]
    assert f"train broken seed 0: {detail['error']}" == said[-1] and "in build" in detail["traceback"]
    cells = store.query("SELECT method, status, error FROM cells ORDER BY method")
    assert [(row["method"], row["status"]) for row in cells] == [("broken", "failed"), ("good", "complete")]
    assert cells[0]["error"] == said[-1] and store.runs()[0]["status"] == "failed"
    with pytest.raises(Bugs, match="nothing could be trained:\ntrain broken seed 0: "):
        raise refinery("train", str(write(tmp_path, {"methods": {"broken": broken}}))).exception


def test_ctrl_c_in_a_training_ends_all_of_them(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = write(tmp_path, {"methods": {"first": {"method": "sft"}, "good": {"method": "sft"}}})
    assert refinery("run", str(path), "--stage", "refine").exit_code == 0

    def interrupted(*_: Any) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("refinery.pipeline.train.train", interrupted)
    assert refinery("train", str(path)).exit_code == 130
    store = Store(load_spec(path).store_path)
    assert store.runs()[0]["status"] == "interrupted" and not store.query("SELECT * FROM cells")


def test_nothing_trained_is_an_error_at_once(tmp_path: Path) -> None:
    path = write(tmp_path, {"methods": {"short": {"method": "sft", "max_length": 8}}})
    with pytest.raises(UserError, match="nothing could be trained:\ntrain short seed 0: no rows to train on"):
        raise refinery("run", str(path)).exception


def test_training_reads_a_source_by_itself_and_waits_for_steps(tmp_path: Path) -> None:
    path = write(tmp_path, {"methods": {"sft": {"method": "sft"}}})
    assert refinery("run", str(path), "--stage", "train").exit_code == 0
    few = {"few": {"op": "sample", "from": "source", "n": 4}}
    path = write(tmp_path, {"methods": {"sft": {"method": "sft"}}}, graph=few)
    with pytest.raises(UserError, match=r'step "few" is not complete; run `refinery run .* --stage refine` first'):
        raise refinery("train", str(path)).exception


def test_stages_go_on_from_one_another(tmp_path: Path) -> None:
    stages = [
        {"data": "source", "name": "a"},
        {"data": "second", "name": "b", "method": "rehearsed"},
        {"data": "source"},
    ]
    methods = {"plain": {"method": "sft"}, "rehearsed": {"method": "sft_replay", "replay": "source", "ratio": 0.5}}
    path = write(tmp_path, {"stages": stages, "methods": methods})
    refinery("run", str(path), "--stage", "refine")
    assert [(job["name"], job["state"]) for job in planned(path)][:3] == [
        ("plain@a", "new"), ("plain@b", "new"), ("plain", "new"),
    ]  # fmt: skip
    result = refinery("train", str(path))
    assert result.exit_code == 0, result.exception
    store = Store(load_spec(path).store_path)
    rows = {row["name"]: row for row in store.checkpoints()}
    assert {name: row["role"] for name, row in rows.items()} == {
        "plain@a": "stage", "plain@b": "stage", "plain": "final",
        "rehearsed@a": "stage", "rehearsed@b": "stage", "rehearsed": "final",
    }  # fmt: skip
    assert rows["plain"]["base"] == f"checkpoint:{rows['plain@b']['fingerprint']}"
    assert rows["plain@b"]["base"] == f"checkpoint:{rows['plain@a']['fingerprint']}"
    assert rows["plain@b"]["method"] == "sft_replay" and rows["plain@a"]["method"] == "sft"
    made = [row["finished_at"] for row in store.checkpoints()]
    assert refinery("train", str(path)).exit_code == 0  # all stand
    assert [row["finished_at"] for row in store.checkpoints()] == made
    # without stages these weights are no longer asked for, and come back with them
    assert refinery("train", str(path), "--set", "train.stages=[]").exit_code == 0
    roles = {row["name"]: row["role"] for row in store.checkpoints() if "@" in row["name"]}
    assert set(roles.values()) == {"former"}
    assert refinery("train", str(path)).exit_code == 0
    roles = {row["name"]: row["role"] for row in store.checkpoints() if "@" in row["name"]}
    assert set(roles.values()) == {"stage"}


def test_mistaken_stages_and_names_are_said_with_their_place(tmp_path: Path) -> None:
    stages = [{"data": "source"}, {"data": "secnd", "method": "plane"}, {"data": "source"}]
    methods = {"plain": {"method": "sft"}, "again": {"method": "sft_replay", "replay": "secnd"}}
    path = write(tmp_path, {"stages": stages, "methods": methods, "tune": {"learning_rate": [1e-3]}})
    said = str(refinery("validate", str(path)).exception)
    assert 'there is no step "secnd"' in said and 'there is no method "plane"' in said
    assert 'method sft_replay: there is no step "secnd"' in said
    assert 'a stage is called "source" already' in said and "a grid and stages do not go together" in said


def test_a_stage_replays_the_rows_of_those_before(tmp_path: Path) -> None:
    from refinery.pipeline.training.jobs import Jobs

    stages = [{"data": "source"}, {"data": "second"}, {"data": "source", "name": "again"}]
    own = {"method": "sft_replay", "replay": "earlier", "ratio": 0.5}
    methods = {"plain": {"method": "sft"}, "replay": own, "memory": {"method": "mssr", "replay": "earlier"}}
    path = write(tmp_path, {"stages": stages, "methods": methods})
    assert refinery("run", str(path), "--stage", "refine").exit_code == 0
    spec = load_spec(path)
    jobs = (
        Jobs(spec, RunContext(Store(spec.store_path, read_only=True), "", Progress()))
        .build(outline_cell(spec, "replay", 0, {}))
        .jobs
    )
    words = [{example.question.split()[0] for example in job.extra["replay"]} for job in jobs]
    assert words == [set(), {"first"}, {"first", "second"}] and len(jobs[2].extra["replay"]) == 20
    result = refinery("train", str(path))
    assert result.exit_code == 0, result.exception
    said = {row["name"]: row["manifest"] for row in Store(spec.store_path, read_only=True).checkpoints()}
    assert [said[name]["replay_rows"] for name in ("replay@source", "replay@second", "replay")] == [0, 10, 20]
    assert [said[name]["replayed"] for name in ("replay@source", "replay@second")] == [0, 10]
    assert said["memory@source"]["replay_rows"] == 0 and said["memory@second"]["replay_rows"] == 10
    folder = spec.store_path.parent / "checkpoints"
    first = [folder / said[f"{name}@source"]["fingerprint"] / "model.safetensors" for name in methods]
    assert first[0].read_bytes() == first[1].read_bytes() == first[2].read_bytes()


def test_earlier_rows_need_stages_and_their_word(tmp_path: Path) -> None:
    methods = {"again": {"method": "sft_replay", "replay": "earlier"}}
    said = str(refinery("validate", str(write(tmp_path, {"methods": methods}))).exception)
    assert re.search(r"^\S+yaml:\d+:\d+: method sft_replay: `earlier` .* there is no `train.stages`;", said)
    steps = {"earlier": {"op": "sample", "from": "source", "n": 2}}
    staged = {"stages": [{"data": "source"}, {"data": "second"}]}
    said = str(refinery("validate", str(write(tmp_path, {**staged, "methods": methods}, graph=steps))).exception)
    assert re.search(r'^\S+yaml:\d+:\d+: "earlier" is reserved for the rows', said)
    methods = {"again": {"method": "sft_replay", "replay": "earler"}, "ewc": {"method": "ewc", "prompts": "earlier"}}
    said = str(refinery("validate", str(write(tmp_path, {**staged, "methods": methods}))).exception)
    assert 'no step "earler" (did you mean "earlier"?)' in said and 'method ewc: there is no step "earlier"' in said
    grid = {"methods": {"again": {"method": "sft_replay", "replay": "second"}}, "tune": {"replay": ["secnd"]}}
    assert 'there is no step "secnd"' in str(refinery("validate", str(write(tmp_path, grid))).exception)


def test_a_preset_in_a_grid_or_a_matrix_fills_what_is_not_given(tmp_path: Path) -> None:
    """As that preset does where it stands in the method's own entry."""
    from refinery.pipeline.training.jobs import Jobs

    methods = {"sdft": {"method": "sdft", "teacher_ema": 0.5, "lora": {"rank": 4}}}
    split = {"path": "first.jsonl", "split": {"train": 0.6, "validation": 0.4}}
    wanted = []
    for preset in ("paper", "released"):
        path = write(tmp_path, {"methods": {"sdft": methods["sdft"] | {"preset": preset}}}, source=split)
        wanted.append(load_spec(path).train.methods["sdft"].params.model_dump())
    assert [each["divergence"] for each in wanted] == ["reverse", "forward"]

    path = write(tmp_path, {"methods": methods, "tune": {"preset": ["paper", "released"]}}, source=split)
    assert refinery("run", str(path), "--stage", "refine").exit_code == 0
    spec = load_spec(path)
    cells = list(
        map(
            Jobs(spec, RunContext(Store(spec.store_path, read_only=True), "", Progress())).build,
            outline_grid(spec, "sdft"),
        )
    )
    assert [cell.jobs[-1].params.model_dump() for cell in cells] == wanted
    assert [cell.label for cell in cells] == ["sdft preset=paper", "sdft preset=released"]

    path = write(tmp_path, {"methods": methods}, matrix={"methods.sdft.preset": ["paper", "released"]})
    points = load_spec(path).points
    assert [p.spec.train.methods["sdft"].params.model_dump() for p in points] == wanted


def test_another_models_weights_are_part_of_what_it_taught(tmp_path: Path) -> None:
    """Wherever they stand. One that cannot teach is refused before anything is trained, and leaves the others alone."""
    shutil.copytree(tiny_model(), tmp_path / "moved")
    (tmp_path / "empty").mkdir()
    teachers = {"one": tiny_model(), "two": tmp_path / "moved", "other": make_tiny_model(tmp_path / "other", seed=1)}
    teachers["empty"] = tmp_path / "empty"
    methods = {name: {"method": "gkd", "teacher": {"model": str(place)}} for name, place in teachers.items()}
    path = write(tmp_path, {"methods": methods | {"lab": {"method": "gkd", "teacher": {"model": "lab"}}}})
    assert refinery("run", str(path), "--stage", "refine").exit_code == 0
    jobs = {job["name"]: job for job in planned(path)}
    assert jobs["one"]["fingerprint"] == jobs["two"]["fingerprint"] != jobs["other"]["fingerprint"]
    assert jobs["lab"]["why"].startswith("lab: teacher lab has another tokenizer") and not jobs["one"]["why"]
    assert jobs["empty"]["why"].startswith("empty: teacher: ")


def test_intermediate_checkpoints_of_a_grid_share_one_training(tmp_path: Path) -> None:
    train = {
        "methods": {"sft": {"method": "sft", "epochs": 4, "max_steps": 4}},
        "tune": {"stop_after": [1, 0.25, 0.5]},
        "select": {"limit": 1},
    }
    source = {"path": "first.jsonl", "split": {"train": 0.6, "validation": 0.4}}
    path = write(tmp_path, train, source=source)
    assert (ran := refinery("run", str(path), "--stage", "refine", "--stage", "train")).exit_code == 0, ran.exception
    made = [row["manifest"] for row in Store(load_spec(path).store_path, read_only=True).checkpoints()]
    assert sorted((each["resumed_at_step"], each["steps"]) for each in made) == [(0, 1), (1, 2), (2, 4)]


def test_a_grid_is_chosen_by_what_is_kept(tmp_path: Path) -> None:
    """Three steps teach nothing, and at the higher rate undo the model: the lab's, which has skills to lose."""
    train = {
        "methods": {"sft": {"method": "sft", "max_steps": 3}},
        "tune": {"learning_rate": [0.1, 1e-6]},
        "select": {"keep": "general", "limit": 2},
    }
    general = {"general": ["lab_facts"], "limit": 8, "max_tokens": 12, "movement": 0}
    source = {"path": "first.jsonl", "split": {"train": 0.6, "validation": 0.4}}
    path = write(tmp_path, train, model="lab", source=source, evaluate=general)
    for stage in ("refine", "train", "evaluate"):
        assert (ran := refinery("run", str(path), "--stage", stage)).exit_code == 0, ran.exception
    store = Store(load_spec(path).store_path, read_only=True)
    rates = {row["fingerprint"]: row["params"].get("learning_rate") for row in store.checkpoints()}
    roles = {rates[row["fingerprint"]]: row["role"] for row in store.checkpoints()}
    assert roles == {None: "base", 0.1: "tuning", 1e-6: "final"}
    chose, final = (store.samples(benchmark=name) for name in ("lab_facts@choosing", "lab_facts"))
    right = {rate: sum(each.value for each in chose if rates[each.checkpoint] == rate) for rate in roles}
    assert right[0.1] < right[1e-6] == right[None]
    # The undone model never stops, so its 8 items are asked again with more room.
    assert len(chose) == 32 and len(final) == 16 and not {s.prompt for s in final} & {s.prompt for s in chose}
    figure = tuning.render(gather(store, load_spec(path)))[-1]
    assert isinstance(figure, Figure) and len(figure.data.rows) == 2
    shown = [float(plain(row[2]).partition("%")[0]) for row in figure.data.rows]
    assert shown == pytest.approx([100 * right[rate] / 8 for rate in (0.1, 1e-6)], abs=1)
