"""A store that the first release made (commit 25aca8c) opens whole: its steps, trainings and scores stand.

Its checkpoints are there without their weights, so that nothing can be trained on or scored anew unnoticed.
"""

import tarfile
from pathlib import Path

import pytest

from tests.cli_tools import call

ARCHIVE = Path(__file__).parents[1] / "data" / "released" / "store.tar.xz"


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("released")
    with tarfile.open(ARCHIVE) as archive:
        archive.extractall(folder, filter="data")
    return folder


def test_every_step_stands_but_where_its_result_was_wrong(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(folder)
    steps = {step["name"]: step for step in call("plan", "small.yaml", "--json").json["steps"]}
    assert steps["source"]["status"] == "stands"
    assert steps["rewritten"]["why"][0].startswith("rewrite version 1 -> 3 (tool results are sent")
    assert steps["close"]["why"] == ["upstream rewritten changed"]
    assert sum(step["requests"] for step in steps.values()) == 0


@pytest.mark.slow
def test_every_training_and_score_stands(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(folder)
    manifests = {path: path.read_bytes() for path in folder.glob("runs/small/checkpoints/*/manifest.json")}
    before = call("compare", "small.yaml", "raft", "--json").json
    for stage in ("refine", "train", "evaluate"):
        done = call("run", "small.yaml", "--stage", stage)
        assert done.code == 0, done.err
    assert len(manifests) == 3 and all(path.read_bytes() == text for path, text in manifests.items())
    assert not list(folder.rglob("model.safetensors"))
    assert call("compare", "small.yaml", "raft", "--json").json == before
