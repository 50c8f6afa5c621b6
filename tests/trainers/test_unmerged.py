"""`lora: {merge: false}`: a checkpoint is an adapter, and the delivered folder equals the merged checkpoint."""

import pytest
import torch
from safetensors.torch import save_file
from transformers import AutoModelForCausalLM

from tests.tiny import make_tiny_model
from tests.trainers.conftest import JobMaker, weights
from trainers.named_paths import deliver_checkpoint, read_delivered
from trainers.train import train

IDS = torch.tensor([[5, 6, 7, 8]])


def logits(folder):
    return AutoModelForCausalLM.from_pretrained(folder)(IDS).logits


@pytest.mark.slow
@pytest.mark.parametrize("method", ["sft", "wise_ft"])
def test_the_adapter_and_what_is_delivered_equal_the_merged_checkpoint(job: JobMaker, tmp_path, method):
    merged, alone, other = (
        job(method, max_steps=steps, learning_rate=1e-2, lora={"rank": 2, "merge": merge})
        for merge, steps in ((True, 3), (False, 3), (False, 1))
    )
    expected, checkpoint = logits(train(merged)), train(alone)
    assert not list(checkpoint.glob("model*.safetensors")) and not torch.allclose(expected, logits(alone.model))
    torch.testing.assert_close(logits(checkpoint), expected, atol=1e-4, rtol=1e-4)
    assert len({file.stat().st_mode for file in checkpoint.rglob("*.*")}) == 1
    deliver_checkpoint(train(other), tmp_path / "model", base=alone.base)
    deliver_checkpoint(checkpoint, tmp_path / "model", base=alone.base)
    assert not (tmp_path / "model/adapter_config.json").exists() and (tmp_path / "model/adapter").is_dir()
    torch.testing.assert_close(logits(tmp_path / "model"), expected, atol=1e-4, rtol=1e-4)


@pytest.mark.parametrize(("dtype", "warns"), [("bfloat16", True), ("float16", False)])
def test_delivery_measures_what_rounding_leaves_of_the_adapter(job: JobMaker, tmp_path, caplog, capfd, dtype, warns):
    base = make_tiny_model(tmp_path / "base")
    before = {name: each.bfloat16().float() for name, each in weights(base).items()}
    save_file(before, base / "model.safetensors", {"format": "pt"})
    params = {"_model": str(base), "learning_rate": 3e-4}
    exact, alone = train(job("sft", lora=True, **params)), job("sft", lora={"merge": False}, save_dtype=dtype, **params)
    capfd.readouterr()
    deliver_checkpoint(train(alone), folder := tmp_path / "model", base=alone.base)
    update, left = (torch.cat([(weights(f)[n].float() - before[n]).flatten() for n in before]) for f in (exact, folder))
    assert read_delivered(folder)["update_kept"] == pytest.approx(float(left @ update / (update @ update)), abs=0.03)
    assert {each.dtype for each in weights(folder).values()} == {getattr(torch, dtype)}
    assert (f"serve {folder / 'adapter'}" in caplog.text) == warns and "shards" not in capfd.readouterr().err


def test_an_adapter_on_other_full_weights_is_merged(job: JobMaker):
    tuned = train(job("sft", max_steps=1))
    folder = train(job("sft", max_steps=1, init=str(tuned), lora={"merge": False}))
    assert (folder / "model.safetensors").is_file() and not (folder / "adapter_config.json").exists()
