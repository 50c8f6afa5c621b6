"""The model card: figures of the store, front matter that the hub's reader takes, an upload as the hub has it."""

import json
from base64 import b64decode
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any, ClassVar

import pytest
from huggingface_hub import ModelCard

from refinery.data.export import push
from refinery.errors import UserError
from refinery.pipeline.compare import Asked, Place, compared
from reports.gather.models import read_verdicts
from reports.model_card import MARK, model_card
from reports.sentences import describe_model, describe_task
from tests.models.server import handled_by


def test_the_hub_reads_it(data: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    row = data.checkpoints["raft"][1]
    scores = type(data.store).scores
    moved = replace(scores(data.store, row["fingerprint"])[0], benchmark="movement/weights", high=float("nan"))
    monkeypatch.setattr(type(data.store), "scores", lambda *which, **more: [*scores(*which, **more), moved])
    text = model_card(data, "raft", row, "apache-2.0")
    assert "movement" not in text.partition(MARK)[0]
    monkeypatch.undo()  # what moved is no result of a benchmark
    found = ModelCard(text)
    own = {
        score.benchmark: score.value for score in data.store.scores(row["fingerprint"]) if score.metric == "accuracy"
    }
    results = {result.dataset_name: result.metric_value for result in found.data.eval_results}
    assert results == {name: pytest.approx(own[name], abs=1e-4) for name in results} and len(results) > 2
    assert (found.data.license, found.data.base_model) == ("apache-2.0", None)  # the lab is no model of the hub
    assert MARK in text and "sft_raw" in text and "sft_close" not in text.partition("## Refinement funnel")[0]
    assert "Method raft, seed 1 of 0, 1" in text
    alone = replace(data, checkpoints={**data.checkpoints, "raft": [row]})
    assert "Method raft, seed 1." in model_card(alone, "raft", row)
    named = replace(data, spec=data.spec.model_copy(update={"model": "org/some-model"}))
    assert ModelCard(model_card(named, "raft", row)).data.base_model == "org/some-model"


@pytest.mark.slow
@pytest.mark.parametrize("tuned", ["", "sft_close"])
def test_card_compare_and_report_give_one_verdict(data: Any, monkeypatch: pytest.MonkeyPatch, tuned: str) -> None:
    chosen = {"method": "raft", "tuned": tuned, "chosen": False}
    monkeypatch.setattr(type(data.store), "choices", lambda *_: [chosen])
    reported = read_verdicts(data.store, data.spec)["raft"]
    place = Place("run", data.store, data.spec)
    (each,) = compared(Asked([(place.arm("base"), place.arm("raft"))], place.kinds(), place.margin))
    assert reported.tuned == tuned and (reported.task.outcome == "learnt") == (not tuned)
    assert describe_model(each.outcomes) == describe_model(reported)
    opening = model_card(data, "raft", data.checkpoints["raft"][0]).split("## ")[1]
    assert opening.startswith("Verdict") and "| the task" in opening
    assert describe_task(reported).partition(":")[0] in opening.replace("\\", "")


class Hub(BaseHTTPRequestHandler):
    """Answers as the hub does to a client that uploads small files (openapi of huggingface.co: preupload, commit)."""

    files: ClassVar[dict[str, str]] = {}
    asked: ClassVar[list[tuple[str, Any]]] = []
    private = True
    card = ""

    def do_GET(self) -> None:
        if self.path.endswith("/README.md"):
            self.do_HEAD()
            self.wfile.write(self.card.encode())
            return
        siblings = [{"rfilename": "README.md"}] if self.card else []
        self.reply({"id": "org/mine", "sha": "0" * 40, "siblings": siblings, "private": self.private})

    def do_HEAD(self) -> None:
        self.send_response(200)
        for name, value in {"ETag": '"1"', "X-Repo-Commit": "0" * 40, "Content-Length": len(self.card)}.items():
            self.send_header(name, str(value))
        self.end_headers()

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/api/repos/create":
            self.asked.append((self.path, json.loads(body)))
            return self.reply({"url": f"http://{self.headers['Host']}/org/mine"})
        if "validate-yaml" in self.path:
            return self.reply({"errors": [], "warnings": []})
        if "/org/mine/" not in self.path:  # only create_repo adds the owner to a name
            return self.send_error(404)
        if "/preupload/" in self.path:
            files = [{"path": each["path"], "uploadMode": "regular"} for each in json.loads(body)["files"]]
            return self.reply({"files": [each | {"shouldIgnore": False} for each in files]})
        lines = [json.loads(line) for line in body.splitlines()]
        self.files.update({line["value"]["path"]: line["value"]["content"] for line in lines if line["key"] == "file"})
        self.reply({"commitUrl": f"http://{self.headers['Host']}/org/mine/commit/0", "commitOid": "0" * 40})

    def reply(self, found: Any) -> None:
        body = json.dumps(found).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: Any) -> None: ...


@pytest.fixture
def hub(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    monkeypatch.setattr(Hub, "files", {})
    monkeypatch.setattr(Hub, "asked", [])
    with handled_by(Hub) as address:
        given = address, "a-token", None, None, None, None
        monkeypatch.setattr("huggingface_hub.hf_api.HfApi.__init__.__defaults__", given)
        yield address


@pytest.mark.parametrize("repo", ["org/mine", "mine"])
def test_weights_and_card_are_uploaded(tmp_path: Path, hub: str, repo: str) -> None:
    (tmp_path / "README.md").write_text("a card")
    (tmp_path / "config.json").write_text("{}")
    assert push(tmp_path, repo, private=True, kind="model") == f"{hub}/org/mine"
    assert set(Hub.files) == {"README.md", "config.json"}
    ((_, body),) = Hub.asked
    assert body["name"] == "mine" and (body.get("visibility") == "private" or body.get("private"))


def test_a_card_written_elsewhere_is_the_one_uploaded(tmp_path: Path, hub: str) -> None:
    (folder := tmp_path / "weights").mkdir()
    for name, text in {"weights/README.md": "old", "weights/config.json": "{}", "card.md": "new"}.items():
        (tmp_path / name).write_text(text)
    push(folder, "org/mine", private=True, kind="model", card=tmp_path / "card.md")
    assert {name: b64decode(text) for name, text in Hub.files.items()} == {"README.md": b"new", "config.json": b"{}"}


@pytest.mark.parametrize(
    ("card", "is_replaced"),
    [("---\nlicense: mit\n---\nOur model.", False), ("---\nlicense: mit\n---\n", True), ("<!-- ours -->\nOld.", True)],
)
def test_a_card_that_somebody_wrote_on_the_hub_stays(tmp_path, hub, monkeypatch, card, is_replaced) -> None:
    (tmp_path / "README.md").write_text("a card")
    monkeypatch.setattr(Hub, "card", card)
    with nullcontext() if is_replaced else pytest.raises(UserError, match="somebody's own README"):
        push(tmp_path, "org/mine", private=True, kind="model", marks=["<!-- ours -->"])
    assert bool(Hub.files) == is_replaced


def test_a_private_upload_never_goes_to_a_public_repository(tmp_path: Path, hub: str, monkeypatch: Any) -> None:
    (tmp_path / "config.json").write_text("{}")
    monkeypatch.setattr(Hub, "private", False)
    with pytest.raises(UserError, match=r"is public.*--public"):
        push(tmp_path, "org/mine", private=True, kind="model")
    assert not Hub.files
    push(tmp_path, "org/mine", private=False, kind="model")
    assert set(Hub.files) == {"config.json"}


@pytest.mark.parametrize(
    ("file", "library"), [("adapter/adapter_config.json", "transformers"), ("adapter_config.json", "peft")]
)
def test_the_library_is_the_one_that_loads_the_folder(data: Any, tmp_path: Path, file: str, library: str) -> None:
    (tmp_path / "adapter").mkdir()
    (tmp_path / file).write_text("{}")
    row = data.checkpoints["raft"][0]
    row = {**row, "path": str(tmp_path), "params": {**row["params"], "lora": {"rank": 4}}}
    assert ModelCard(model_card(data, "raft", row)).data.library_name == library
