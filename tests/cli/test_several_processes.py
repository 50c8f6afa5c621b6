"""`refinery train` in several processes, over gloo: the weights of one that has each batch alone."""

import os
import pickle
import subprocess
import sys
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import yaml

from refinery.cli import main
from refinery.errors import UserError
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress
from refinery.pipeline.training import parallel_training
from refinery.spec.load import load_spec
from refinery.store.store import Store
from tests.cli.test_train_verb import refinery, write
from tests.trainers import together
from tests.trainers.conftest import gap

ROOT = Path(__file__).parents[2]
CONFIGURATIONS = sorted((ROOT / "specs" / "accelerate").glob("*.yaml"))
RAFT = {"method": "raft", "max_completion_length": 8, "top_k": 16, "rollout_top_k": 1, "max_length": 256}
"""The likeliest token at each place: several processes draw other random numbers than one."""


def launched(path: Path, *words: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "OMP_NUM_THREADS": "1", "CUDA_VISIBLE_DEVICES": ""}
    command = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc-per-node=2"]
    command += ["-m", "refinery", *words, str(path)]
    return subprocess.run(command, env=environment, capture_output=True, text=True, cwd=path.parent)


def command(words: list[str]) -> None:
    with mock.patch.object(sys, "argv", ["refinery", *words]):
        main()


def trained(path: Path) -> dict[tuple[str, int], Any]:
    store = Store(load_spec(path).store_path)
    return {(row["name"], row["seed"]): row for row in store.checkpoints() if row["role"] == "final"}


@pytest.mark.slow
def test_two_processes_train_as_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    import torch

    torch.set_num_threads(1)
    methods = {"sft": {"method": "sft"}, "raft": RAFT, "wise": {"method": "wise_ft"}}
    folders = []
    for name in ("one", "two"):
        (tmp_path / name).mkdir()
        monkeypatch.chdir(tmp_path / name)
        train = {"methods": methods, "seeds": [0, 1], "gate": {"rows": 4, "max_tokens": 4}}
        path = write(tmp_path / name, train)
        assert refinery("run", str(path), "--stage", "refine").exit_code == 0
        if name == "one":
            assert refinery("train", str(path)).exit_code == 0
        else:
            ran = launched(path, "train")
            assert ran.returncode == 0, ran.stderr[-3000:]
        folders.append({key: (path.parent / row["path"], row["manifest"]) for key, row in trained(path).items()})
    assert folders[0].keys() == folders[1].keys() and len(folders[0]) == 6
    for key, (folder, manifest) in folders[0].items():
        other, said = folders[1][key]
        assert gap(folder, other) < 1e-4, key
        if "final" in said:
            assert said["final"]["loss"] == pytest.approx(manifest["final"]["loss"], rel=1e-4)
            assert (manifest["processes"], said["processes"]) == (1, 2)


@pytest.mark.slow
def test_one_command_trains_in_several_processes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Refinement and evaluation are done once, by the run itself; a training that fails leaves the others alone."""
    import torch

    torch.set_num_threads(1)
    monkeypatch.setenv("OMP_NUM_THREADS", "1")
    methods = {"short": {"method": "sft", "max_length": 8}, "sft": {"method": "sft", "packing": True}}
    source = {"path": "first.jsonl", "split": {"train": 0.8, "test": 0.2}}
    folders = []
    for count in (1, 2):
        (tmp_path / str(count)).mkdir()
        monkeypatch.chdir(tmp_path / str(count))
        path = write(Path(), {"methods": methods}, source=source, evaluate={"domain": ["heldout"], "max_tokens": 4})
        ran = refinery("run", str(path), "--processes", str(count))
        assert isinstance(ran.exception, UserError), ran.exception
        assert [line.partition(":")[0] for line in str(ran.exception).splitlines()] == [
            "1 training runs failed; the others are complete", "train short seed 0",
        ]  # fmt: skip
        store = Store(load_spec(path).store_path)
        assert len(store.runs()) == 1
        assert {row["name"]: row["status"] for row in store.checkpoints() if row["role"] != "base"} == {
            "short": "failed", "sft": "complete",
        }  # fmt: skip
        scored = store.query("SELECT checkpoint FROM scores WHERE benchmark = 'heldout'")
        assert len(scored) == len({row["checkpoint"] for row in scored}) == 2  # the base's and the trained one's
        row = trained(path)["sft", 0]
        assert row["manifest"]["processes"] == count
        folders.append(path.absolute().parent / row["path"])
    assert gap(*folders) < 1e-4


def test_how_many_processes_train(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    lines: list[str] = []

    def count(gpus: int, *methods: str, wanted: int | None = None, **defaults: Any) -> int:
        monkeypatch.setattr("torch.cuda.is_available", lambda: gpus > 0)
        monkeypatch.setattr("torch.cuda.device_count", lambda: gpus)
        train = {"methods": {name: {"method": name} for name in methods}, "defaults": {"batch_size": 8, **defaults}}
        if "mssr" in methods:
            train["methods"]["mssr"]["replay"] = "second"
        spec = load_spec(write(tmp_path, train))
        run = RunContext(Store(spec.store_path), "run", Progress(lines.append), processes=wanted)
        return parallel_training.count(spec, run)

    assert [count(gpus, "sft") for gpus in (0, 1, 4, 3)] == [1, 1, 4, 2] and count(4, "sft", "mssr") == 1
    assert lines == [
        "training on 4 of 4 GPUs",
        "training on 2 of 3 GPUs: 3 cannot share the steps of sft",
        "training on 1 of 4 GPUs: 4 cannot share the steps of mssr",
    ]
    assert [count(4, "sft", wanted=2), count(4, "sft", wanted=1), count(0, "sft", wanted=2)] == [2, 1, 2]
    assert lines[3:] == ["training on 2 of 4 GPUs", "training in 2 processes"]
    with pytest.raises(UserError, match="4 processes need a GPU each, and there are 2"):
        count(2, "sft", wanted=4)


@pytest.mark.slow
def test_several_processes_only_train(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    path = write(tmp_path, {"methods": {"sft": {"method": "sft"}}})
    ended = together.run(command, ["run", str(path)], 2)
    assert all(ended.codes) and "several processes train and do nothing else" in ended.said


@pytest.mark.slow
def test_a_grid_is_chosen_by_one_for_all(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    source = {"path": "first.jsonl", "split": {"train": 0.6, "validation": 0.4}}
    train = {"methods": {"sft": {"method": "sft"}}, "tune": {"learning_rate": [1e-3, 1e-4]}}
    path = write(tmp_path, train, source=source, evaluate={"domain": ["heldout_validation"], "max_tokens": 4})
    assert refinery("run", str(path), "--stage", "refine").exit_code == 0
    ended = together.run(command, ["train", str(path)], 2)
    assert ended.codes == [0, 0], ended.said
    assert [row["params"]["learning_rate"] for row in trained(path).values()] == [1e-3]


@pytest.mark.parametrize("path", CONFIGURATIONS, ids=lambda path: path.stem)
def test_configurations_are_what_accelerate_knows(path: Path) -> None:
    """accelerate refuses keys that it does not know when it reads such a file."""
    from accelerate.commands.config.config_args import load_config_from_file

    data = yaml.safe_load(path.read_text("utf-8"))
    read = load_config_from_file(str(path))
    assert str(read.distributed_type).rpartition(".")[2] == data["distributed_type"]
    assert f"specs/accelerate/{path.name} -m refinery train SPEC" in path.read_text("utf-8")
    from accelerate.commands.launch import launch_command_parser

    known = {action.dest for action in launch_command_parser()._actions}
    assert {*data.get("fsdp_config", {}), *data.get("deepspeed_config", {})} <= known


def test_processes_that_ran_out_of_memory_are_started_again_with_the_same_training_run(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    outcomes, skipped, notes = [parallel_training.Fallen("abc", "out of memory", resumable=True), []], [], list[str]()

    def launched(job: Any, *_: Any) -> Any:
        skipped.append(dict(job[2]))
        return pickle.loads(pickle.dumps(outcomes.pop(0)))

    monkeypatch.setattr(parallel_training, "_launched", launched)
    run = RunContext(None, "", Progress(notes.append))  # no store: nothing is recorded as failed
    assert parallel_training.train(None, run, 2) == [] and skipped == [{}, {}] and notes == ["out of memory"]
