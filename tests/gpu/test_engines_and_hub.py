"""Several vLLM engines on one GPU, and models of the hub, against the stand-ins of tests/gpu/stand_in/."""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import yaml

from evals.harness import served_models
from refinery.errors import UserError
from refinery.graph.run import _share_devices
from refinery.graph.steps import resolve as resolve_steps
from refinery.models import identity
from refinery.models.local.devices import Machine
from refinery.models.settings import ModelSpec
from refinery.models.vllm import VllmServer, declared_share, share_gpus
from refinery.models.weights import folder, resolve
from refinery.spec.load import load_spec
from tests.cli_tools import call
from tests.gpu.launch import STAND_IN


def engine(model: str, **more: Any) -> ModelSpec:
    return ModelSpec(backend="vllm", model=model, **more)


@pytest.mark.parametrize(
    ("device", "args", "share"), [("cuda", [], 0.8), ("cuda", ["--gpu-memory-utilization=0.9"], 0.9), ("cpu", [], None)]
)
def test_an_engine_that_scores_leaves_room_for_log_probabilities(
    monkeypatch: pytest.MonkeyPatch, device: str, args: list[str], share: float | None
) -> None:
    monkeypatch.setattr(served_models, "_device", lambda: device)
    with closing(served_models.Served(engine("lab", args=args))) as served:
        assert declared_share(served.lm.model.spec) == share


def test_engines_that_run_together_share_the_gpu_by_their_size(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("refinery.models.vllm.ENGINE_BYTES", 0)
    models = {
        "small": engine("lab-small"),
        "large": engine("lab"),
        "again": engine("lab"),
        "alone": engine("lab-large"),
    }
    shared = share_gpus(models, [["small", "large", "again"], ["alone"]])
    small, large, again, alone = map(declared_share, shared.values())
    assert small < large == again and 0.85 < small + large < 0.9 and alone is None
    assert identity(shared["large"]) == identity(models["large"])


def test_a_small_judge_gets_more_than_its_weights(monkeypatch: pytest.MonkeyPatch) -> None:
    sizes = {"lab": 15.3 * 2**30, "lab-small": 0.9 * 2**30}
    monkeypatch.setattr("refinery.models.vllm._weight_bytes", lambda spec: sizes[spec.model])
    shared = share_gpus({name: engine(name) for name in sizes}, [sizes])
    assert all(24 * 2**30 * declared_share(shared[name]) > size + 2**31 for name, size in sizes.items())


ONE_READER = {"multilingual_cross_encoder": None}


@pytest.mark.parametrize(
    ("step", "weights", "share"),
    [
        ({"op": "generate"}, 8, None),
        ({"op": "select", "by": "likelihood", "model": "self"}, 8, 0.8),
        ({"op": "faithfulness_filter", "cross_encoder": "org/nli-large", **ONE_READER}, 8, 0.7),
        ({"op": "faithfulness_filter", "cross_encoder": "org/nli-large", **ONE_READER}, 11, None),
    ],
)
def test_an_engine_leaves_a_t4_room_for_likelihoods_and_checkers(tmp_path, monkeypatch, step, weights, share) -> None:
    monkeypatch.setattr("refinery.models.vllm._find_gpu", lambda: Machine("cuda", int(14.74 * 2**30)))
    monkeypatch.setattr("refinery.models.vllm._weight_bytes", lambda spec: weights * 2**30)
    graph = {"written": {"op": "rewrite", "from": "source"}, "last": {**step, "from": "written"}}
    keys = {"name": "a", "source": {"lab": "clinic"}, "models": {"self": {"backend": "vllm"}}, "graph": graph}
    (tmp_path / "spec.yaml").write_text(yaml.safe_dump(keys))
    spec = load_spec(tmp_path / "spec.yaml")
    assert declared_share(_share_devices(spec.models, resolve_steps(spec, {"source": "rows"}))["self"]) == share


def test_a_declared_share_and_another_card_are_respected() -> None:
    models = {"a": engine("lab", args=["--gpu_memory_utilization", "0.6"]), "b": engine("lab-small")}
    models["c"] = engine("lab-large", device="cuda:1")
    assert [declared_share(each) for each in share_gpus(models, [models]).values()] == [0.6, 0.28, None]


def test_an_engine_gets_the_card_that_it_names(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (program := tmp_path / "vllm").write_text('#!/bin/sh\necho "card $CUDA_VISIBLE_DEVICES"\n')
    program.chmod(0o755)
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "2,5")
    with (
        pytest.raises(UserError, match="card 5"),
        VllmServer(engine("lab", command=str(program), device="cuda:1"), "x"),
    ):
        pass


@pytest.mark.slow
def test_two_engines_run_in_turn_and_together(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (program := tmp_path / "vllm").write_text(f'#!/bin/sh\nexec {sys.executable} {STAND_IN}/pretend_vllm.py "$@"\n')
    program.chmod(0o755)
    (tmp_path / "ledger").mkdir()
    monkeypatch.setenv("PRETEND_LEDGER", str(tmp_path / "ledger"))
    monkeypatch.setenv("PRETEND_BYTES", "1000000")
    names = {"first": "lab-small", "second": "lab", "third": "lab-large"}
    models = {name: {"backend": "vllm", "model": model, "command": str(program)} for name, model in names.items()}
    graph = {
        "drafted": {"op": "rewrite", "from": "source", "model": "first"},
        "judged": {"op": "judge", "from": "drafted", "judges": ["second", "third"]},
        "again": {"op": "generate", "from": "source", "model": "first"},
    }
    spec = {"source": {"lab": "clinic", "limit": 4}, "models": models, "graph": graph, "limits": {"failed": 1}}
    Path("spec.yaml").write_text(yaml.safe_dump(spec, sort_keys=False))
    done = call("run", "spec.yaml", "--stage", "refine")
    assert done.code == 0, done.err
    shares = sorted(int(file.read_text()) / 1e6 for file in (tmp_path / "ledger").iterdir())
    assert shares[2:] == [0.92, 0.92] and sum(shares[:2]) < 0.9


@pytest.fixture
def hub(tmp_path: Path) -> Iterator[Callable[..., subprocess.CompletedProcess[str]]]:
    """Serves a model, and fetches it in a process of its own: the client reads its address on import."""
    model, port, started = tmp_path / "model", tmp_path / "port", []
    shutil.copytree(resolve("lab-small"), model)
    (model / "model.safetensors.index.json").write_text("{}")

    def fetch(*options: str) -> subprocess.CompletedProcess[str]:
        started.append(subprocess.Popen([sys.executable, STAND_IN / "pretend_hub.py", model, port, *options]))
        while not (port.exists() and port.read_text()):
            assert started[0].poll() is None
            time.sleep(0.02)
        variables = {"HF_ENDPOINT": f"http://127.0.0.1:{port.read_text()}", "HF_HUB_CACHE": str(tmp_path / "cache")}
        variables |= {"HF_HUB_OFFLINE": "0", "HF_HUB_DISABLE_XET": "1", "HF_HUB_DISABLE_IMPLICIT_TOKEN": "1"}
        variables |= {"HF_HUB_DISABLE_TELEMETRY": "1", "NO_PROXY": "127.0.0.1", "no_proxy": "127.0.0.1"}
        code = f"from {folder.__module__} import folder; print(folder('org/model', 'v1', fetch=True))"
        return subprocess.run(
            [sys.executable, "-c", code], env=os.environ | variables, capture_output=True, text=True, check=False
        )

    yield fetch
    for process in started:
        process.kill()
        process.wait()


@pytest.mark.slow
def test_the_index_of_sharded_weights_is_fetched(hub: Any) -> None:
    assert Path(hub().stdout.strip(), "model.safetensors.index.json").is_file()


@pytest.mark.slow
def test_a_gated_model_is_explained(hub: Any) -> None:
    last = hub("gated").stderr.splitlines()[-1]
    assert "gated" in last and "hf auth login" in last
