"""Packed rows give the loss and the gradients of padded ones, and what cannot pack says so."""

from typing import Any

import pytest
import torch
from pydantic import ValidationError
from transformers import AutoModelForCausalLM

from refinery.models.local.packing import can_pack
from refinery.records import Example
from refinery.spec.catalog import METHODS, module
from tests.tiny import tiny_model
from tests.trainers.conftest import JobMaker
from tests.trainers.test_distill import build
from trainers.job import TrainJob
from trainers.sft.packing import lines_of, unpacked


def test_lines_are_no_longer_than_the_longest_row() -> None:
    assert lines_of([3, 10, 7, 2, 5]) == [[1], [2, 0], [4, 3]]
    assert lines_of([4, 4]) == [[0], [1]]


def first_batch(job: TrainJob) -> tuple[list[Any], int, torch.Tensor, dict[str, torch.Tensor]]:
    """Its rows, its places for tokens, its loss and the gradients."""
    trainer: Any = build(job)[0]
    batch = next(iter(trainer.get_train_dataloader()))
    items = trainer._get_num_items_in_batch([batch], "cpu")
    loss = trainer.compute_loss(trainer.model.train(), batch, num_items_in_batch=items)
    loss.backward()
    gradients = {name: each.grad for name, each in trainer.model.named_parameters() if each.grad is not None}
    return sorted(unpacked(batch)), batch["input_ids"].numel(), loss.detach(), gradients


@pytest.mark.parametrize("method", ["sft", "dft", "gem", "cpt"])
def test_loss_and_gradients_are_those_of_padded_rows(job: JobMaker, method: str) -> None:
    rows = [
        Example(str(place), [{"role": "user", "content": "why?"}], "so", "so it is" + " again" * (place % 4 * 15))
        for place in range(8)
    ]
    params: dict[str, Any] = {"_model": "lab", "_examples": rows, "batch_size": 8}
    (padded, size, loss, expected), (same, less, packed, found) = (
        first_batch(job(method, **params, packing=packing)) for packing in (False, True)
    )
    assert len(same) == 8 and [ids for ids, _ in same] == [ids for ids, _ in padded]
    assert less < 0.7 * size
    torch.testing.assert_close(packed, loss, rtol=1e-5, atol=1e-6)
    assert expected.keys() == found.keys() and len(found) > 10
    largest = max(each.abs().max() for each in expected.values())
    for name, gradient in expected.items():
        assert (found[name] - gradient).abs().max() <= 1e-5 * largest, name


@pytest.mark.parametrize("method", ["raft", "dpo", "grpo"])
def test_methods_that_do_not_pack_say_so(method: str) -> None:
    with pytest.raises(ValidationError, match="packing has no effect on this method"):
        module(METHODS, method).Params(packing=True)


def test_models_that_mix_rows_say_so(job: JobMaker) -> None:
    model: Any = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32)
    assert can_pack(model, [5, 6, 7])
    real = model.base_model.forward
    model.base_model.forward = lambda position_ids=None, **inputs: real(**inputs)  # counts on through the whole line
    assert not can_pack(model, [5, 6, 7])
