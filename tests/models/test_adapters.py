"""One rule for adapters: our logits are those of peft on a fresh base, whatever was loaded before."""

import json
import warnings
from pathlib import Path
from typing import Any

import peft
import pytest
import torch
from safetensors.torch import save_file
from transformers import AutoModelForCausalLM

from evals.harness.models import Shelf, Weights
from refinery.errors import UserError
from refinery.models import weights
from refinery.models.loading import load
from refinery.spec.sections import EvaluateSpec
from tests.adapters import IDS, LORAS, OTHER_KINDS, logits_of, logits_with_peft, make_adapter, make_base

OTHERS = {
    "replicated": lambda: peft.LoraConfig(r=2, target_modules=["q_proj"], layer_replication=[(0, 2), (1, 2)]),
    "parameters": lambda: peft.LoraConfig(r=2, target_modules=[], target_parameters=["mlp.up_proj.weight"]),
    "biases": lambda: peft.LoraConfig(r=2, target_modules=["q_proj"], bias="all"),
    "lora bias": lambda: peft.LoraConfig(r=2, target_modules=["q_proj"], lora_bias=True),
    **OTHER_KINDS,
}


@pytest.fixture(scope="module")
def base(tmp_path_factory) -> Path:
    return make_base(tmp_path_factory.mktemp("base"))


@pytest.fixture(autouse=True)
def _own_cache(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def score(path: Path, base: Path, shelf: Shelf) -> torch.Tensor:
    subject = Weights(str(path), EvaluateSpec(), str(base), shelf)
    try:
        return logits_of(subject.lm.model)
    finally:
        subject.close()


@pytest.mark.parametrize("kind", [*LORAS, *OTHERS])
def test_logits_are_those_of_peft_and_the_base_stays_as_it_was(base, tmp_path, kind):
    adapter = make_adapter(base, tmp_path / "adapter", (LORAS | OTHERS)[kind]())
    expected, plain = logits_with_peft(base, adapter), logits_of(AutoModelForCausalLM.from_pretrained(base))
    assert (expected - plain).abs().max() > 0.05
    shelf = Shelf()
    torch.testing.assert_close(score(adapter, base, shelf), expected, atol=1e-3, rtol=0)
    assert torch.equal(score(base, base, shelf), plain)
    load(str(base), adapter=str(adapter))[0].save_pretrained(tmp_path / "merged")
    saved = AutoModelForCausalLM.from_pretrained(tmp_path / "merged")
    torch.testing.assert_close(logits_of(saved), expected, atol=1e-3, rtol=0)


def test_pickled_biases_do_not_stay_in_the_base(base, tmp_path):
    adapter, shelf = make_adapter(base, tmp_path / "a", OTHERS["biases"](), safe_serialization=False), Shelf()
    before = score(base, base, shelf)
    torch.testing.assert_close(score(adapter, base, shelf), logits_with_peft(base, adapter), atol=1e-3, rtol=0)
    assert torch.equal(score(base, base, shelf), before)


def test_an_adapter_that_fails_to_load_leaves_nothing_in_the_base(base, tmp_path):
    adapter, shelf = make_adapter(base, tmp_path / "a", LORAS["plain"]()), Shelf()
    config = json.loads((adapter / "adapter_config.json").read_text())
    (adapter / "adapter_config.json").write_text(
        json.dumps(config | {"target_modules": ["q_proj", "v_proj", "o_proj"]})
    )
    before = score(base, base, shelf)
    with pytest.raises(UserError, match="missing"):
        score(adapter, base, shelf)
    assert torch.equal(score(base, base, shelf), before)


def test_a_token_of_the_base_without_an_embedding_is_not_the_adapters_fault(tmp_path):
    base = make_base(tmp_path / "base")
    tokenizer = load(str(base))[1]
    tokenizer.add_tokens(["<image>"])
    tokenizer.save_pretrained(base)
    adapter = make_adapter(base, tmp_path / "a", LORAS["plain"]())
    merged = load(str(base), adapter=str(adapter))[0]
    torch.testing.assert_close(logits_of(merged), logits_with_peft(base, adapter), atol=1e-3, rtol=0)


def test_prompt_tuning_is_refused_by_its_files(base, tmp_path):
    with warnings.catch_warnings(action="ignore"):
        config = peft.PromptTuningConfig(num_virtual_tokens=2, task_type="CAUSAL_LM")
        adapter = make_adapter(base, tmp_path / "a", config)
    assert "cannot be merged into weights (num_virtual_tokens)" in str(weights.broken(adapter, base))


def write_mlx(folder: Path, tensors: dict[str, Any], **config: Any) -> Path:
    folder.mkdir()
    save_file(tensors, folder / "adapters.safetensors")
    settings = {"model": "mlx-community/tiny-4bit", "lora_parameters": {"rank": 3, "scale": 2.5}, **config}
    (folder / "adapter_config.json").write_text(json.dumps(settings))
    return folder


@pytest.mark.parametrize("dora", [False, True], ids=["lora", "dora"])
def test_an_mlx_adapter_computes_what_mlx_lm_defines(base, tmp_path, dora):
    torch.manual_seed(0)
    name, model = "model.layers.1.mlp.up_proj", AutoModelForCausalLM.from_pretrained(base)
    weight = model.get_submodule(name).weight.data
    a, b, m = 0.1 * torch.randn(weight.shape[1], 3), 0.1 * torch.randn(3, len(weight)), 1 + torch.rand(len(weight))
    adapter = write_mlx(tmp_path / "a", {f"{name}.lora_a": a, f"{name}.lora_b": b} | ({f"{name}.m": m} if dora else {}))
    weight += 2.5 * (a @ b).T
    weight *= (m / weight.norm(dim=1))[:, None] if dora else 1
    assert weights.broken(adapter, base) is None
    torch.testing.assert_close(score(adapter, base, Shelf()), model(IDS).logits, atol=1e-3, rtol=0)


@pytest.mark.parametrize(
    ("tensors", "config"),
    [
        ({"model.norm.weight": torch.ones(4)}, {"fine_tune_type": "full"}),
        ({"model.layers.0.mlp.switch_mlp.up_proj.lora_a": torch.ones(2, 3, 4)}, {}),
        ({"model.layers.0.mlp.up_proj.lora_a": torch.ones(4, 3)}, {"lora_parameters": None}),
    ],
    ids=["full", "experts", "no scale"],
)
def test_an_mlx_adapter_without_an_equivalent_names_fuse(base, tmp_path, tensors, config):
    assert "mlx_lm.fuse" in str(weights.broken(write_mlx(tmp_path / "a", tensors, **config), base))
