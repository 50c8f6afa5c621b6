"""Rows without padding, their common beginning read once: the states, losses and gradients of a padded batch."""

import random
import shutil
from typing import Any

import pytest
import torch
from transformers import AutoModelForCausalLM

from refinery.models.local import attention, decoding, kv_cache, linears, packing, passes
from tests.tiny import tiny_model
from tests.trainers.conftest import JobMaker
from tests.trainers.test_distill import build
from trainers.job import directory

BEGINNING = [5, 9, 11, 4, 7, 8, 12, 3]
PROMPTS = [[*BEGINNING, 6], [*BEGINNING, 2, 13, 14, 15, 16], [*BEGINNING, 10, 1]]
ANSWERS = [[20, 21, 22, 23], [24], [25, 26, 27, 28, 29, 30, 31]]


@pytest.fixture(autouse=True)
def several_blocks_a_row(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(attention, "BLOCK", 5)


def gradients(model: Any, states: torch.Tensor) -> dict[str, torch.Tensor]:
    model.zero_grad()
    (states * torch.linspace(-1, 1, states.numel()).view_as(states).sin()).sum().backward()
    return {name: each.grad.clone() for name, each in model.named_parameters() if each.grad is not None}


def test_states_and_gradients_are_those_of_a_padded_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(passes, "WORK", 1.0)
    model = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32)
    expected, _ = packing.states(model, list(zip(PROMPTS, ANSWERS, strict=True)), 0)
    found = passes.states(model, PROMPTS, ANSWERS, [0, 0, 0], 0)
    assert passes._common(model, PROMPTS) == len(BEGINNING)
    torch.testing.assert_close(found, expected)
    theirs, ours = gradients(model, expected), gradients(model, found)
    assert theirs.keys() == ours.keys() and len(ours) > 10
    for name, gradient in theirs.items():
        assert (ours[name] - gradient).abs().max() <= 1e-5 * gradient.abs().max()
    later = passes.states(model, PROMPTS, ANSWERS, [2, 0, 1], 0)
    torch.testing.assert_close(later, torch.cat([expected[2:4], expected[4:5], expected[6:]]))


@pytest.mark.parametrize("seed", range(4))
@torch.no_grad()
def test_texts_that_branch_anywhere_get_their_own_states(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    monkeypatch.setattr(passes, "WORK", 1.0)
    model, draw = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32), random.Random(seed)
    prompts = [[5, *draw.choices([6, 7], k=draw.randint(1, 5))] for _ in range(40)]
    answers = [draw.choices([6, 7], k=draw.randint(1, 9)) for _ in prompts]
    trees = passes._plant_trees(model, prompts, answers)
    assert len(trees) > 1 and sum(len(tree.tokens) for tree in trees) < sum(map(len, prompts + answers)) / 2
    expected, _ = packing.states(model, list(zip(prompts, answers, strict=True)), 0)
    torch.testing.assert_close(passes.states(model, prompts, answers, [0] * 40, 0), expected, atol=1e-4, rtol=1e-4)


@pytest.mark.parametrize("tokens", [1, 7, 30], ids=["each alone", "in groups", "nothing in common"])
@torch.inference_mode()
def test_decoding_goes_on_from_prompts_as_if_each_were_alone(monkeypatch: pytest.MonkeyPatch, tokens: int) -> None:
    model = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32)
    monkeypatch.setattr(passes, "WORK", tokens * model.num_parameters())
    prompts = [*PROMPTS, PROMPTS[0]]
    batch = decoding.Batch(model, prompts, 0, grouped=True)
    first = batch.logits
    batch.step([20, 21, 22, 23], range(4))
    for row, prompt in enumerate(prompts):
        alone = model(torch.tensor([[*prompt, 20 + row]])).logits[0, -2:]
        torch.testing.assert_close(torch.stack([first[row], batch.logits[row]]), alone, atol=1e-4, rtol=1e-4)


@pytest.mark.parametrize("seed", range(3))
@torch.inference_mode()
def test_decoding_goes_on_from_branching_prompts_of_uneven_length(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    monkeypatch.setattr(passes, "WORK", 1.0)
    monkeypatch.setattr(attention, "SPAN_COST", 4)
    model, draw = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32), random.Random(seed)
    assert model.config.num_key_value_heads < model.config.num_attention_heads
    prompts = [[5, *draw.choices([6, 7], k=draw.choice([1, 2, 3, 14, 15]))] for _ in range(24)]
    batch = decoding.Batch(model, prompts, 0, grouped=True)
    spans = attention.mask_one_token(batch.mask).spans
    assert len(passes._plant_trees(model, prompts, [()] * 24)) > 1 and 1 < len(spans) < 24
    first = batch.logits
    batch.step([20] * 24, range(24))
    for row, prompt in enumerate(prompts):
        alone = model(torch.tensor([[*prompt, 20]])).logits[0, -2:]
        torch.testing.assert_close(torch.stack([first[row], batch.logits[row]]), alone, atol=1e-4, rtol=1e-4)


@pytest.mark.parametrize(("dtype", "tolerance"), [(torch.float32, 1e-5), (torch.bfloat16, 2e-2)])
def test_heads_with_their_own_keys_skip_the_padding_too(dtype, tolerance) -> None:
    torch.manual_seed(0)
    query, key, value = (torch.randn(2, 3, length, 8).to(dtype) for length in (1, 100, 100))
    seen = torch.arange(100) >= torch.tensor([[0], [90]])
    scores = (query.double() @ key.double().mT / 8**0.5).masked_fill(~seen[:, None, None], -torch.inf)
    expected = (scores.softmax(-1) @ value.double()).transpose(1, 2)
    value[1, :, :90] = torch.nan
    actual, _ = attention._folded(None, query, key, value, attention.mask_one_token(seen))
    torch.testing.assert_close(actual.double(), expected, atol=tolerance, rtol=0)


@pytest.mark.parametrize("method", ["sft", "cpt", "raft"])
def test_a_training_ends_with_the_same_weights(job: JobMaker, monkeypatch: pytest.MonkeyPatch, method: str) -> None:
    """Against the padded batches of TRL's trainer."""

    def trained(work: float) -> tuple[dict[str, Any], dict[str, list[float]]]:
        monkeypatch.setattr(passes, "WORK", work)
        one = job(method, max_steps=4, batch_size=4, learning_rate=1e-3)
        shutil.rmtree(directory(one), ignore_errors=True)  # else the second goes on from the first
        trainer, _ = build(one)
        heard: dict[str, list[float]] = {}
        log = trainer.log

        def listen(logs: dict[str, float], *rest: Any) -> None:
            for name in ("loss", "mean_token_accuracy", "entropy"):
                heard.setdefault(name, []).append(logs.get(name, 0.0))
            log(logs, *rest)

        trainer.log = listen
        trainer.train()
        return trainer.model.state_dict(), heard

    (padded, told), (found, heard) = trained(1e30), trained(1.0)
    assert heard["loss"] and heard == {name: pytest.approx(values, abs=2e-4) for name, values in told.items()}
    assert max((found[name] - padded[name]).abs().max().item() for name in padded) < 2e-4


@pytest.mark.parametrize("method", ["sft", "raft"])
@pytest.mark.parametrize("dtype", ["float32", "bfloat16"])
def test_rows_without_padding_are_computed_in_the_dtype_that_was_asked_for(
    job: JobMaker, monkeypatch: pytest.MonkeyPatch, method: str, dtype: str
) -> None:
    monkeypatch.setattr(passes, "WORK", 1.0)
    trainer, _ = build(job(method, max_steps=1, dtype=dtype))
    learnt_in = set()

    def listen(layer: Any, given: Any, made: torch.Tensor) -> None:
        if made.requires_grad:
            learnt_in.add(made.dtype)

    trainer.model.model.layers[0].mlp.down_proj.register_forward_hook(listen)
    trainer.train()
    assert learnt_in == {getattr(torch, dtype)}


@pytest.mark.skipif(not linears._has_onednn(), reason="needs an x86 CPU")
def test_onednn_gives_the_logits_of_the_plain_model(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(linears, "LARGE", 1)
    model = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32, attention_bias=True)
    torch.nn.init.normal_(model.model.layers[0].self_attn.v_proj.bias)
    with torch.inference_mode(), torch.profiler.profile() as profile:
        batch = decoding.Batch(model, PROMPTS, 0, grouped=True)
        batch.step([20, 21, 22], [0, 1, 2])
    operators = {event.key for event in profile.key_averages()}
    assert "mkldnn::_linear_pointwise" in operators and "aten::linear" not in operators
    for logits, prompt, token in zip(batch.logits, PROMPTS, [20, 21, 22], strict=True):
        torch.testing.assert_close(logits, model(torch.tensor([[*prompt, token]])).logits[0, -1], atol=1e-4, rtol=0)
    assert "forward" not in vars(model.lm_head)


@pytest.mark.skipif(not linears._has_onednn(), reason="needs an x86 CPU")
@pytest.mark.parametrize(("checkpointing", "is_intel"), [(False, False), (False, True), (True, False)])
def test_onednn_gives_the_gradients_of_the_plain_model(monkeypatch, checkpointing, is_intel):
    monkeypatch.setattr(linears, "_is_intel", lambda: is_intel)
    monkeypatch.setattr(linears, "LARGE", 1)
    model = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32, attention_bias=True).train()
    model.model.layers[0].mlp.requires_grad_(False)  # as under LoRA
    trained = [weight for weight in model.model.parameters() if weight.requires_grad]
    plain = model.model(torch.tensor([[*PROMPTS[0], 20]])).last_hidden_state[0, -2:]
    if checkpointing:
        model.gradient_checkpointing_enable()
    with torch.profiler.profile() as profile:
        ours = passes.states(model, PROMPTS[:1], [[20, 21]], [0], 0)
    assert ("_Product" in {event.key for event in profile.key_averages()}) != checkpointing
    with torch.profiler.profile() as profile:
        gradients = [torch.autograd.grad(states.sin().mean(), trained) for states in (ours, plain)]
    torch.testing.assert_close(*gradients, atol=1e-5, rtol=1e-3)
    operators = {event.key for event in profile.key_averages()}
    assert ("mkldnn::_linear_pointwise" in operators) != (checkpointing or is_intel)


@pytest.mark.parametrize("stored", [torch.float32, torch.bfloat16], ids=["whole weights", "under an adapter"])
def test_bfloat16_gives_the_gradients_of_autocast(monkeypatch, stored):
    """Without the CPU's instructions this compares the fallback, since oneDNN then has no kernel."""
    monkeypatch.setattr(linears, "LARGE", 1)
    model = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=stored, attention_bias=True).train()
    with torch.autocast("cpu", torch.bfloat16), torch.profiler.profile() as profile:
        plain = model.model(torch.tensor([[*PROMPTS[0], 20]])).last_hidden_state[0, -2:]
        ours = passes.states(model, PROMPTS[:1], [[20, 21]], [0], 0)
    assert ("_Product" in {event.key for event in profile.key_averages()}) == (torch.bfloat16 in linears._list_dtypes())
    weights = list(model.model.parameters())
    actual, expected = (torch.autograd.grad(states.sin().mean(), weights) for states in (ours, plain))
    assert {each.dtype for each in actual} == {stored}
    actual, expected = (torch.cat([each.float().flatten() for each in side]) for side in (actual, expected))
    assert (actual - expected).norm() < 0.02 * expected.norm()


@pytest.mark.skipif(torch.bfloat16 not in linears._list_dtypes(), reason="needs a CPU with bfloat16")
def test_layers_that_read_one_tensor_share_its_cast(monkeypatch):
    monkeypatch.setattr(linears, "LARGE", 1)
    layers, addresses = torch.nn.ModuleList(torch.nn.Linear(16, 16) for _ in range(4)), []
    layers.device, source = torch.device("cpu"), torch.randn(5, 16, requires_grad=True)
    for layer in layers:
        layer.differentiate_weight = lambda gradient, states: addresses.append(states.data_ptr()) or gradient.T @ states

    def differentiate(prepare):
        states = source.clone()
        with torch.autocast("cpu", torch.bfloat16), linears.with_onednn(layers):
            outputs = [layer(prepare(states)) for layer in layers[:3]]
            outputs.append(layers[3](prepare(states.mul_(2))))
        return torch.autograd.grad(torch.cat(outputs).sin().sum(), [source, *layers.parameters()])

    shared = differentiate(lambda states: states)
    assert len(addresses) == 4 and len(set(addresses)) == 2
    assert all(map(torch.equal, shared, differentiate(torch.clone), strict=True))


@pytest.mark.parametrize("dtype", [torch.float32, torch.bfloat16, torch.float64])
@pytest.mark.parametrize("rows", [0, 1, 300])
def test_a_product_equals_numpys_whichever_library_makes_it(dtype, rows):
    states, weight = torch.randn(400, rows).to(dtype).T, torch.randn(400, 260).to(dtype).T
    expected = torch.from_numpy(states.double().numpy() @ weight.double().numpy().T)
    torch.testing.assert_close(linears.multiply(states, weight), expected.to(dtype), atol=1e-3, rtol=1e-2)
    assert linears.multiply(states, weight.requires_grad_()).requires_grad


@pytest.mark.skipif(not linears._has_onednn(), reason="needs an x86 CPU")
@pytest.mark.parametrize(
    ("is_intel", "rows", "is_packed", "takes_onednn"),
    [(True, 128, False, False), (True, 126, False, True), (True, 128, True, True), (False, 128, False, True)],
)
@torch.inference_mode()
def test_intel_multiplies_many_rows_by_mkl(monkeypatch, is_intel, rows, is_packed, takes_onednn):
    monkeypatch.setattr(linears, "_is_intel", lambda: is_intel)
    model, states = torch.nn.Sequential(torch.nn.Linear(400, 250)), torch.randn(2, rows // 2, 400)
    model.device = states.device
    packed = linears.pack_weights(model) if is_packed else None
    with linears.with_onednn(model, packed), torch.profiler.profile() as profile:
        product = model(states)
    assert ("mkldnn::_linear_pointwise" in {event.key for event in profile.key_averages()}) == takes_onednn
    torch.testing.assert_close(product, states @ model[0].weight.T + model[0].bias, atol=1e-5, rtol=0)


@pytest.mark.parametrize("vendor", ["GenuineIntel", "AuthenticAMD"])
def test_the_vendor_is_read_as_linux_or_windows_names_it(monkeypatch, tmp_path, vendor):
    monkeypatch.setattr(linears, "CPU_INFO", tmp_path / "cpuinfo")
    monkeypatch.setattr("platform.processor", lambda: f"Family 6 Model 85, {vendor}")
    on_windows = linears._is_intel.__wrapped__()
    monkeypatch.setattr("platform.processor", str)
    linears.CPU_INFO.write_text(f"vendor_id\t: {vendor}\n", "utf-8")
    assert on_windows == linears._is_intel.__wrapped__() == (vendor == "GenuineIntel")


@pytest.mark.skipif(not linears._has_onednn(), reason="needs an x86 CPU")
def test_packed_weights_keep_to_their_memory_and_end_with_their_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(linears, "LARGE", 1)
    model = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32, attention_bias=True)
    room = sum(weight.nbytes for weight in model.model.layers[0].parameters())
    monkeypatch.setattr(linears, "find_host_memory", lambda: room / linears.PACKED_SHARE)
    for _ in range(2):  # as between the rollouts of two training steps
        for weight in model.model.layers[0].self_attn.v_proj.parameters():
            torch.nn.init.normal_(weight)
        with torch.inference_mode():
            batch = decoding.Batch(model, PROMPTS, 0)
            for token in range(20, 26):
                batch.step([token] * 3, [0, 1, 2])
        assert 0 < sum(linear.weight.nbytes for linear in batch._packed) <= room
        for logits, prompt in zip(batch.logits, PROMPTS, strict=True):
            expected = model(torch.tensor([[*prompt, *range(20, 26)]])).logits[0, -1]
            torch.testing.assert_close(logits, expected, atol=1e-4, rtol=0)


@pytest.mark.parametrize("turn", [True, False])
@torch.inference_mode()
def test_the_released_one_token_gives_the_models_own_logits(turn: bool) -> None:
    model, ids = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32), torch.tensor([[5], [9]])
    mask = torch.ones(2, 1, 1, 1, dtype=torch.bool)
    with kv_cache.one_token(model, turn=turn):
        assert ("forward" in vars(model.lm_head)) == turn
        logits = model(ids, attention_mask=mask).logits
    torch.testing.assert_close(logits, model(ids).logits)
