"""The method dpo against TRL's own trainer on the same pairs, an interruption, and pairs that a rule has judged."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import torch
from datasets import Dataset
from transformers import AutoModelForCausalLM, AutoTokenizer
from trl import DPOConfig, DPOTrainer

from refinery.errors import UserError
from refinery.records import Example
from refinery.store.store import Store
from tests.tiny import tiny_model
from tests.trainers.conftest import JobMaker, gap, make_examples
from tests.trainers.test_distill import build
from tests.trainers.test_distill_trl import trained
from tests.trainers.test_train import Killed, killer, manifest
from trainers.data import order
from trainers.job import fingerprint
from trainers.train import train
from trainers.weights.lora import build_lora_config

STEPS, BATCH = 6, 4
SETTINGS = {"max_steps": STEPS, "epochs": 9, "batch_size": BATCH, "learning_rate": 1e-3, "warmup_ratio": 0.1}


@pytest.fixture
def examples() -> list[Example]:
    return [replace(each, meta={"rejected": f"no, {each.question}"}) for each in make_examples(10)]


@pytest.mark.slow
@pytest.mark.parametrize(("loss", "lora"), [("sigmoid", None), ("ipo", None), ("sigmoid", {"rank": 4})])
def test_the_steps_of_trl_itself(job: JobMaker, examples: list[Example], tmp_path: Path, loss: str, lora: Any) -> None:
    one = job("dpo", **SETTINGS, beta=0.3, loss=loss, lora=lora, micro_batch_size=2)
    ours, _ = build(one)
    losses = trained(ours)
    data = [
        {
            "prompt": examples[place].prompt,
            "chosen": [{"role": "assistant", "content": examples[place].response}],
            "rejected": [{"role": "assistant", "content": examples[place].meta["rejected"]}],
        }
        for place in order(len(examples), STEPS * BATCH, one.seed)
    ]
    config = DPOConfig(
        str(tmp_path / "trl"), beta=0.3, loss_type=[loss], max_steps=STEPS, per_device_train_batch_size=BATCH,
        learning_rate=1e-3, weight_decay=0.01, lr_scheduler_type="cosine", warmup_steps=0.1, max_grad_norm=1.0,
        bf16=False, use_cpu=True, gradient_checkpointing=False, seed=one.seed, logging_steps=1, report_to=[],
        disable_tqdm=True, save_strategy="no",
    )  # fmt: skip

    class InOrder(DPOTrainer):
        def _get_train_sampler(self, dataset: Any = None) -> Any:
            return range(len(data))

    theirs = InOrder(
        model=AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32), args=config,
        train_dataset=Dataset.from_list(data), processing_class=AutoTokenizer.from_pretrained(tiny_model()),
        peft_config=build_lora_config(one),
    )  # fmt: skip
    assert len(losses) == STEPS and losses == pytest.approx(trained(theirs), rel=1e-4, abs=2e-5)
    found, expected = ours.model.state_dict(), theirs.model.state_dict()
    assert found.keys() == expected.keys()
    assert max((found[name] - expected[name]).abs().max().item() for name in expected) < 2e-4  # of steps of 1e-3


def test_an_interrupted_training_ends_with_the_same_weights(job: JobMaker, tmp_path: Path) -> None:
    settings = {**SETTINGS, "save_every": 2}
    whole = train(job("dpo", **settings, _out=tmp_path / "whole"))
    store = Store(tmp_path / "store.duckdb")
    one = job("dpo", **settings, _store=store)
    with pytest.raises(Killed):
        train(one, killer(5))
    resumed = train(one)
    assert manifest(resumed)["resumed_at_step"] == 4
    assert gap(whole, resumed) == 0.0 and gap(resumed, tiny_model()) > 1e-4
    logged = {row["name"]: row["value"] for row in store.training_metrics(fingerprint(one)) if row["step"] == STEPS}
    assert logged["reward/margin"] == pytest.approx(logged["reward/chosen"] - logged["reward/rejected"], abs=1e-5)
    assert logged["reward/margin"] > 0 and 0 <= logged["reward/accuracy"] <= 1


def test_rows_without_a_pair_are_counted_or_refused(job: JobMaker, examples: list[Example]) -> None:
    alone = [replace(each, meta={}) for each in examples]
    long = replace(examples[1], meta={"rejected": "no " * 400})
    done = manifest(train(job("dpo", **SETTINGS, max_length=200, _examples=[alone[0], long, *examples[2:]])))
    assert done["rows_trained"] == 8 and done["rows_dropped"] == {"no_rejected": 1, "too_long": 1}
    with pytest.raises(UserError, match=r"no preference pairs to train on \(no_rejected 10\)"):
        train(job("dpo", **SETTINGS, _examples=alone))
