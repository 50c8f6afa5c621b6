"""An update that 16 bits would round away is saved, scored and delivered whole."""

from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file, save_file

from evals.harness.models import Weights
from refinery.models import open_model
from refinery.models.settings import ModelSpec
from refinery.pipeline import evaluate
from refinery.spec.spec import EvaluateSpec, Spec
from tests.tiny import make_tiny_model
from tests.trainers.conftest import JobMaker
from trainers.folder import MANIFEST, read_json
from trainers.named_paths import deliver_checkpoint
from trainers.train import train

NARROW = EvaluateSpec(dtype="bfloat16")
TINY_RATE = 1e-6


@pytest.fixture
def base(tmp_path: Path) -> Path:
    """Its weights lie on bfloat16's grid, as published ones do."""
    folder = make_tiny_model(tmp_path / "base")
    rounded = {name: each.bfloat16().float() for name, each in read_weights(folder).items()}
    save_file(rounded, folder / "model.safetensors", {"format": "pt"})
    return folder


def read_weights(folder: Path) -> dict[str, torch.Tensor]:
    return load_file(folder / "model.safetensors")


def tune(job: JobMaker, base: Path, learning_rate: float = TINY_RATE, **params: object) -> Path:
    return train(job("sft", _model=str(base), dtype="bfloat16", learning_rate=learning_rate, **params))


@pytest.mark.parametrize("lora", [False, True, {"merge": False}])
def test_a_small_update_is_delivered_in_float32(job: JobMaker, base: Path, tmp_path: Path, lora: object) -> None:
    deliver_checkpoint(tune(job, base, lora=lora), tmp_path / "model", base=job("sft", _model=str(base)).base)
    name = "model.layers.0.mlp.up_proj.weight"
    before, after = read_weights(base)[name], read_weights(tmp_path / "model")[name]
    assert (after != before).float().mean() > 0.9 > 0.2 > (after.bfloat16() != before).float().mean()


def test_a_large_update_stays_in_16_bits(job: JobMaker, base: Path) -> None:
    folder = tune(job, base, learning_rate=1e-2)
    assert {each.dtype for each in read_weights(folder).values()} == {torch.bfloat16}
    assert Weights(str(folder), NARROW, str(base)).dtype == "bfloat16"


def test_a_large_update_on_a_small_one_keeps_both(job: JobMaker, base: Path) -> None:
    folder = tune(job, base, learning_rate=1e-2, init=str(tune(job, base)))
    assert read_json(folder / MANIFEST)["saved_dtype"] == "float32"


def test_full_weights_are_run_in_float32(job: JobMaker, base: Path) -> None:
    folder = tune(job, base)
    model, _ = Weights(str(folder), NARROW, str(base)).weights()
    assert all(weight.equal(model.state_dict()[name]) for name, weight in read_weights(folder).items())
    assert open_model(ModelSpec(model=str(folder))).spec.dtype == "float32"
    assert open_model(ModelSpec(model=str(base))).spec.dtype == "auto"


@pytest.mark.parametrize("lora", [True, {"merge": False}])
def test_an_adapter_is_scored_beside_a_base_in_16_bits(job: JobMaker, base: Path, lora: object) -> None:
    folder = tune(job, base, lora=lora)
    model, _ = Weights(str(folder), NARROW, str(base)).weights()
    layer = model.model.layers[0].mlp.up_proj
    saved = load_file(folder / "adapter/adapter_model.safetensors")
    assert layer.base_layer.weight.dtype == torch.bfloat16
    assert layer.lora_B["default"].weight.equal(saved["base_model.model.model.layers.0.mlp.up_proj.lora_B.weight"])


@pytest.mark.parametrize(
    ("fits", "expected"), [(True, ("vllm", "float32")), (False, ("hf", "bfloat16"))], ids=["fits", "does not fit"]
)
def test_vllm_scores_in_float32_or_not_at_all(
    job: JobMaker, base: Path, monkeypatch: pytest.MonkeyPatch, fits: bool, expected: tuple[str, str]
) -> None:
    monkeypatch.setattr(evaluate, "fits_in_float32", lambda _: fits)
    paths = {"base": base, "final": tune(job, base, lora=True)}
    rows = [{"fingerprint": role, "role": role, "path": str(path), "params": {}} for role, path in paths.items()]
    settings = EvaluateSpec(backend="vllm", dtype="bfloat16")
    subjects = evaluate.Subjects(Spec(name="n", model=str(base), evaluate=settings), settings, rows, "base")
    assert {(subjects.of(row).backend, subjects.of(row).dtype) for row in rows} == {expected}
