"""What the table leaves out: other methods, resuming, LoRA's options, and what a checkpoint keeps of its base."""

import json
from pathlib import Path
from typing import Any

import pytest
import torch
from safetensors.torch import load_file, save_file

from refinery.errors import UserError
from refinery.records import Example
from tests.families.tiny import make_family
from tests.tiny import make_tiny_model
from tests.trainers.conftest import JobMaker, _one_thread, examples, gap, job, make_examples, weights
from trainers.distill.trainer import ConditionedDistillation
from trainers.job import directory
from trainers.train import _prepare, _trainer, train

__all__ = ["_one_thread", "examples", "job"]

pytestmark = pytest.mark.slow


def family(name: str, tmp_path: Path) -> str:
    make_family(name, tmp_path / "base")
    return str(tmp_path / "base")


def manifest(folder: Path) -> dict[str, Any]:
    return json.loads((folder / "manifest.json").read_text())  # type: ignore[no-any-return]


@pytest.mark.parametrize("name", ["Llama 4", "Qwen3.5-MoE", "Granite 4 H", "Phi-4-mini"])
@pytest.mark.parametrize("method", ["dpo", "grpo", "gem", "lwf"])
def test_other_methods_train(job: JobMaker, tmp_path: Path, name: str, method: str) -> None:
    rows = [Example(e.id, e.prompt, e.answer, e.response, meta={"rejected": "no"}) for e in make_examples(4)]
    params: dict[str, Any] = {
        "grpo": {"num_generations": 2, "max_completion_length": 4, "format": r"\A\W*[a-l]"},
        "lwf": {"max_completion_length": 4, "_extra": {"prompts": rows}, "prompts": "general"},
    }.get(method, {})
    base = family(name, tmp_path)
    folder = train(job(method, max_steps=1, _model=base, _examples=rows, **params))
    assert manifest(folder)["steps_broken"] == 0 and weights(folder).keys() == weights(Path(base)).keys()
    if method == "dpo":  # model and reference are equal at first
        assert manifest(folder)["final"]["loss"] == pytest.approx(0.6931, abs=1e-3)


@pytest.mark.parametrize(("name", "has_experts"), [("Granite 4", False), ("Granite 4 H", True)])
def test_only_a_model_with_experts_has_a_router_loss(
    job: JobMaker, tmp_path: Path, name: str, has_experts: bool
) -> None:
    run = _prepare(job("sft", _model=family(name, tmp_path)), tmp_path)
    assert _trainer(run, tmp_path, None)[0].aux_loss_enabled == has_experts


@pytest.mark.parametrize(("name", "lora"), [("Qwen3-MoE", False), ("Gemma 3", False), ("Qwen3.5-MoE", True)])
def test_resumed_run_ends_with_the_same_weights(job: JobMaker, tmp_path: Path, name: str, lora: bool) -> None:
    params = {"_model": family(name, tmp_path), "save_every": 1, "lora": lora}

    def interrupt(step: int, *_: Any) -> None:
        if step == 3:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        train(job("sft", **params), interrupt)
    resumed, whole = train(job("sft", **params)), train(job("sft", _data_fingerprint="other", **params))
    assert manifest(resumed)["resumed_at_step"] == 2 and gap(resumed, whole) < 1e-6


@pytest.mark.parametrize(
    ("name", "lora", "changed", "said"),
    [
        ("Gemma 4", {"layers": ["q_proj", "v_proj"]}, {"q_proj", "v_proj"}, "LoRA adapts"),
        ("gpt-oss", {"layers": ["down_proj"]}, {"experts"}, "experts included"),
        ("Qwen3-MoE", {"layers": ["q_proj"]}, {"q_proj"}, "remove `lora.layers`"),
        ("Qwen3-MoE", {"dropout": 0.1}, {"q_proj", "k_proj", "v_proj", "o_proj"}, "`lora.dropout`"),
    ],
)
def test_lora_options(job: JobMaker, tmp_path: Path, name: str, lora: Any, changed: set[str], said: str) -> None:
    base, lines = Path(family(name, tmp_path)), list[str]()
    before, after = weights(base), weights(train(job("sft", _model=str(base), lora=lora), say=lines.append))
    names = [name for name in before if not torch.equal(before[name], after[name])]
    assert {name.split(".")[-2] for name in names} == changed and not any("vision" in name for name in names)
    assert any(said in line for line in lines)


def test_lora_layers_that_match_nothing_are_refused_with_the_real_names(job: JobMaker, tmp_path: Path) -> None:
    with pytest.raises(UserError, match=r"`lora\.layers`.*qkv_proj"):
        train(job("sft", _model=family("Phi-4-mini", tmp_path), lora={"layers": ["q_proj"]}))


def test_checkpoint_keeps_unloaded_tensors_and_odd_generation_settings(job: JobMaker, tmp_path: Path) -> None:
    base = Path(family("Qwen3.5", tmp_path))
    save_file(weights(base) | {"mtp.fc.weight": torch.ones(2, 3)}, base / "model.safetensors", {"format": "pt"})
    (base / "generation_config.json").write_text('{"temperature": 0.6, "eos_token_id": 7}')
    folder = train(job("sft", _model=str(base), save_every=1))
    assert torch.equal(weights(folder)["mtp.fc.weight"], torch.ones(2, 3))
    settings = json.loads((folder / "generation_config.json").read_text())
    assert settings["temperature"] == 0.6 and set(settings["eos_token_id"]) == {1, 7}


def test_model_that_cannot_be_saved_is_refused_before_step_one(
    job: JobMaker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: Any, **__: Any) -> None:
        raise ValueError("shared tensors")

    base, steps = family("Llama", tmp_path), []
    monkeypatch.setattr("transformers.LlamaForCausalLM.save_pretrained", refuse)
    with pytest.raises(UserError, match=r"cannot be saved .*shared tensors"):
        train(job("sft", _model=base), lambda *step: steps.append(step))
    assert not steps


@pytest.mark.parametrize("lora", [False, True])
def test_update_lost_to_bfloat16_is_measured_and_warned_of(
    job: JobMaker, tmp_path: Path, caplog: pytest.LogCaptureFixture, lora: bool
) -> None:
    base = make_tiny_model(tmp_path / "base")
    before = {name: each.bfloat16().float() for name, each in load_file(base / "model.safetensors").items()}
    save_file(before, base / "model.safetensors", {"format": "pt"})
    params = {"_model": str(base), "learning_rate": 1e-4, "lora": lora}
    exact, rounded = (train(job("sft", save_dtype=dtype, **params)) for dtype in ("float32", "bfloat16"))
    update, left = (
        torch.cat([(weights(f)[n].float() - before[n]).flatten() for n in before]) for f in (exact, rounded)
    )
    assert manifest(rounded)["update_kept"] == pytest.approx(float(left @ update / (update @ update)), abs=0.03)
    assert "update_kept" not in manifest(exact) and caplog.text.count("remove `save_dtype`") == 1
    assert manifest(exact)["lossy_dtypes"]["bfloat16"] == manifest(rounded)["update_kept"]


def test_lora_in_bfloat16_trains_on_a_rounded_base_and_merges_into_the_exact_one(
    job: JobMaker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    base, loaded = make_tiny_model(tmp_path / "base"), []
    monkeypatch.setitem(train.__globals__, "preflight", lambda run, _: loaded.append(run.model.dtype))
    after = weights(train(job("sft", _model=str(base), lora=True, dtype="bfloat16", save_dtype="float32")))
    before = load_file(base / "model.safetensors")
    assert loaded == [torch.bfloat16]
    assert {name for name in before if not before[name].equal(after[name])} == {n for n in before if "_proj.w" in n}


@pytest.mark.parametrize("source", ["student", "stored"])
def test_distillation_samples_before_the_empty_think_block_and_learns_after_it(
    job: JobMaker, tmp_path: Path, source: str
) -> None:
    base = make_tiny_model(tmp_path / "base")
    template, block = base / "chat_template.jinja", "{{ '<think></think>' if message.role == 'assistant' }}"
    template.write_text(template.read_text().replace("{{ message['content'] }}", block + "{{ message['content'] }}"))
    one = job("raft", _model=str(base), rollout_source=source)
    run = _prepare(one, directory(one))
    trainer: ConditionedDistillation = _trainer(run, directory(one), None)[0]
    batch = trainer._generate_and_score_completions([0])
    prompt, before_answer = (run.tokenizer.decode(batch[key][0]) for key in ("prompt", "answer_prompt"))
    assert before_answer.endswith("<|assistant|><think></think>")
    assert prompt == (before_answer if source == "stored" else before_answer.removesuffix("<think></think>"))
