"""Check TRL's fused LM head against the model, and replace it where it is wrong.

TRL's SFT, DPO and GRPO trainers get per-token log-probabilities from `model(..., fused_lm_head=True)`, which computes
them and the router loss from the backbone's outputs. That assumes where the backbone is, how logits are scaled and how
experts are counted.
"""

from collections.abc import Callable
from functools import partial, wraps
from types import MethodType
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor
from trl.trainer.utils import FusedCausalLMOutput

from refinery.models.local.fast_paths import Check, Probe, passes_check
from refinery.models.local.head import causal_model
from refinery.models.local.kv_cache import rope_switch
from trainers.job import Run
from trainers.processes import split
from trainers.sft.packing import IGNORED

PER_TOKEN = ("log_probs", "entropy", "mean_logits", "is_top1", "label_mask")
"""The fields of TRL's output that have the shape (rows, tokens - 1)."""

OF_THE_HEAD = ("labels", "router_aux_loss_coef", "support_ids")
"""The inputs that TRL's head keeps from the model."""

Forward = Callable[..., Any]


def adapt_trainer(trainer: Any, run: Run) -> None:
    """Make a trainer's loss that of the model's plain forward pass; call it before training. Notes the path taken."""
    if not hasattr(trainer, "aux_loss_enabled"):  # distillation has its own loss
        return
    model, temperature = causal_model(trainer.model), getattr(trainer, "temperature", 1.0)
    if trainer.aux_loss_enabled:  # the trainer also asks in each call, and generation fails with this switch on
        model.config.get_text_config().output_router_logits = False
        has_loss = _is_fused_right(model, temperature, router_loss=True, warn=False) or passes_check(
            model, "router_loss", Check(_has_router_loss, "training without it"), warn=False
        )
        trainer.aux_loss_enabled = has_loss
    fused = _is_fused_right(model, temperature, router_loss=trainer.aux_loss_enabled)
    run.notes["fast_paths"] = {**run.notes.get("fast_paths", {}), "trl_fused_head": fused}
    reference = getattr(trainer, "ref_model", None)
    for each in (model, *([] if reference is None else [trainer.accelerator.unwrap_model(reference)])):
        if not fused:
            _replace_fused(each, lambda forward, inputs: _from_logits(forward, inputs, temperature))
        if rope_switch(model) < torch.inf and not split(trainer.accelerator):  # shards need equally many passes
            _replace_fused(each, lambda forward, inputs: _by_row(forward, inputs, rope_switch(model)))


def _is_fused_right(model: Any, temperature: float, *, router_loss: bool, warn: bool = True) -> bool:
    """TRL builds the temperature into the head, so each has a verdict of its own."""
    path = "trl_fused_head" + "_with_router_loss" * router_loss + f"_at_{temperature:g}" * (temperature != 1)
    agrees = partial(_fused_agrees, temperature=temperature, router_loss=router_loss)
    return passes_check(model, path, Check(agrees, "using the model's full logits, with more memory,"), warn=warn)


def _fused_agrees(probe: Probe, temperature: float, router_loss: bool) -> bool:
    ids = torch.tensor(probe.rows[1:2], device=probe.device)
    options = {"output_router_logits": True} if router_loss else {}
    output = probe.model(input_ids=ids, labels=ids, fused_lm_head=True, **options)
    expected = _from_logits(probe.model, {"input_ids": ids, "labels": ids}, temperature)
    assert expected.log_probs is not None
    return probe.agrees(output.log_probs, expected.log_probs) and (not router_loss or _is_router_loss(output.aux_loss))


def _has_router_loss(probe: Probe) -> bool:
    ids = torch.tensor(probe.rows[1:2], device=probe.device)
    return _is_router_loss(probe.model(input_ids=ids, output_router_logits=True).aux_loss)


def _is_router_loss(value: Any) -> bool:
    """A model of such a family that has no experts gives 0, and would take the slower padded path for nothing."""
    return torch.is_tensor(value) and bool(value != 0)


def _replace_fused(model: Any, compute: Callable[[Forward, dict[str, Any]], Any]) -> None:
    """Send the model's calls with `fused_lm_head=True` to `compute(previous forward, inputs)`."""
    previous = model.forward

    @wraps(type(model).forward)  # `generate` reads the signature
    def forward(self: Any, *args: Any, fused_lm_head: bool = False, **inputs: Any) -> Any:
        return compute(previous, inputs) if fused_lm_head else previous(*args, **inputs)

    model.forward = MethodType(forward, model)


def _from_logits(forward: Forward, inputs: dict[str, Any], temperature: float) -> FusedCausalLMOutput:
    """What the fused head returns, from the model's own logits and router loss."""
    output = forward(**{key: value for key, value in inputs.items() if key not in OF_THE_HEAD} | {"use_cache": False})
    targets = inputs["labels"][:, 1:]
    mask = targets != IGNORED
    logits, targets = output.logits[:, :-1][mask].float() / temperature, targets[mask]
    log_p = logits.log_softmax(-1)
    log_probs = log_p.gather(-1, targets[:, None])[:, 0]
    if "support_ids" in inputs:  # the candidates that vLLM sampled each token from, padded with -1
        support = inputs["support_ids"][:, 1:][mask]
        among = log_p.gather(-1, support.clamp(min=0)).masked_fill(support < 0, torch.finfo(log_p.dtype).min)
        log_probs = log_probs - among.logsumexp(-1).masked_fill((support < 0).all(-1), 0)

    def spread(values: Tensor) -> Tensor:
        return values.new_zeros(mask.shape).masked_scatter(mask, values)

    return FusedCausalLMOutput(
        log_probs=spread(log_probs),
        entropy=spread(-(log_p.exp() * log_p.clamp(min=torch.finfo(log_p.dtype).min)).sum(-1)),
        mean_logits=spread(logits.detach().mean(-1)),
        is_top1=spread(logits.argmax(-1) == targets),
        label_mask=mask,
        aux_loss=getattr(output, "aux_loss", None),
    )


def _by_row(forward: Forward, inputs: dict[str, Any], switch: float) -> Any:
    """Run each row alone and without padding if the batch is wider than the model's rope switch."""
    width = inputs["input_ids"].shape[1]
    if width <= switch:
        return forward(**inputs, fused_lm_head=True)
    outputs, margins = [], []
    for row, mask in enumerate(inputs["attention_mask"].tolist()):
        start, end = mask.index(1), width - mask[::-1].index(1)
        alone = {
            key: value[row : row + 1, start:end] if torch.is_tensor(value) else value for key, value in inputs.items()
        }
        outputs.append(forward(**alone, fused_lm_head=True))
        margins.append((start, width - end))
    fields = {
        name: torch.cat([F.pad(output[name], margin) for output, margin in zip(outputs, margins, strict=True)])
        for name in PER_TOKEN
        if name in outputs[0]
    }
    router_losses = [output.aux_loss for output in outputs if torch.is_tensor(output.aux_loss)]
    return FusedCausalLMOutput(**fields, aux_loss=torch.stack(router_losses).mean() if router_losses else None)
