"""The output head, which turns hidden states into logits, and reusable buffers for the logits."""

from contextlib import nullcontext
from importlib import import_module
from typing import Any, NamedTuple

import torch
from torch import Tensor

from refinery.errors import UserError


class Room:
    """(n, V) buffers reused across chunks. On a CPU the OS zeroes large new allocations page by page, which for a 152k
    vocabulary takes longer than the softmax written there."""

    def __init__(self) -> None:
        self._kept: dict[str, Tensor] = {}

    def __call__(self, name: str, rows: int, words: int, like: Tensor) -> Tensor:
        """Return an uninitialised (rows, words) buffer with the dtype and device of `like`."""
        kept = self._kept.get(name)
        if kept is None or kept.shape[0] < rows or kept.shape[1] != words or kept.dtype != like.dtype:
            kept = self._kept[name] = like.new_empty(rows, words)
        return kept[:rows]

    def clear(self) -> None:
        self._kept.clear()


class Head(NamedTuple):
    """How hidden states become logits: cap(scale · (h Wᵀ + b)), where cap(x) is softcap · tanh(x / softcap)."""

    weight: Tensor
    """(V, H)"""
    bias: Tensor | None = None
    """(V,)"""
    scale: float = 1.0
    softcap: float | None = None

    def project(self, hidden: Tensor, room: Room | None = None, name: str = "") -> Tensor:
        """(n, V) products before the cap, in float32 at least: bfloat16 logits near 20 would be rounded to eighths. The
        scale is applied to the (n, H) states, since scaling the logits would allocate a tensor of their size. With
        `room`, the product is written to its buffer `name`."""
        states = hidden if self.scale == 1.0 else hidden * self.scale
        if states.is_cuda and states.dtype in (torch.bfloat16, torch.float16):
            product = torch.mm(states, self.weight.t(), out_dtype=torch.float32)
        else:
            wide = torch.promote_types(states.dtype, torch.float32)
            weight, states = self.weight.to(wide), states.to(wide)
            out = None if room is None else room(name, len(states), len(weight), states)
            product = torch.mm(states, weight.t(), out=out)
        return product if self.bias is None else product.add_(self.bias.to(product.dtype), alpha=self.scale)

    def cap(self, product: Tensor) -> Tensor:
        """(n, V) logits."""
        return product if self.softcap is None else self.softcap * torch.tanh(product / self.softcap)

    def at(self, temperature: float) -> tuple["Head", float]:
        """Return (head, remaining divisor) for logits divided by `temperature`. The temperature is folded into the
        head's scale, unless it has a softcap."""
        if self.softcap is not None:
            return self, temperature
        return self._replace(scale=self.scale / temperature), 1.0

    def frozen(self, dtype: torch.dtype) -> "Head":
        """This head without gradient, its weight in `dtype`."""
        bias = None if self.bias is None else self.bias.detach()
        return self._replace(weight=self.weight.detach().to(dtype), bias=bias)


def causal_model(model: Any) -> Any:
    """The transformers model inside a PEFT wrapper, or the model itself."""
    return model.get_base_model() if hasattr(model, "get_base_model") else model  # within, `peft_config` is set too


def head_of(model: Any) -> Head:
    """The model's output head, with its architecture's logit scaling and softcap."""
    model = causal_model(model)
    linear, config = model.get_output_embeddings(), model.config.get_text_config()
    scale = getattr(config, "logit_scale", None) or getattr(config, "lm_head_multiplier", None) or 1.0
    if divisor := getattr(config, "logits_scaling", None):
        scale = scale / divisor
    weight = linear.weight.full_tensor() if hasattr(linear.weight, "full_tensor") else linear.weight  # FSDP's shards
    return Head(weight, getattr(linear, "bias", None), float(scale), getattr(config, "final_logit_softcapping", None))


@torch.no_grad()
def whole_head(model: Any) -> Head:
    """A copy of the head without gradient, for use outside the model's forward pass: ZeRO-3 gathers weights only
    within one. All processes take part."""
    shards = [each for each in causal_model(model).get_output_embeddings().parameters() if hasattr(each, "ds_id")]
    with import_module("deepspeed").zero.GatheredParameters(shards) if shards else nullcontext():
        head = head_of(model)
        return head._replace(weight=head.weight.clone(), bias=None if head.bias is None else head.bias.clone())


@torch.no_grad()
def both_logits(model: Any, ids: list[int]) -> tuple[Tensor, Tensor]:
    """Return the model's own logits for these tokens, and those that `head_of` computes from its last states."""
    tokens = torch.tensor([ids], device=next(model.parameters()).device)
    own = model(input_ids=tokens).logits[0].float()
    states = model.base_model(input_ids=tokens).last_hidden_state[0]
    head = head_of(model).frozen(states.dtype)
    return own, head.cap(head.project(states))


def check_head(model: Any, ids: list[int]) -> None:
    """Raise UserError if `head_of` does not reproduce the model's logits: its architecture transforms them further."""
    own, found = both_logits(model, ids)
    gap = (found - own).abs().max().item()
    if gap > 0.02 * max(1.0, own.abs().max().item()):
        raise UserError(f"{type(model).__name__}: its output head is not a plain linear one, which distillation needs")
