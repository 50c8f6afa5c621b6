"""Training from weights that were fine-tuned elsewhere, and replay of answers that the token limit ended."""

import asyncio
from dataclasses import replace

import pytest
import torch
from transformers import AutoModelForCausalLM, AutoTokenizer

from refinery.models.interface import Reply
from refinery.models.local import passes
from refinery.ops import generate
from refinery.records import Example
from refinery.store.store import Store
from tests.ops.conftest import FakeContext
from tests.tiny import tiny_model
from tests.trainers.conftest import weights
from trainers.data import prepare
from trainers.job import fingerprint
from trainers.train import train

GENERAL = [Example("g", [{"role": "user", "content": "say apple"}], "", "apple and bread")]


@pytest.mark.parametrize("lora", [None, {}], ids=["weights", "adapter"])
def test_wise_ft_interpolates_with_init_and_trains_nothing(job, lora):
    tuned = train(job("sft", lora=lora))
    init = tuned if lora is None else tuned / "adapter"
    folder = train(job("wise_ft", init=str(init), coefficient=0.25, _init_identity="tuned"))
    base, after = weights(tiny_model()), weights(tuned)
    assert any(not torch.equal(after[name], base[name]) for name in base)
    for name, value in weights(folder).items():
        torch.testing.assert_close(value, 0.75 * base[name] + 0.25 * after[name])
    assert len(list(folder.parent.iterdir())) == 2 and not (folder / "state").exists()


@pytest.mark.parametrize("work", [1.0, 1e30], ids=["unpadded", "padded"])
@pytest.mark.parametrize("lora", [None, {}], ids=["full", "lora"])
def test_lwf_from_init_measures_the_divergence_from_the_base(job, tmp_path, monkeypatch, lora, work):
    tuned, store = train(job("sft")), Store(tmp_path / "store.duckdb")
    monkeypatch.setattr(passes, "WORK", work)
    anchor = {"prompts": "general", "answers": "stored", "kl_rows": 2, "_extra": {"prompts": GENERAL}}
    folder = train(job("lwf", init=str(tuned), lora=lora, _init_identity="tuned", _store=store, **anchor))
    logged = [row["value"] for row in store.training_metrics(folder.name) if row["name"] == "kl_loss"]

    (row,) = prepare(GENERAL, AutoTokenizer.from_pretrained(tiny_model()), max_length=64).rows
    ids = torch.tensor([row.prompt + row.answer])
    base, start = (
        AutoModelForCausalLM.from_pretrained(place)(ids).logits[0, len(row.prompt) - 1 : -1].log_softmax(-1)
        for place in (tiny_model(), tuned)
    )
    assert logged[0] == pytest.approx((base.exp() * (base - start)).sum(-1).mean().item(), rel=1e-3)
    assert logged[0] > 0.01


@pytest.mark.slow
def test_lwf_from_an_adapter_in_four_bits_saves_merged_weights(job):
    tuned = train(job("sft", lora={}))
    anchor = {"prompts": "general", "answers": "stored", "_extra": {"prompts": GENERAL}, "_init_identity": "tuned"}
    folder = train(job("lwf", init=str(tuned / "adapter"), lora={"bits": 4}, learning_rate=1e-6, **anchor))
    for name, value in weights(tuned).items():
        torch.testing.assert_close(weights(folder)[name], value, atol=1e-4, rtol=0)


@pytest.mark.slow
def test_lwf_has_the_same_divergence_with_recalled_states_over_several_passes(job, tmp_path, monkeypatch):
    """From tuned weights: at a divergence of 0, Adam would blow its rounding up to whole steps."""
    general = [replace(GENERAL[0], id=str(n), response="apple " * (n + 1) + "bread") for n in range(3)]
    anchor = {"prompts": "general", "answers": "stored", "kl_rows": 2, "_extra": {"prompts": general}}
    tuned, store, logged = str(train(job("sft"))), Store(tmp_path / "store.duckdb"), []
    for work in (1.0, 1e30):
        monkeypatch.setattr(passes, "WORK", work)
        start = {"init": tuned, "_init_identity": str(work), "_store": store}
        folder = train(job("lwf", max_steps=6, learning_rate=1e-3, **start, **anchor))
        logged.append([row["value"] for row in store.training_metrics(folder.name) if row["name"] == "kl_loss"])
    assert len(logged[0]) == 6 and logged[0] == pytest.approx(logged[1], rel=1e-3)


def test_an_unfinished_answer_can_be_dropped_without_counting_as_a_failure():
    context = FakeContext(lambda *_: Reply("one two three", "length", 5, 3))
    outcome = asyncio.run(generate.apply(GENERAL[0], generate.Params(cut_off="drop", max_tokens=3), context))
    assert (outcome.action, outcome.reason, outcome.failed) == ("dropped", "unfinished", False)


def test_init_is_known_by_its_weights_and_not_by_its_path(job):
    first, moved, other = (
        fingerprint(job("sft", init=path, _init_identity=identity))
        for path, identity in (("a", "1"), ("b", "1"), ("a", "2"))
    )
    assert first == moved and len({first, other, fingerprint(job("sft"))}) == 3


@pytest.mark.parametrize("finish", ["stop", "length"])
def test_an_unfinished_answer_is_trained_without_an_end_token(finish):
    context = FakeContext(lambda *_: Reply("one two three", finish, 5, 3))
    outcome = asyncio.run(generate.apply(GENERAL[0], generate.Params(cut_off="keep", max_tokens=3), context))
    tokenizer = AutoTokenizer.from_pretrained(tiny_model())
    prepared = prepare([outcome.example], tokenizer, max_length=64)
    end = [prepared.ending.token_id] if finish == "stop" else []
    assert prepared.rows[0].answer == tokenizer("one two three", add_special_tokens=False)["input_ids"] + end
    assert not outcome.failed
