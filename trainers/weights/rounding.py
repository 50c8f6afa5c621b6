"""How much of a weight update survives in 16 bits.

bfloat16 keeps 8 bits, float16 keeps 11, and published weights lie on their grid, so a small change rounds back to the
base. The share that is kept is the projection of the rounded update onto the exact one,
<round(w) - round(w0), w - w0> / |w - w0|², estimated from evenly spaced entries of every tensor.
"""

import logging
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, cast

from trainers.weights.lora import base_weight

ENTRIES = 4096
"""Entries sampled from each tensor, at most."""

ENOUGH = 0.9
"""Warn if rounding keeps less than this share of the update."""

Update = tuple[Any, Any, int]
"""A tensor's sampled entries before and after training, and its size."""


def _sample(weight: Any) -> Any:
    stride = (weight.numel() // ENTRIES + 1) | 1  # odd, so that it does not stay in one column
    return weight.detach().flatten()[::stride].to("cpu", copy=True).float()


def remember_weights(model: Any, before: Mapping[str, Any]) -> None:
    """Keep a sample of the weights `before` training with the model, for `full_updates`."""
    vars(model).setdefault("sampled_weights", {}).update({name: _sample(weight) for name, weight in before.items()})


def full_updates(model: Any) -> Iterator[Update]:
    before = getattr(model, "sampled_weights", {})
    for name, weight in model.named_parameters():
        if name in before:
            yield before[name], _sample(weight), weight.numel()


def lora_updates(model: Any) -> Iterator[Update]:
    """The updates that merging this peft model's adapter will make."""
    from peft.tuners.lora import LoraLayer

    for layer in model.modules():
        if isinstance(layer, LoraLayer):
            weight, delta = base_weight(layer), cast(Any, layer).get_delta_weight("default")  # each subclass has it
            yield _sample(weight), _sample(weight) + _sample(delta), weight.numel()


def check_rounding(updates: Iterable[Update], dtype: str, place: str, cure: str) -> dict[str, float]:
    """Warn if saving in `dtype` loses much of the updates. Return the manifest's entry with the share that it keeps,
    unless it rounds nothing or nothing changed."""
    import torch

    kept, total, narrow = 0.0, 0.0, getattr(torch, dtype)
    for before, after, size in () if dtype == "float32" else updates:
        exact, rounded = (after - before).double(), after.to(narrow).double() - before.to(narrow).double()
        kept += size * float((rounded * exact).mean())
        total += size * float(exact.square().mean())
    if not total:
        return {}
    if kept < ENOUGH * total:
        message = f"{place}: saving in {dtype} keeps only {kept / total:.0%} of the weight update; {cure}"
        logging.getLogger("refinery").warning(message)
    return {"update_kept": round(kept / total, 3)}
