"""Models of the hub by name; a stand-in for its client keeps what it was asked for."""

import shutil
from pathlib import Path
from typing import Any

import pytest

from refinery.errors import UserError
from refinery.lab import MODELS
from refinery.models import identity
from refinery.models.settings import ModelSpec
from refinery.models.weights import folder, no_weights, resolve

hub = pytest.importorskip("huggingface_hub")
LONG = "HuggingFaceTB/SmolLM2-135M-Instruct"


class Client:
    def __init__(self, cached: Path | None, served: Path | None):
        self.cached, self.served, self.asked = cached, served, set[str]()

    def __call__(self, repo_id: str, local_files_only: bool, **_: Any) -> str:
        from huggingface_hub.errors import HfHubHTTPError, LocalEntryNotFoundError

        self.asked.add(repo_id)
        if local_files_only and self.cached is None:
            raise LocalEntryNotFoundError("not here")
        if not local_files_only and self.served is None:
            import httpx2

            raise HfHubHTTPError(
                "404 Not Found", response=httpx2.Response(404, request=httpx2.Request("GET", "http://hub"))
            )
        return str(self.cached if local_files_only else self.served)


def client(monkeypatch: pytest.MonkeyPatch, cached: Path | None, served: Path | None) -> Client:
    found = Client(cached, served)
    monkeypatch.setattr(hub, "snapshot_download", found)
    return found


def test_a_short_name_is_the_model_of_the_long_one(monkeypatch, tmp_path) -> None:
    asked = client(monkeypatch, MODELS["lab-small"], None).asked
    assert identity(ModelSpec(model="smollm2")) == identity(ModelSpec(model=LONG)) and asked == {LONG}
    client(monkeypatch, None, None)
    assert identity(ModelSpec(model="smollm2")) == identity(ModelSpec(model=LONG)) == f"hub:{LONG}@main"
    assert no_weights("smollm2") is None
    monkeypatch.chdir(tmp_path)
    (tmp_path / "smollm2").mkdir()
    assert resolve("smollm2") == LONG
    shutil.copytree(MODELS["lab-small"], "smollm2", dirs_exist_ok=True)
    assert (resolve("smollm2"), resolve("smollm")) == ("smollm2", "smollm")


def test_a_hub_that_refuses_leaves_what_is_here(monkeypatch) -> None:
    client(monkeypatch, MODELS["lab-small"], None)
    assert folder(LONG, fetch=True) == MODELS["lab-small"]
    client(monkeypatch, None, None)
    with pytest.raises(UserError, match="404 Not Found"):
        folder(LONG, fetch=True)
