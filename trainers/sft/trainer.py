"""TRL's SFTTrainer on tokenised rows, and helpers for the trainers derived from it."""

from collections.abc import Callable
from typing import Any, TypeVar

import torch
from datasets import Dataset
from torch import Tensor
from trl import SFTConfig, SFTTrainer
from trl.models.utils import _ForwardRedirection

from refinery.models.local import passes
from refinery.models.local.head import Head, causal_model, head_of
from trainers.job import Run
from trainers.losses.chunked import told_cross_entropy
from trainers.sft.packing import IGNORED, Packing, check_packing, unpacked
from trainers.watch.loop import Loop


class SupervisedTrainer(Loop, SFTTrainer):
    """Mean cross-entropy over all answer tokens of an optimiser step; the prompt's tokens are masked."""

    cross_entropy = True

    def compute_loss(
        self, model: Any, inputs: dict[str, Any], return_outputs: bool = False, num_items_in_batch: Any = None
    ) -> Any:
        """On a CPU, skip padding and compute logits only for the answers; TRL computes them for every token there."""
        if self._padded(model, inputs) or return_outputs or num_items_in_batch is None:
            return super().compute_loss(model, inputs, return_outputs, num_items_in_batch)
        prompts, answers = [], []
        for ids, labels in unpacked(inputs):
            start = next((place for place in range(1, len(ids)) if labels[place] != IGNORED), len(ids))
            prompts.append(ids[:start])  # at least the first token, which nothing predicts
            answers.append(ids[start:])
        targets = torch.tensor([token for answer in answers for token in answer])
        with self.accelerator.autocast():  # accelerate wraps only the model's own forward pass, which is not called
            hidden = passes.states(model, prompts, answers, [0] * len(prompts), 0)
            loss, entropy, right = told_cross_entropy(hidden, head_of(model), targets, torch.ones(len(targets)))
        self._metrics["train"]["entropy"].append(entropy.mean().item())
        self._metrics["train"]["mean_token_accuracy"].append(right.mean().item())
        return loss.sum() / num_items_in_batch

    def _padded(self, model: Any, inputs: dict[str, Any]) -> bool:
        """Whether to use TRL's padded path: if ours would save no time, or the loss is a different one."""
        alone = self.accelerator.unwrap_model(model) is model  # a wrapper gathers gradients in its own forward pass
        plain = self.args.loss_type == "nll" and not self.aux_loss_enabled and alone
        return not plain or not passes.pays(model, inputs["input_ids"].numel())


Kind = TypeVar("Kind", bound=SupervisedTrainer)


def supervised(run: Run, kind: type[Kind] = SupervisedTrainer, *, whole: bool = False, **options: Any) -> Kind:  # type: ignore[assignment]
    """The trainer of one run; `options` go to SFTConfig. `whole` trains the prompt's tokens too."""
    rows = [
        {"input_ids": row.prompt + row.answer, "labels": ([] if whole else [-100] * len(row.prompt)) + trained}
        for row in run.prepared.rows
        for trained in [row.prompt + row.answer if whole else row.answer]
    ]
    config = SFTConfig(**run.arguments, max_length=None, dataset_kwargs={"skip_prepare_dataset": True}, **options)
    trainer = kind.of(run, args=config, train_dataset=Dataset.from_list(rows))
    if run.job.params.packing:
        check_packing(run.job.name, run.model, rows[0]["input_ids"])
        trainer.data_collator, trainer.packed = Packing(trainer.data_collator), True
    return trainer


TokenLoss = Callable[[Tensor, Head, Tensor], Tensor]
"""Maps (N, H) hidden states, the head and (N,) targets to (N,) losses (trainers/losses/targets.py)."""


class TokenLossTrainer(SupervisedTrainer):
    """Averages a custom loss over all answer tokens. It works from hidden states, so a batch's logits are never all in
    memory. Set `token_loss` before training."""

    cross_entropy = False
    token_loss: TokenLoss

    def compute_loss(
        self, model: Any, inputs: dict[str, Any], return_outputs: bool = False, num_items_in_batch: Any = None
    ) -> Tensor:
        """`model` may be wrapped (DDP, FSDP): the call goes through its forward pass, where gradients are hooked."""
        inner = self.accelerator.unwrap_model(model)
        losses = _ForwardRedirection()(model, inner, self._token_losses, inner, inputs)
        tokens = len(losses) if num_items_in_batch is None else num_items_in_batch
        loss = losses.sum() / torch.as_tensor(tokens, device=losses.device).clamp(min=1)
        return loss * self.accelerator.num_processes if num_items_in_batch is not None else loss

    def _token_losses(self, model: Any, inputs: dict[str, Any]) -> Tensor:
        targets = inputs["labels"][:, 1:]
        trained = targets != IGNORED
        with self.accelerator.autocast():
            backbone = causal_model(model).base_model
            made = backbone(**{name: value for name, value in inputs.items() if name != "labels"}, use_cache=False)
            return self.token_loss(made.last_hidden_state[:, :-1][trained], head_of(model), targets[trained])
