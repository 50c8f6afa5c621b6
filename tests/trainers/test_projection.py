"""Gradient projection, against numpy's SVD and the written-out product."""

import os
from contextlib import nullcontext
from unittest.mock import Mock

import numpy as np
import pytest
import torch
from peft import LoraConfig, get_peft_model
from transformers import AutoModelForCausalLM

from refinery.lab import BASE, items
from refinery.models.local import linears
from refinery.store.store import Store
from tests.trainers import split_processes, together, two_processes
from tests.trainers.conftest import gap
from tests.trainers.test_steering import REMEDIES, UNTIL_LEARNT, WATCHED, ask, read_manifest
from trainers.job import directory
from trainers.methods.lwf import Params
from trainers.sft import projection
from trainers.sft.cached_directions import recall_directions
from trainers.train import train

LAYER = "model.layers.1.self_attn.v_proj"
PAIRS = [([5, 6, 7, 20 + 9 * n], list(range(21 + 9 * n, 29 + 9 * n))) for n in range(12)]
GENERAL = [ask(item["question"], item["target"]) for item in items("lab_spelling")[:40]]
ANCHORED = {"prompts": "g", "answers": "stored", "kl_rows": 2, "_extra": {"prompts": GENERAL}}


@pytest.fixture
def model():
    return AutoModelForCausalLM.from_pretrained(BASE, dtype=torch.float32)


@pytest.mark.parametrize("held", [1024, 30])
def test_the_directions_hold_as_much_of_the_inputs_as_the_exact_ones(model, held, monkeypatch):
    monkeypatch.setattr("refinery.anchors.projection.HELD_TOKENS", held)
    state = torch.get_rng_state()
    basis, inputs = projection.find_directions(model, PAIRS, 16)[LAYER].numpy(), []
    assert torch.equal(state, torch.get_rng_state())
    for number, (prompt, answer) in enumerate(PAIRS):
        hidden = model(torch.tensor([prompt + answer[:-1]]), output_hidden_states=True).hidden_states[1]
        inputs += model.model.layers[1].input_layernorm(hidden)[0, 3 if number else 0 :].tolist()
    best = (np.linalg.svd(inputs, compute_uv=False)[:16] ** 2).sum()
    assert ((inputs @ basis) ** 2).sum() == pytest.approx(best, rel=0.05)
    np.testing.assert_allclose(basis.T @ basis, np.eye(16), atol=1e-4)


def test_three_quarters_of_a_layer_stay_free(model):
    width, rank = projection.find_directions(model, PAIRS, 1000)[LAYER].shape
    assert rank == width // 4


def test_frozen_layers_can_be_skipped_and_the_others_keep_their_directions(model):
    model.model.layers[0].requires_grad_(False)
    every, trained = (projection.find_directions(model, PAIRS, 8, skip_frozen=skips) for skips in (False, True))
    assert set(trained) == {name for name in every if ".layers.0." not in name} != set(every)
    assert torch.equal(trained[LAYER], every[LAYER])


@pytest.mark.parametrize("tokens", [20, 200])
@pytest.mark.parametrize("are_ours", [[False], [True], [True, True], [True, False]])
def test_the_gradient_loses_its_part_along_the_directions(model, monkeypatch, tokens, are_ours):
    def take_gradient():
        model.zero_grad()
        losses = []
        for start, is_ours in enumerate(are_ours):
            with linears.with_onednn(model) if is_ours else nullcontext():
                losses.append(model(ids := torch.arange(start, start + tokens)[None], labels=ids).loss)
        sum(losses).backward()
        return model.get_submodule(LAYER).weight.grad

    monkeypatch.setattr(linears, "LARGE", 1)
    plain, basis = take_gradient(), projection.find_directions(model, PAIRS, 8)[LAYER]
    projection.project_gradients(model, {LAYER: basis})
    monkeypatch.setattr(projection, "project_away", spy := Mock(wraps=projection.project_away))
    torch.testing.assert_close(take_gradient(), plain @ (torch.eye(len(basis)) - basis @ basis.T))
    if all(are_ours) and linears._has_onednn():
        assert [len(call.args[1]) for call in spy.call_args_list] == [min(tokens, len(plain))] * len(are_ours)


@pytest.mark.skipif(not linears._has_onednn(), reason="needs an x86 CPU")
def test_layers_that_read_one_tensor_have_it_projected_once(model, monkeypatch):
    def take_gradients(start):
        model.zero_grad()
        with linears.with_onednn(model):
            model(ids := torch.arange(start, start + 20)[None], labels=ids).loss.backward()
        return {name: model.get_submodule(name).weight.grad for name in directions}

    monkeypatch.setattr(linears, "LARGE", 1)
    directions = projection.find_directions(model, PAIRS, 8)
    plain = [take_gradients(start) for start in (0, 50)]
    projection.project_gradients(model, directions)
    monkeypatch.setattr(projection, "project_away", spy := Mock(wraps=projection.project_away))
    for start, gradients in zip((0, 50), plain, strict=True):
        expected = {name: each - each @ directions[name] @ directions[name].T for name, each in gradients.items()}
        torch.testing.assert_close(take_gradients(start), expected)
    assert spy.call_count == 2 * 4 * model.config.num_hidden_layers


@pytest.mark.slow
def test_the_states_that_come_with_the_directions_give_the_same_divergence(job, tmp_path, monkeypatch):
    monkeypatch.setattr("refinery.anchors.projection.TOKENS", 20)
    keys = {**ANCHORED, "_model": str(BASE), "_examples": REMEDIES, "protected_rank": 4, "learning_rate": 1e-2}
    logged = []
    for work in (1.0, 1e30):
        monkeypatch.setattr("refinery.models.local.passes.WORK", work)
        store = Store(tmp_path / f"{work}.duckdb")
        folder = train(job("lwf", max_steps=4, _out=tmp_path / str(work), _store=store, **keys))
        logged.append([row["value"] for row in store.training_metrics(folder.name) if row["name"] == "kl_loss"])
    assert logged[0][-1] > 1e-3 and logged[0] == pytest.approx(logged[1], rel=1e-2, abs=1e-5)


@pytest.mark.slow
def test_other_rows_take_the_directions_from_the_cache(job, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    measure = Mock(wraps=projection.measure_directions)
    monkeypatch.setattr(projection, "measure_directions", measure)

    def run(out, rows=REMEDIES, rank=4, base="weights:1"):
        keys = {**ANCHORED, "_model": str(BASE), "_base_identity": base, "_examples": rows, "protected_rank": rank}
        return train(job("lwf", max_steps=2, _out=tmp_path / out, **keys)), measure.call_count

    (measured, _), (recalled, calls) = run("first"), run("again")
    assert calls == 1 and gap(measured, recalled) == 0
    assert run("rows", rows=REMEDIES[:8])[1] == 1
    assert run("rank", rank=8)[1] == 2
    assert run("base", base="weights:2")[1] == 3
    assert [run(out, base="checkpoint:1")[1] for out in ("stage", "stage again")] == [4, 5]


def test_the_cache_keeps_what_was_used_last_and_survives_damage(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    folder, measure = tmp_path / "refinery" / "directions", Mock(return_value=({"a": torch.ones(2)}, []))
    for age, name in enumerate("abcd"):
        recall_directions(name, measure)
        os.utime(folder / f"{name}.pt", (age, age))
    recall_directions("a", measure)
    recall_directions("e", measure)
    assert sorted(each.stem for each in folder.iterdir()) == ["a", "c", "d", "e"] and measure.call_count == 5
    for damage in (b"", b"PK\x03\x04 torn", b"other"):
        (folder / "a.pt").write_bytes(damage)
        assert recall_directions("a", measure) == measure.return_value
    monkeypatch.setenv("XDG_CACHE_HOME", str(folder / "a.pt"))  # nothing can be written
    assert recall_directions("a", measure) == measure.return_value


def test_an_adapter_starts_and_stays_blind_to_the_directions(model):
    directions, ids = projection.find_directions(model, PAIRS, 8), torch.arange(200, 220)[None]
    adapted = get_peft_model(model, LoraConfig(target_modules=["v_proj"]))
    projection.project_gradients(model, directions)
    optimiser = torch.optim.SGD(adapted.parameters(), lr=0.1)
    for _ in range(3):
        adapted(ids, labels=ids).loss.backward()
        optimiser.step()
    change = model.get_submodule(LAYER).get_delta_weight("default")
    assert (change @ directions[LAYER]).norm() < 1e-4 * change.norm()


@pytest.mark.slow
def test_a_protected_run_drifts_less(job):
    keys = {**ANCHORED, **WATCHED, "_model": str(BASE), "_examples": REMEDIES, "learning_rate": 1e-3, "mu": 0}
    free, protected = (read_manifest(train(job("lwf", protected_rank=rank, **keys))) for rank in (0, 32))
    assert protected["drift"] < free["drift"] / 2


def test_protection_raises_a_measured_rate_and_is_refused_in_a_repair():
    assert [Params(prompts="g", protected_rank=rank).rate_factor for rank in (0, 8)] == [1, 2.5]
    with pytest.raises(ValueError, match="damage of `init`"):
        Params(prompts="g", protected_rank=8, init="tuned")


@pytest.mark.slow
@pytest.mark.parametrize("work", [two_processes.work, split_processes.work], ids=["ddp", "fsdp"])
def test_the_whole_recipe_ends_alike_in_two_processes(job, tmp_path, work):
    keys = {**ANCHORED, **WATCHED, **UNTIL_LEARNT, "max_steps": 6, "max_drift": 0.15, "protected_rank": 8}
    alone, shared = (job("lwf", learning_rate="auto", _out=tmp_path / name, **keys) for name in "ab")
    for each, how, processes in ((alone, two_processes.work, 1), (shared, work, 2)):
        ended = together.run(how, each, processes)
        assert ended.codes == [0] * processes, ended.said
    assert gap(directory(alone), directory(shared)) < two_processes.STEADY
