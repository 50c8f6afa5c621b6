"""A model held in a few bits while its adapters are trained, and moments in 8 bits, against whole numbers."""

import json
from pathlib import Path
from typing import Any

import pytest
import torch
from safetensors.torch import load_file

from refinery.errors import UserError
from refinery.models.loading import load
from refinery.models.weights import resolve
from tests.trainers.conftest import JobMaker, gap, weights
from tests.trainers.test_distill import build
from tests.trainers.test_train import Killed, killer
from trainers.train import train

bitsandbytes = pytest.importorskip("bitsandbytes")


def rounded(weight: torch.Tensor, bits: int) -> torch.Tensor:
    """The weight as it comes back from so many bits."""
    functional = bitsandbytes.functional
    if bits == 4:
        return functional.dequantize_4bit(*functional.quantize_4bit(weight, quant_type="nf4", compress_statistics=True))
    whole, scale, _ = functional.int8_vectorwise_quant(weight.half())
    return whole.float() * scale[:, None] / 127


def rounded_lab(folder: Path, bits: int) -> str:
    """The lab's model with the weights of its linear layers rounded, in float32."""
    model, tokenizer = load("lab", "float32", device="cpu")
    for name, module in model.named_modules():
        if isinstance(module, torch.nn.Linear) and name != "lm_head":
            module.weight.data = rounded(module.weight.data, bits)
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    return str(folder)


@pytest.mark.slow
@pytest.mark.parametrize("bits", [4, 8])
def test_adapters_are_those_trained_on_rounded_weights(job: JobMaker, tmp_path: Path, bits: int) -> None:
    params: dict[str, Any] = {"learning_rate": 1e-3, "max_steps": 3}
    held: Any = build(job("sft", _model="lab", lora={"rank": 4, "bits": bits}, **params))[0]
    whole: Any = build(job("sft", _model=rounded_lab(tmp_path / "rounded", bits), lora={"rank": 4}, **params))[0]

    def adapters(trainer: Any) -> dict[str, torch.Tensor]:
        return {name: each.data for name, each in trainer.model.named_parameters() if each.requires_grad}

    first = {name: each.clone() for name, each in adapters(held).items()}
    assert len(first) > 10 and {each.dtype for each in first.values()} == {torch.float32}
    for name, each in adapters(whole).items():
        each.copy_(first[name])
    held.train()
    whole.train()
    expected = adapters(whole)
    for name, each in adapters(held).items():
        assert (each - first[name]).abs().max() > 1e-4
        apart = (each - expected[name]).abs() > 1e-4  # AdamW makes whole steps of gradients that are mere rounding
        assert apart.float().mean() < 0.01, name


@pytest.mark.slow
def test_the_checkpoint_is_the_whole_model_with_the_adapter(job: JobMaker) -> None:
    folder = train(job("sft", _model="lab", lora={"rank": 4, "alpha": 8, "bits": 4}, max_steps=2))
    adapter, merged = load_file(folder / "adapter" / "adapter_model.safetensors"), weights(folder)
    base = load_file(Path(resolve("lab")) / "model.safetensors")
    layer = "model.layers.1.mlp.up_proj"
    one, two = (adapter[f"base_model.model.{layer}.lora_{which}.weight"] for which in "BA")
    change = merged[f"{layer}.weight"] - base[f"{layer}.weight"]
    assert change.abs().max() > 1e-3
    torch.testing.assert_close(change, one @ two * 2, atol=1e-6, rtol=0)
    assert "quantization_config" not in json.loads((folder / "config.json").read_text())


@pytest.mark.slow
@pytest.mark.parametrize("params", [
    {"optimizer": "adamw_8bit"}, {"optimizer": "paged_adamw_8bit", "lora": {"rank": 64, "bits": 4}}
])  # fmt: skip
def test_an_interruption_changes_nothing(job: JobMaker, tmp_path: Path, params: dict[str, Any]) -> None:
    params = {**params, "max_steps": 4, "save_every": 2, "learning_rate": 1e-3}
    undisturbed = train(job("sft", _out=tmp_path / "undisturbed", **params))
    with pytest.raises(Killed):
        train(job("sft", **params), killer(3))
    assert gap(undisturbed, train(job("sft", **params))) == 0.0


def test_moments_in_8_bits_move_the_weights_alike(job: JobMaker, tmp_path: Path) -> None:
    """Not the same, and by far less apart than they moved."""
    params: dict[str, Any] = {"max_steps": 4, "learning_rate": 1e-3, "schedule": "constant"}
    one, other = (train(job("sft", optimizer=name, **params)) for name in ("adamw", "adamw_8bit"))
    before = train(job("sft", **{**params, "learning_rate": 1e-12}))
    moved = {name: (each - weights(before)[name]).norm() for name, each in weights(one).items()}
    apart = {name: (each - weights(other)[name]).norm() for name, each in weights(one).items()}
    assert 0 < max(apart.values()) and all(apart[name] < 0.2 * moved[name] for name in moved)


def test_a_missing_library_is_one_line(job: JobMaker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("trainers.train.find_spec", lambda name: None)
    for params in ({"lora": {"bits": 4}}, {"optimizer": "adamw_8bit"}):
        with pytest.raises(UserError, match=r'need bitsandbytes: pip install .*\[quantization\]"'):
            train(job("sft", **params))
