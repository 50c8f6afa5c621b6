"""TRL's SFTTrainer on tokenised rows, and helpers for the trainers derived from it."""

import logging
from collections.abc import Callable, Sequence
from typing import Any

import torch
from datasets import Dataset
from torch import Tensor
from trl import SFTConfig, SFTTrainer
from trl.models.utils import _ForwardRedirection

from refinery.models.local import fast_paths, passes
from refinery.models.local.head import Head, backbone, causal_model, check_head, head_of
from refinery.models.local.kv_cache import rope_switch
from refinery.models.local.packing import Pair, states
from trainers.job import Run
from trainers.losses.chunked import HeadGradient, told_cross_entropy
from trainers.processes import split
from trainers.sft.packing import IGNORED, Packing, unpacked
from trainers.watch.loop import Loop


class SupervisedTrainer(Loop, SFTTrainer):
    """Mean cross-entropy over all answer tokens of an optimiser step; the prompt's tokens are masked."""

    cross_entropy = True

    def __init__(self, **options: Any):
        """Have transformers count a step's tokens for every model. It does not where the model's own loss could not use
        the count (Gemma 4), and micro-batches are then averaged as means of means; but the loss here is not the
        model's."""
        super().__init__(**options)
        self.model_accepts_loss_kwargs = self._loss_shifts_labels = True

    def compute_loss(
        self, model: Any, inputs: dict[str, Any], return_outputs: bool = False, num_items_in_batch: Any = None
    ) -> Any:
        """On a CPU, skip padding and compute logits only for the answers; TRL computes them for every token there."""
        if self._padded(model, inputs) or return_outputs or num_items_in_batch is None:
            return super().compute_loss(model, inputs, return_outputs, num_items_in_batch)
        return self._unpadded_loss(model, inputs, num_items_in_batch)[0]

    def _unpadded_loss(
        self,
        model: Any,
        inputs: dict[str, Any],
        num_items_in_batch: Any,
        others: Sequence[Pair] = (),
        shared: HeadGradient | None = None,
    ) -> tuple[Tensor, Tensor]:
        """Return the loss, and the hidden states of `others` from the same pass: a second one would write another
        gradient of all weights. In `shared`, a token has the scale 1."""
        pairs = _pairs(inputs)
        targets = torch.tensor([token for _, answer in pairs for token in answer])
        with self.accelerator.autocast():  # accelerate wraps only the model's own forward pass, which is not called
            hidden, of_others = states_unpadded(model, [*pairs, *others]).tensor_split([len(targets)])
            loss, entropy, right = told_cross_entropy(hidden, head_of(model), targets, torch.ones(len(targets)), shared)
        self._metrics["train"]["entropy"].append(entropy.mean().item())
        self._metrics["train"]["mean_token_accuracy"].append(right.mean().item())
        return loss.sum() / num_items_in_batch, of_others

    def _padded(self, model: Any, inputs: dict[str, Any]) -> bool:
        """Whether to use TRL's padded path: if ours would save no time, or the loss is a different one."""
        alone = self.accelerator.unwrap_model(model) is model  # a wrapper gathers gradients in its own forward pass
        plain = self.args.loss_type == "nll" and not self.aux_loss_enabled and alone
        return not (
            plain and passes.pays(model, inputs["input_ids"].numel()) and fast_paths.allows(model, "chunked_logits")
        )


def states_unpadded(model: Any, pairs: Sequence[Pair]) -> Tensor:
    prompts, answers = zip(*pairs, strict=True)
    share = fast_paths.allows(model, "shared_prefixes")
    return passes.states(model, prompts, answers, [0] * len(pairs), 0, share_prefix=share)


def _pairs(inputs: dict[str, Any]) -> list[Pair]:
    """Return a batch's rows as (prompt, answer). A prompt has at least the first token, which nothing predicts."""
    pairs = []
    for ids, labels in unpacked(inputs):
        start = next((place for place in range(1, len(ids)) if labels[place] != IGNORED), len(ids))
        pairs.append((ids[:start], ids[start:]))
    return pairs


def _can_pack(run: Run) -> bool:
    fits = max(row.tokens for row in run.prepared.rows) <= rope_switch(run.model)
    if not fits:
        logging.getLogger("refinery").warning(
            "rows past the model's rope switch cannot be packed; padding them instead"
        )
    return fits and fast_paths.allows(run.model, "packing")


def supervised[Kind: SupervisedTrainer](
    run: Run,
    kind: type[Kind] = SupervisedTrainer,  # type: ignore[assignment]
    *,
    whole: bool = False,
    **options: Any,
) -> Kind:
    """The trainer of one run; `options` go to SFTConfig. `whole` trains the prompt's tokens too."""
    rows = [
        {"input_ids": row.prompt + row.answer, "labels": ([] if whole else [-100] * len(row.prompt)) + trained}
        for row in run.prepared.rows
        for trained in [row.prompt + row.answer if whole else row.answer]
    ]
    config = SFTConfig(**run.arguments, max_length=None, dataset_kwargs={"skip_prepare_dataset": True}, **options)
    if issubclass(kind, TokenLossTrainer):
        check_head(run.model, rows[0]["input_ids"])
    packs = run.job.params.packing and _can_pack(run)
    trainer = kind.of(run, args=config, train_dataset=Dataset.from_list(rows))
    if run.job.params.packing:
        trainer.packed = True
        run.notes["fast_paths"] = {**run.notes.get("fast_paths", {}), "packing": packs}
    if packs:
        trainer.data_collator = Packing(trainer.data_collator)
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
            if inputs["input_ids"].shape[1] > rope_switch(causal_model(model)) and not split(self.accelerator):
                hidden, targets = states(model, _pairs(inputs), 0)
                return self.token_loss(hidden, head_of(model), targets)
            made = backbone(model)(
                **{name: value for name, value in inputs.items() if name != "labels"}, use_cache=False
            )
            return self.token_loss(made.last_hidden_state[:, :-1][trained], head_of(model), targets[trained])
