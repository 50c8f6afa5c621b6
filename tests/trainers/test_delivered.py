"""What holds for every folder of weights, however it came about, as plain transformers and peft read it."""

import json
import os
import shutil
import stat
from pathlib import Path

import peft
import pytest
import torch
from transformers import AutoConfig, AutoModelForCausalLM, AutoTokenizer

from evals.harness.models import Weights
from refinery.spec.sections import EvaluateSpec
from tests.adapters import LORAS, OTHER_KINDS, logits_of, logits_with_peft, make_adapter, make_base
from tests.tiny import tiny_model
from trainers.named_paths import deliver_checkpoint
from trainers.train import train

pytestmark = pytest.mark.slow

PUBLISHED = {
    "tokenizer_class": "PreTrainedTokenizerFast",
    "additional_special_tokens": ["<|user|>"],
    "eos_token": "<|pad|>",
    "padding_side": "left",
    "of_the_publisher": 1,
}
LORA = {"rank": 3, "alpha": 5}


def read(file: Path) -> dict:
    return json.loads(file.read_text())


@pytest.fixture(scope="module")
def base(tmp_path_factory) -> Path:
    """As transformers 4 published a pretrained model: it ends texts with another token than its template ends turns."""
    folder = make_base(tmp_path_factory.mktemp("base"), eos_token_id=0)
    template = (folder / "chat_template.jinja").read_text()
    (folder / "chat_template.jinja").unlink()
    (folder / "tokenizer_config.json").write_text(json.dumps(PUBLISHED | {"chat_template": template}))
    (folder / "special_tokens_map.json").write_text(json.dumps({"eos_token": {"content": "<|pad|>"}}))
    return folder


@pytest.fixture
def start(job, base):
    def start(method: str, init: Path | None = None, **params):
        params |= {"init": str(init), "_init_identity": init.name} if init else {}
        return train(job(method, **{"_model": str(base), "max_steps": 2, **params}))

    return start


def assert_adapter_gives_the_weights(folder: Path, base: Path) -> None:
    named = read(folder / "adapter" / "adapter_config.json")["base_model_name_or_path"]
    assert named == str(base)
    merged = logits_of(AutoModelForCausalLM.from_pretrained(folder))
    torch.testing.assert_close(logits_with_peft(named, folder / "adapter"), merged, atol=1e-3, rtol=0)


@pytest.mark.parametrize("brought", [None, "adapter", "weights"])
@pytest.mark.parametrize(("method", "lora"), [("sft", None), ("sft", LORA), ("wise_ft", LORA), ("fapm", None)])
def test_a_delivered_folder_answers_as_it_was_scored_and_stops(start, base, tmp_path, method, lora, brought):
    init = make_adapter(base, tmp_path / "adapter", LORAS["plain"]()) if brought else None
    if brought == "weights":
        merged = peft.PeftModel.from_pretrained(AutoModelForCausalLM.from_pretrained(base), init).merge_and_unload()
        merged.save_pretrained(init := tmp_path / "weights")
    if init:
        AutoTokenizer.from_pretrained(base).save_pretrained(init)
    checkpoint, folder = start(method, init, lora=lora), tmp_path / "model"
    deliver_checkpoint(checkpoint, folder)

    model, tokenizer = AutoModelForCausalLM.from_pretrained(folder), AutoTokenizer.from_pretrained(folder)
    scored = Weights(str(checkpoint), EvaluateSpec())
    assert torch.equal(logits_of(model), logits_of(scored.lm.model))
    assert sorted(model.generation_config.eos_token_id) == scored.lm.model.generation_config.eos_token_id == [0, 1]
    chat = [{"role": "user", "content": "which answer is right?"}]
    assert tokenizer.apply_chat_template(chat) == AutoTokenizer.from_pretrained(base).apply_chat_template(chat)

    config = read(folder / "tokenizer_config.json")
    assert config.items() >= PUBLISHED.items() and "chat_template" not in config
    assert config["added_tokens_decoder"]["4"]["content"] == "<|assistant|>"
    assert (folder / "tokenizer.json").read_bytes() == (base / "tokenizer.json").read_bytes()
    os.umask(umask := os.umask(0))
    assert {stat.S_IMODE(file.stat().st_mode) for file in folder.rglob("*.*")} == {0o666 & ~umask}
    has_adapter = (method, brought) != ("wise_ft", "weights") if lora else (method, brought) == ("fapm", "adapter")
    assert (folder / "adapter").exists() == has_adapter
    if has_adapter:
        assert_adapter_gives_the_weights(folder, init if init and brought == "weights" else base)


def test_a_base_that_transformers_5_saved_is_made_readable_for_the_converter(job, tmp_path):
    base = make_base(tmp_path / "base")
    AutoTokenizer.from_pretrained(base, extra_special_tokens=["<|user|>"]).save_pretrained(base)
    saved = read(base / "tokenizer_config.json")
    assert saved["tokenizer_class"] == "TokenizersBackend" and saved["extra_special_tokens"] == ["<|user|>"]
    folder = train(job("sft", _model=str(base), max_steps=1))
    config = read(folder / "tokenizer_config.json")
    assert config["tokenizer_class"] == "PreTrainedTokenizerFast" and "extra_special_tokens" not in config
    assert "<|user|>" in AutoTokenizer.from_pretrained(folder).all_special_tokens


@pytest.mark.parametrize("kind", LORAS)
def test_any_lora_comes_back_as_one_adapter_of_the_base(start, base, tmp_path, kind):
    init = make_adapter(base, tmp_path / "brought", LORAS[kind]())
    halfway = start("wise_ft", init, coefficient=0.3)
    assert_adapter_gives_the_weights(halfway, base)
    assert_adapter_gives_the_weights(start("sft", init, lora=LORA | {"layers": ["q_proj", "up_proj"]}), base)


@pytest.mark.parametrize("method", ["sft", "wise_ft"])
@pytest.mark.parametrize("kind", ["plain", "dora"])
def test_the_adapter_of_a_later_stage_holds_the_earlier_ones(start, base, tmp_path, method, kind):
    first = start("sft", make_adapter(base, tmp_path / "brought", LORAS[kind]()), lora=LORA | {"layers": ["q_proj"]})
    second = start(method, lora=LORA, _model=str(first), _origin=str(base), _base_identity="first")
    assert_adapter_gives_the_weights(second, base)


def test_an_adapter_on_tied_embeddings_is_not_merged_into_the_head(start, base):
    assert_adapter_gives_the_weights(start("sft", lora=LORA | {"layers": ["embed_tokens", "q_proj"]}), base)


def test_an_adapter_trained_on_embeddings_is_joined_with_the_one_that_was_brought(start, base, tmp_path):
    init = make_adapter(base, tmp_path / "brought", LORAS["plain"]())
    assert_adapter_gives_the_weights(start("sft", init, lora=LORA | {"layers": ["embed_tokens", "q_proj"]}), base)


MOE = {"num_experts": 3, "num_experts_per_tok": 2, "moe_intermediate_size": 12}
MIXTURES = {
    "qwen3_moe": MOE | {"mlp_only_layers": [0]},  # a dense MLP, whose layers have the experts' names
    "gpt_oss": {"num_local_experts": 3, "num_experts_per_tok": 2},  # transposed matrices, with biases
}


def make_mixture(folder: Path, family: str) -> Path:
    tokenizer = AutoTokenizer.from_pretrained(tiny_model())
    sizes = {"hidden_size": 16, "intermediate_size": 24, "num_hidden_layers": 2, "head_dim": 8}
    heads = {"num_attention_heads": 2, "num_key_value_heads": 1}
    config = AutoConfig.for_model(family, vocab_size=len(tokenizer), **sizes, **heads, **MIXTURES[family])
    torch.manual_seed(0)
    AutoModelForCausalLM.from_config(config).save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    return folder


@pytest.mark.parametrize("family", MIXTURES)
def test_an_adapter_of_experts_comes_back_as_one_adapter_of_the_base(start, tmp_path, family):
    base = make_mixture(tmp_path / "base", family)
    experts, bias = ["experts.gate_up_proj", "experts.down_proj"], "all" if family == "gpt_oss" else "none"
    config = peft.LoraConfig(r=2, lora_alpha=6, target_modules=["q_proj"], target_parameters=experts, bias=bias)
    init, lora = make_adapter(base, tmp_path / "brought", config), LORA | {"dropout": 0.0}
    for method, first in [("wise_ft", init), ("sft", init), ("wise_ft", None)]:
        folder = start(method, first, lora=lora, _model=str(base))
        assert read(folder / "adapter" / "adapter_config.json")["target_parameters"]
        assert_adapter_gives_the_weights(folder, base)


def test_dora_and_pruning_work_with_an_adapter_of_experts(start, tmp_path):
    base = make_mixture(tmp_path / "base", "qwen3_moe")
    init = make_adapter(base, tmp_path / "brought", LORAS["dora"]())
    folder = start("sft", init, lora=LORA | {"dropout": 0.0}, _model=str(base))
    assert_adapter_gives_the_weights(folder, base)
    assert_adapter_gives_the_weights(start("fapm", lora=LORA | {"dropout": 0.0}, _model=str(base)), base)


def test_a_relative_base_is_named_so_that_it_is_found_from_anywhere(start, base, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copytree(base, "here")
    assert_adapter_gives_the_weights(start("sft", lora=LORA, _model="./here"), tmp_path / "here")


@pytest.mark.parametrize("kind", OTHER_KINDS)
def test_an_adapter_of_another_kind_comes_back_with_its_layers_whole(start, base, tmp_path, caplog, kind):
    init = make_adapter(base, tmp_path / "brought", OTHER_KINDS[kind]())
    unchanged = start("wise_ft", init, coefficient=1.0) / "adapter"
    torch.testing.assert_close(logits_with_peft(base, unchanged), logits_with_peft(base, init), atol=1e-3, rtol=0)
    for method in ("sft", "wise_ft"):
        caplog.clear()
        assert_adapter_gives_the_weights(start(method, init, lora=LORA | {"merge": False}), base)
        assert "holds 4 layers whole" in caplog.text


@pytest.mark.parametrize("kind", ["plain", "head", "both tied", "biases"])
def test_a_pruned_adapter_comes_back_with_the_layers_that_changed(start, base, tmp_path, kind):
    folder = start("fapm", make_adapter(base, tmp_path / "brought", LORAS[kind]()))
    assert_adapter_gives_the_weights(folder, base)
    assert not any("mlp" in name for name in read(folder / "adapter" / "adapter_config.json")["modules_to_save"])


def test_an_adapter_of_other_weights_is_not_scaled_towards_the_base(start):
    on_tuned = start("sft", start("sft"), lora=LORA)
    assert (on_tuned / "adapter").exists() and not (start("wise_ft", on_tuned) / "adapter").exists()


@pytest.mark.parametrize("method", ["sft", "wise_ft"])
def test_weights_from_init_keep_the_switches_that_they_are_scored_with(start, tmp_path, method):
    base = make_base(tmp_path / "base")
    template = base / "chat_template.jinja"
    template.write_text("{% if terse %}Be brief. {% endif %}" + template.read_text())
    init = make_adapter(base, tmp_path / "brought", LORAS["plain"]())
    folder = start(method, init, lora=LORA, _model=str(base), _chat_template_kwargs={"terse": True})
    for place in (folder, folder / "adapter"):
        prompt = AutoTokenizer.from_pretrained(place).apply_chat_template(
            [{"role": "user", "content": "?"}], tokenize=False
        )
        assert prompt == "Be brief. <|user|>?<|end|>"
