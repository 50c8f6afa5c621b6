"""freeze_layers, by the weights that a run has changed."""

import pytest
import torch
from transformers import AutoModelForCausalLM

from refinery.models.local.head import find_layers
from tests.tiny import tiny_model
from tests.trainers.conftest import gap, weights
from trainers.params import TrainParams
from trainers.train import train


@pytest.mark.parametrize("unpadded", [False, True])
@pytest.mark.parametrize("method", ["sft", "lwf"])
def test_only_the_last_layers_change(job, examples, monkeypatch, method, unpadded):
    monkeypatch.setattr("refinery.models.local.passes.WORK", 0 if unpadded else 1e30)
    anchors = {"prompts": "general", "answers": "stored", "protected_rank": 4, "_extra": {"prompts": examples}}
    before = weights(tiny_model())
    after = weights(train(job(method, freeze_layers=0.5, **(anchors if method == "lwf" else {}))))
    changed = {name for name in before if not torch.equal(before[name], after[name])}
    assert changed == {name for name in before if ".layers.1." in name} != set()


def test_gradient_checkpointing_still_reaches_the_last_layers(job):
    plain, recomputed = (train(job("sft", freeze_layers=0.5, gradient_checkpointing=on)) for on in (False, True))
    assert plain != recomputed and gap(plain, recomputed) < 1e-5 < gap(plain, tiny_model())


@pytest.mark.parametrize("method", ["sft", "raft"])
def test_gradient_checkpointing_does_not_go_back_through_frozen_layers(job, method):
    """RAFT turns checkpointing off for each rollout, and on again."""
    differentiated = set()

    def watch(module, inputs, output):
        if isinstance(module, torch.nn.Linear) and output.requires_grad:
            differentiated.add(module.weight.requires_grad)

    with torch.nn.modules.module.register_module_forward_hook(watch):
        train(job(method, freeze_layers=0.5, gradient_checkpointing=True))
    assert differentiated == {True}


def test_a_long_list_of_experts_is_not_taken_for_the_layers():
    model = AutoModelForCausalLM.from_pretrained(tiny_model())
    model.model.layers[0].experts = torch.nn.ModuleList(torch.nn.Linear(2, 2) for _ in range(64))
    assert find_layers(model) is model.model.layers


def test_lora_is_refused():
    with pytest.raises(ValueError, match="freeze_layers has no effect with lora"):
        TrainParams(freeze_layers=0.5, lora=True)
