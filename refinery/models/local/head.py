"""The output head, which turns hidden states into logits, and reusable buffers for the logits."""

import math
import re
from contextlib import nullcontext
from importlib import import_module
from typing import Any, NamedTuple

import torch
from torch import Tensor

from refinery.errors import UserError
from refinery.models.local.linears import is_faster_in_onednn, multiply

SCALES = {"logit_scale": 1, "output_multiplier": 1, "lm_head_multiplier": 1, "logits_scaling": -1}
"""Configuration keys that scale the logits, each with its usual exponent: Granite divides by `logits_scaling`."""
SCALING = "logit|scal|multiplier"
"""Matches the other keys that may do so."""
SOFTCAPS = ("final_logit_softcapping", "logits_soft_cap", "output_logit_soft_cap")

_measured_scales: dict[type, dict[str, int]] = {}
"""Replaces SCALES for the configuration classes on which `fit_head` measured another rule."""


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
        `room`, the product may be written to its buffer `name`."""
        states = hidden if self.scale == 1.0 else hidden * self.scale
        if states.is_cuda and states.dtype in (torch.bfloat16, torch.float16):
            product = torch.mm(states, self.weight.t(), out_dtype=torch.float32)
        else:
            wide = torch.promote_types(states.dtype, torch.float32)
            weight, states = self.weight.to(wide), states.to(wide)
            if room is None or is_faster_in_onednn(states, weight):
                product = multiply(states, weight)
            else:
                product = torch.mm(states, weight.t(), out=room(name, len(states), len(weight), states))
        return product if self.bias is None else product.add_(self.bias.to(product.dtype), alpha=self.scale)

    def cap(self, product: Tensor) -> Tensor:
        """(n, V) logits."""
        return product if self.softcap is None else self.softcap * torch.tanh(product / self.softcap)

    def at(self, temperature: float) -> tuple[Head, float]:
        """Return (head, remaining divisor) for logits divided by `temperature`. The temperature is folded into the
        head's scale, unless it has a softcap."""
        if self.softcap is not None:
            return self, temperature
        return self._replace(scale=self.scale / temperature), 1.0

    def frozen(self, dtype: torch.dtype) -> Head:
        """This head without gradient, its weight in `dtype`."""
        bias = None if self.bias is None else self.bias.detach()
        return self._replace(weight=self.weight.detach().to(dtype), bias=bias)


def causal_model(model: Any) -> Any:
    """The transformers model inside a PEFT wrapper, or the model itself."""
    return model.get_base_model() if hasattr(model, "get_base_model") else model  # within, `peft_config` is set too


def backbone(model: Any) -> Any:
    """The module that turns token ids into the last hidden states."""
    inner = causal_model(model)
    if inner.base_model is not inner:
        return inner.base_model
    decoder = inner.get_decoder()  # Llama 4 has no `base_model`, and its decoder still holds the head
    return getattr(decoder, "model", decoder)


def other_modalities(model: Any) -> dict[str, Any]:
    """The modules beside the language model and its head, by name: vision and audio towers, and their projectors."""
    inner = causal_model(model)
    if inner.config.get_text_config() is inner.config:
        return {}
    names = {module: name for name, module in inner.named_modules()}
    decoder, head = names[inner.get_decoder()], names[inner.get_output_embeddings()]
    parents = {name.rsplit(".", depth)[0] for name in (decoder, head) for depth in range(1, name.count(".") + 1)}
    parents = {each for each in ("", *parents) if not f"{each}.".startswith(f"{decoder}.")}
    return {
        name: module
        for module, name in names.items()
        if decoder and name.rpartition(".")[0] in parents and name not in {decoder, head, *parents}
    }


def find_layers(model: Any) -> Any:
    """Return the decoder's stack with the most weights. The experts of one layer may be a longer one."""
    stacks = (each for each in causal_model(model).get_decoder().modules() if isinstance(each, torch.nn.ModuleList))
    return max(stacks, key=lambda stack: len([*stack.parameters()]))


def head_of(model: Any) -> Head:
    """The model's output head, with its architecture's logit scaling and softcap."""
    model = causal_model(model)
    linear, config = model.get_output_embeddings(), model.config.get_text_config()
    exponents = _measured_scales.get(type(config), SCALES)
    scale = math.prod((getattr(config, key, None) or 1.0) ** exponent for key, exponent in exponents.items())
    softcap = next(filter(None, (getattr(config, key, None) for key in SOFTCAPS)), None)
    weight = linear.weight.full_tensor() if hasattr(linear.weight, "full_tensor") else linear.weight  # FSDP's shards
    return Head(weight, getattr(linear, "bias", None), float(scale), softcap)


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
    states = backbone(model)(input_ids=tokens).last_hidden_state[0]
    head = head_of(model).frozen(states.dtype)
    return own, head.cap(head.project(states))


def fit_head(model: Any, ids: list[int]) -> bool:
    """Return whether `head_of` reproduces the model's logits for these tokens. Architectures read one key in different
    ways (HyperCLOVA X multiplies by `logits_scaling`), so other rules are tried, and the one that fits is kept."""

    def fits() -> bool:
        expected, actual = both_logits(model, ids)
        gap = (actual - expected).abs().max().item() if actual.shape == expected.shape else math.inf
        return gap <= 0.02 * max(1.0, expected.abs().max().item())

    if fits():
        return True
    config = causal_model(model).config.get_text_config()
    keys = [key for key, value in vars(config).items() if isinstance(value, float) or key in SCALES]
    before = _measured_scales.get(type(config), SCALES)
    for rule in ({}, *({key: exponent} for key in keys for exponent in (1, -1) if re.search(SCALING, key))):
        _measured_scales[type(config)] = rule
        if fits():
            return True
    _measured_scales[type(config)] = before
    return False


def check_head(model: Any, ids: list[int]) -> None:
    """Raise UserError if `head_of` does not reproduce the model's logits: its architecture transforms them further."""
    try:
        fits = fit_head(model, ids)
    except AttributeError, TypeError:  # no backbone or head where transformers' own models have them
        fits = False
    if not fits:
        raise UserError(
            f"{type(model).__name__}: its output head is not a plain linear one, which this method's loss needs; "
            "use a method that learns from given answers alone (sft, sft_replay, dpo)"
        )
