"""Distillation along rollouts against TRL's own trainer: the same rollouts, losses and weights, step after step."""

from pathlib import Path
from typing import Any

import pytest
import torch
from datasets import Dataset
from transformers import AutoModelForCausalLM, AutoTokenizer, TrainerCallback
from trl import DistillationConfig, DistillationTrainer

from tests.tiny import tiny_model
from tests.trainers.conftest import JobMaker
from tests.trainers.test_distill import build
from trainers.data import order, prepare

STEPS, BATCH = 20, 4


def teacher() -> Any:
    """Another model than the student's first: it has something to say."""
    model = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32)
    noise = torch.Generator().manual_seed(5)
    with torch.no_grad():
        for parameter in model.parameters():
            parameter.add_(0.05 * torch.randn(parameter.shape, generator=noise))
    return model


class Listen(TrainerCallback):
    def __init__(self) -> None:
        self.losses: list[float] = []

    def on_log(self, args: Any, state: Any, control: Any, logs: Any = None, **_: Any) -> None:
        self.losses.extend([logs["loss"]] if "loss" in logs else [])


def trained(trainer: Any) -> list[float]:
    """The loss of every step."""
    heard = Listen()
    trainer.callback_handler.callbacks.insert(0, heard)
    trainer.train()
    return heard.losses


@pytest.mark.slow
@pytest.mark.parametrize(("divergence", "beta"), [("forward", 0.0), ("jsd", 0.5), ("reverse", 1.0)])
def test_twenty_steps_of_trl_itself(job: JobMaker, tmp_path: Path, divergence: str, beta: float) -> None:
    one = job(
        "opd", divergence=divergence, estimator="analytic", reduction="tokens", max_completion_length=8, epochs=9,
        max_steps=STEPS, batch_size=BATCH, learning_rate=1e-3, weight_decay=0.01, warmup_ratio=0.1,
    )  # fmt: skip
    ours, _ = build(one)
    ours.teacher.frozen.load_state_dict(teacher().state_dict())
    spoken: list[list[list[int]]] = []
    speak = ours._generate_single_turn
    ours._generate_single_turn = lambda *given, **named: spoken.append(speak(*given, **named)) or spoken[-1]
    losses = trained(ours)
    tokenizer = AutoTokenizer.from_pretrained(tiny_model())
    rows = prepare(one.examples, tokenizer, max_length=1024).rows
    asked = {example.id: example.prompt for example in one.examples}
    data = [{"prompt": asked[rows[place].id]} for place in order(len(rows), STEPS * BATCH, one.seed)]
    config = DistillationConfig(
        str(tmp_path / "trl"), beta=beta, temperature=1.0, max_completion_length=8, top_k=0, max_steps=STEPS,
        per_device_train_batch_size=BATCH, learning_rate=1e-3, weight_decay=0.01, lr_scheduler_type="cosine",
        warmup_steps=0.1, max_grad_norm=1.0, bf16=False, use_cpu=True, gradient_checkpointing=False, seed=one.seed,
        logging_steps=1, report_to=[], disable_tqdm=True, save_strategy="no", disable_dropout=False,
    )  # fmt: skip

    class InOrder(DistillationTrainer):
        def _get_train_sampler(self, dataset: Any = None) -> Any:
            return range(len(data))

        def _generate_single_turn(self, *given: Any, **named: Any) -> Any:
            return spoken[self.state.global_step]

    student = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32)
    theirs = InOrder(
        model=student, teacher_model=teacher(), args=config, train_dataset=Dataset.from_list(data),
        processing_class=tokenizer,
    )  # fmt: skip
    assert len(losses) == STEPS and losses == pytest.approx(trained(theirs), abs=2e-5)
    found, expected = ours.model.state_dict(), theirs.model.state_dict()
    assert max((found[name] - expected[name]).abs().max().item() for name in expected) < 2e-4  # of steps of 1e-3
