"""AnchorCallback in a plain Trainer, against the KL term written into the loss and against the recipe's own trainer."""

import json
import subprocess
import sys
from copy import deepcopy
from types import MethodType, SimpleNamespace

import pytest
import torch
import torch.nn.functional as F
from peft import LoraConfig, PromptTuningConfig, get_peft_model
from safetensors.torch import load_file, save_file
from torch.optim.optimizer import register_optimizer_step_pre_hook
from transformers import (
    AutoModelForCausalLM,
    AutoModelForSequenceClassification,
    AutoTokenizer,
    Trainer,
    TrainerCallback,
    TrainingArguments,
)
from transformers.models.llama.modeling_llama import apply_rotary_pos_emb

from refinery import AnchorCallback, UserError
from refinery.anchors import divergence
from refinery.anchors.file import load_anchors, save_anchors
from refinery.lab import BASE
from tests.tiny import tiny_model
from tests.trainers import together
from tests.trainers.conftest import make_examples
from trainers import data
from trainers.methods import anchored
from trainers.train import train

ANCHORS = [(list(range(5, 8 + n)), list(range(30 + 9 * n, 32 + 9 * n + n % 4))) for n in range(7)]
HELD_OUT = [([9, 8, 7], [100, 101, 370]), ([6, 5], [200])]
ROWS = [{"input_ids": (ids := list(range(40 + 7 * n, 48 + 7 * n))), "labels": ids} for n in range(16)]
MU, KL_ROWS = 3, 3


@pytest.fixture
def anchors(tmp_path):
    save_anchors(tmp_path / "anchors.json", "tiny", AutoTokenizer.from_pretrained(tiny_model()), ANCHORS, HELD_OUT)
    return tmp_path / "anchors.json"


def load_model(*, lora=False):
    torch.manual_seed(0)
    model = AutoModelForCausalLM.from_pretrained(tiny_model())
    config = LoraConfig(target_modules=["q_proj", "v_proj", "down_proj"], modules_to_save=["lm_head"])
    return get_peft_model(model, config) if lora else model


def make_trainer(folder, *callbacks, model=None, kind=Trainer, **changes):
    """With SGD, equal weights mean equal gradients; Adam would hide a wrong scale."""
    options = {"optim": "sgd", "learning_rate": 0.05, "max_grad_norm": 0, "lr_scheduler_type": "constant"}
    options |= {"max_steps": 4, "per_device_train_batch_size": 4, "save_strategy": "no", "logging_steps": 1}
    args = TrainingArguments(folder / "out", use_cpu=True, report_to=[], disable_tqdm=True, **options | changes)
    trainer = kind(model or load_model(), args, train_dataset=ROWS)
    for callback in callbacks:
        trainer.add_callback(callback)
    return trainer


def finish(trainer, **options):
    trainer.train(**options)
    return {name: weight.detach().clone() for name, weight in trainer.model.named_parameters()}


def assert_same(weights, expected, atol=2e-5):
    torch.testing.assert_close(weights, expected, atol=atol, rtol=0)


def write_out_kl(model, base, pairs):
    total = 0
    for prompt, answer in pairs:
        now, before = (each(torch.tensor([prompt + answer])).logits[0, len(prompt) - 1 : -1] for each in (model, base))
        total += F.kl_div(now.log_softmax(-1), before.detach().softmax(-1), reduction="sum")
    return total / sum(len(answer) for _, answer in pairs)


class KlInTheLoss(Trainer):
    def compute_loss(self, model, inputs, **options):
        order = data.order(len(ANCHORS), 100, self.args.seed)[self.state.global_step * KL_ROWS :]
        pairs, base = [ANCHORS[index] for index in order[:KL_ROWS]], load_model()
        first_tokens = [(prompt, answer[:1]) for prompt, answer in pairs]
        kl = write_out_kl(model, base, pairs) + write_out_kl(model, base, first_tokens) / 4
        self.kls = [*getattr(self, "kls", ()), kl.item()]
        return super().compute_loss(model, inputs, **options) + MU * kl


@pytest.mark.parametrize("lora", [False, True], ids=["full", "lora"])
def test_gradients_equal_those_of_the_term_inside_the_loss(tmp_path, anchors, lora, monkeypatch):
    monkeypatch.setattr(divergence, "PASS_TOKENS", 20)
    gentle = {"learning_rate": 0.01}  # at 0.05 the steps overshoot, and each multiplies the rounding of the last
    inside = make_trainer(tmp_path, model=load_model(lora=lora), kind=KlInTheLoss, **gentle)
    callback = AnchorCallback(anchors, kl_rows=KL_ROWS, protected_rank=0)
    accumulating = {"per_device_train_batch_size": 2, "gradient_accumulation_steps": 2, "gradient_checkpointing": True}
    beside = make_trainer(tmp_path, callback, model=load_model(lora=lora), **accumulating, **gentle)
    assert_same(finish(beside), expected := finish(inside), atol=1e-5)
    with pytest.raises(AssertionError):
        assert_same(finish(make_trainer(tmp_path, model=load_model(lora=lora), **gentle)), expected)
    steps = beside.state.log_history[:4]
    assert [step["anchor_kl"] for step in steps] == pytest.approx(inside.kls, rel=2e-3, abs=1e-5)
    assert steps[-1]["drift"] == pytest.approx(write_out_kl(beside.model, load_model(), HELD_OUT).item(), abs=1e-5)


@pytest.fixture
def plain_descent():
    """Every optimiser steps as SGD does: Adam would magnify the rounding of gradients near zero."""

    def descend(optimiser, *_):
        for weight in (each for group in optimiser.param_groups for each in group["params"]):
            weight.data -= 0.05 * weight.grad
            weight.grad = None

    with register_optimizer_step_pre_hook(descend):
        yield


@pytest.mark.slow
def test_trl_with_the_callback_has_the_gradients_of_the_recipe(tmp_path, job, plain_descent):
    from datasets import Dataset
    from trl import SFTConfig, SFTTrainer

    tokenizer, general, examples = AutoTokenizer.from_pretrained(tiny_model()), make_examples(30)[10:], make_examples(4)
    pairs = [(row.prompt, row.answer) for row in data.prepare(general, tokenizer, max_length=512).rows]
    save_anchors(tmp_path / "anchors.json", "tiny", tokenizer, pairs, HELD_OUT)
    keys = {"prompts": "g", "answers": "stored", "_extra": {"prompts": general}, "_examples": examples, "kl_rows": 3}
    keys |= {"max_steps": 4, "epochs": 4}
    recipe = load_file(train(job("anchored", **keys, max_drift=None)) / "model.safetensors")
    rows = [
        {"input_ids": row.prompt + row.answer, "completion_mask": [0] * len(row.prompt) + [1] * len(row.answer)}
        for row in data.prepare(examples, tokenizer, max_length=512).rows
    ]
    options = {"max_grad_norm": 1000, "max_steps": 4, "per_device_train_batch_size": 4, "seed": 0}
    options |= {"completion_only_loss": True}
    args = SFTConfig(tmp_path / "trl", use_cpu=True, bf16=False, report_to=[], save_strategy="no", **options)
    dataset = Dataset.from_list(rows)
    trainer = SFTTrainer(load_model(), args, train_dataset=dataset, processing_class=tokenizer)
    trainer.add_callback(AnchorCallback(tmp_path / "anchors.json", kl_rows=3))
    weights, start = finish(trainer), load_model().state_dict()
    for name in recipe:
        assert (recipe[name] - weights[name]).norm() < 0.005 * (recipe[name] - start[name]).norm(), name


def test_defaults_are_the_recipes(anchors):
    callback, recipe = AnchorCallback(anchors), dict(anchored.Params())
    assert all(getattr(callback, key) == recipe[key] for key in ("mu", "max_drift", "protected_rank"))


def test_an_adapter_stays_blind_to_what_the_anchors_give_it(tmp_path):
    few = [([5, 6, 7], [8, 9]), ([7, 6], [5, 8, 9])]  # four tokens are read, so four directions hold the first inputs
    save_anchors(anchors := tmp_path / "few.json", "tiny", AutoTokenizer.from_pretrained(tiny_model()), few, HELD_OUT)

    def measure_share(rank):
        trainer = make_trainer(tmp_path, AnchorCallback(anchors, protected_rank=rank), model=load_model(lora=True))
        trainer.train()
        inner = trainer.model.get_base_model().model
        inputs = inner.layers[0].input_layernorm(inner.embed_tokens(torch.arange(5, 9)))
        change = inner.layers[0].self_attn.v_proj.get_delta_weight("default")
        return (inputs @ change.T).norm() / (inputs.norm() * change.norm())

    assert measure_share(4) < 0.02 * measure_share(0)


def multiply_fused(layer, states):
    """As unsloth's kernels: from the weights, without a call of any module."""
    update = states @ layer.lora_A.default.weight.T @ layer.lora_B.default.weight.T * layer.scaling["default"]
    return states @ layer.base_layer.weight.T + update


def fuse_like_unsloth(model, *, attention):
    def mlp(self, states):
        gated = F.silu(multiply_fused(self.gate_proj, states)) * multiply_fused(self.up_proj, states)
        return multiply_fused(self.down_proj, gated)

    def apply_qkv(self, states):
        return [multiply_fused(each, states) for each in (self.q_proj, self.k_proj, self.v_proj)]

    def attend(self, hidden_states, position_embeddings, **_):
        heads = [
            each.unflatten(-1, (-1, self.head_dim)).transpose(1, 2) for each in self.apply_qkv(self, hidden_states)
        ]
        query, key = apply_rotary_pos_emb(*heads[:2], *position_embeddings)
        mixed = F.scaled_dot_product_attention(query, key, heads[2], is_causal=True, enable_gqa=True)
        return self.apply_o(self, mixed.transpose(1, 2).flatten(2)), None

    for layer in model.get_base_model().model.layers:
        layer.mlp.forward = MethodType(mlp, layer.mlp)
        if attention:
            block = layer.self_attn
            block.apply_qkv, block.apply_o = apply_qkv, lambda self, states: multiply_fused(self.o_proj, states)
            block.forward = MethodType(attend, block)
    return model


def load_adapted():
    torch.manual_seed(0)
    return get_peft_model(AutoModelForCausalLM.from_pretrained(tiny_model()), LoraConfig(target_modules="all-linear"))


@pytest.mark.parametrize("attention", [False, True])
def test_fused_layers_are_protected_like_plain_ones(tmp_path, anchors, attention, capsys):
    fused = fuse_like_unsloth(load_adapted(), attention=attention)
    kernel = fused.get_base_model().model.layers[0].mlp.forward
    trainers = (make_trainer(tmp_path, AnchorCallback(anchors), model=each) for each in (fused, load_adapted()))
    assert_same(*map(finish, trainers), atol=1e-4)
    assert fused.get_base_model().model.layers[0].mlp.forward is kernel and "warning" not in capsys.readouterr().err


def test_layers_that_stay_unprotected_are_counted(tmp_path, anchors, capsys, monkeypatch):
    monkeypatch.setattr("refinery.anchors.unfused._list_fused", lambda block: [])
    model = fuse_like_unsloth(load_adapted(), attention=False)
    make_trainer(tmp_path, AnchorCallback(anchors), model=model, max_steps=1).train()
    assert "did not reach 6 trained linear layers, such as" in capsys.readouterr().err


def test_a_forward_pass_that_is_bound_to_the_model_still_gives_the_base(tmp_path, anchors):
    model = load_model()
    original = model.forward
    model.forward = MethodType(lambda _, **inputs: original(**inputs), model)  # as TRL's chunked loss patches it
    trainer = make_trainer(tmp_path, AnchorCallback(anchors), model=model, remove_unused_columns=False)
    trainer.train()
    assert trainer.state.log_history[3]["drift"] > 1e-3


def test_the_term_is_scaled_like_the_loss_under_float16s_scaler(tmp_path, anchors):
    scaled = make_trainer(tmp_path, AnchorCallback(anchors))
    scaled.accelerator.scaler = scaler = torch.amp.GradScaler("cpu", init_scale=1024)
    weights = finish(scaled)
    assert scaled.optimizer.scaler is scaler and scaler.get_scale() == 1024
    assert_same(weights, finish(make_trainer(tmp_path, AnchorCallback(anchors))))


class StopAfterTwo(TrainerCallback):
    def on_step_end(self, args, state, control, **_):
        control.should_training_stop = state.global_step == 2


@pytest.mark.slow
@pytest.mark.parametrize("lora", [False, True], ids=["full", "lora"])
def test_a_resumed_run_ends_like_a_whole_one(tmp_path, anchors, lora):
    def start(*more, **changes):
        return make_trainer(tmp_path, AnchorCallback(anchors, kl_rows=3), *more, model=load_model(lora=lora), **changes)

    whole = finish(start())
    assert not (tmp_path / "out" / "_anchors").exists()
    finish(start(StopAfterTwo(), save_strategy="steps", save_steps=2))
    assert_same(finish(start(), resume_from_checkpoint=True), whole)
    save_file({"other": torch.zeros(1)}, initial := tmp_path / "out" / "_anchors" / "initial.safetensors")
    with pytest.raises(UserError, match="not the weights that this run trains"):
        start().train(resume_from_checkpoint=True)
    initial.unlink()
    with pytest.raises(UserError, match=r"initial\.safetensors: resuming needs"):
        start().train(resume_from_checkpoint=True)


def train_a_share(anchors):
    trainer = make_trainer(anchors.parent, AnchorCallback(anchors, kl_rows=3), per_device_train_batch_size=2)
    weights = finish(trainer)
    assert trainer.args.world_size == 2
    save_file(weights, anchors.with_name(f"{trainer.args.process_index}.safetensors"))
    anchors.with_name(f"{trainer.args.process_index}.log").write_text(json.dumps(trainer.state.log_history[3]))


@pytest.mark.slow
def test_two_processes_end_like_one(tmp_path, anchors):
    ended = together.run(train_a_share, anchors, 2)
    assert ended.codes == [0, 0], ended.said
    expected = finish(alone := make_trainer(tmp_path, AnchorCallback(anchors, kl_rows=3)))
    assert (
        max(
            (expected[name] - start).abs().max()
            for name, start in load_model().state_dict().items()
            if name in expected
        )
        > 0.01
    )
    for rank in (0, 1):
        assert_same(load_file(tmp_path / f"{rank}.safetensors"), expected, atol=2e-4)  # sums in another order
        logged = json.loads((tmp_path / f"{rank}.log").read_text())
        assert all(
            logged[key] == pytest.approx(alone.state.log_history[3][key], 1e-3) for key in ("drift", "anchor_kl")
        )


@pytest.mark.parametrize(("max_drift", "warnings"), [(0, 1), (100, 0)])
def test_the_drift_is_printed_and_warned_of_once(tmp_path, anchors, capsys, max_drift, warnings):
    make_trainer(tmp_path, AnchorCallback(anchors, mu=0, protected_rank=0, max_drift=max_drift), max_steps=9).train()
    printed = capsys.readouterr().err
    assert "step 8: drift" in printed and "step 9: drift" in printed and printed.count("skills may be lost") == warnings


def test_training_without_a_linear_layer_is_warned_of(tmp_path, anchors, capsys):
    model = load_model().requires_grad_(False)
    model.lm_head.requires_grad_(True)
    make_trainer(tmp_path, AnchorCallback(anchors), model=model, max_steps=1).train()
    assert "gradients are not projected" in capsys.readouterr().err


def begin(tmp_path, anchors, model=None, tokenizer=None, **changes):
    args, model = deepcopy(make_trainer(tmp_path).args), model or load_model()
    vars(args).update(changes)
    trainer = {"model": model, "processing_class": tokenizer, "optimizer": torch.optim.SGD(model.parameters())}
    AnchorCallback(anchors).on_train_begin(args, SimpleNamespace(global_step=0), None, **trainer)


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"deepspeed": "zero2.json"}, "DeepSpeed"),
        ({"fsdp": ["full_shard"]}, "FSDP"),
        ({"distributed_state": SimpleNamespace(distributed_type="DistributedType.FSDP")}, "FSDP"),
        ({"distributed_state": SimpleNamespace(distributed_type="DistributedType.XLA")}, "XLA"),
        ({"parallelism_config": SimpleNamespace(total_size=2, dp_replicate_size=1)}, "sharding"),
        ({"ddp_static_graph": True}, "ddp_static_graph"),
        ({"optim": "galore_adamw_layerwise"}, "within the backward pass"),
    ],
)
def test_a_trainer_that_cannot_be_served_is_refused(tmp_path, anchors, changes, cause):
    with pytest.raises(UserError, match=f"{cause}.*--replay`$"):
        begin(tmp_path, anchors, **changes)


def test_a_model_that_cannot_be_served_is_refused(tmp_path, anchors):
    with pytest.raises(UserError, match="needs a causal language model"):
        begin(tmp_path, anchors, AutoModelForSequenceClassification.from_pretrained(tiny_model()))
    prompted = get_peft_model(load_model(), PromptTuningConfig(task_type="CAUSAL_LM", num_virtual_tokens=2))
    with pytest.raises(UserError, match="prompt tuning"):
        begin(tmp_path, anchors, prompted)
    model = load_model()
    model.register_forward_hook(lambda *_: SimpleNamespace(logits=None))
    with pytest.raises(UserError, match="returns no logits"):
        begin(tmp_path, anchors, model)


def test_another_tokenizer_is_refused_but_an_added_token_is_not(tmp_path, anchors):
    with pytest.raises(UserError, match=r"anchors are of tiny, which has another tokenizer; .*refinery anchors"):
        begin(tmp_path, anchors, tokenizer=AutoTokenizer.from_pretrained(BASE))
    tokenizer = AutoTokenizer.from_pretrained(tiny_model())
    tokenizer.add_special_tokens({"pad_token": "<new>"})
    assert load_anchors(anchors).fits(tokenizer)
    nameless = load_model()
    nameless.name_or_path = str(tmp_path)
    with pytest.raises(UserError, match="processing_class=tokenizer"):
        begin(tmp_path, anchors, nameless)


@pytest.mark.parametrize("text", [None, "", "[1]", '{"messages": []}\n{"messages": []}\n', "cut", "no ids"])
def test_a_file_without_anchors_is_refused(anchors, text):
    whole = anchors.read_text()
    anchors.unlink()
    if text is not None:
        anchors.write_text({"cut": whole[:-20], "no ids": whole.replace("[200]", '["a"]')}.get(text, text))
    with pytest.raises(UserError, match=r"anchors\.json: .*`refinery anchors --model"):
        AnchorCallback(anchors)


@pytest.mark.parametrize("wrong", [{"mu": -1}, {"mu": "3"}, {"kl_rows": 0}, {"protected_rank": 0.5}])
def test_a_wrong_setting_is_named(anchors, wrong):
    with pytest.raises(UserError, match=f"`{next(iter(wrong))}` is"):
        AnchorCallback(anchors, **wrong)


@pytest.mark.slow
def test_the_callback_imports_no_library_that_transformers_does_not():
    code = (
        "import sys; from transformers import AutoTokenizer, TrainerCallback; before = set(sys.modules);"
        "from refinery import AnchorCallback; print(*{name.split('.')[0] for name in set(sys.modules) - before})"
    )
    new = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert set(new) - sys.stdlib_module_names <= {"refinery", "torch", "transformers", "safetensors", "tqdm"}
