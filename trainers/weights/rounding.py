"""How much of a weight update survives in 16 bits, and the dtype to save it in.

bfloat16 keeps 8 bits, float16 keeps 11, and published weights lie on their grid, so a small change rounds back to the
base. The share that is kept is the projection of the rounded update onto the exact one,
<round(w) - round(w0), w - w0> / |w - w0|², estimated from evenly spaced entries of every tensor.
"""

import logging
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from trainers.weights.lora import base_weight

ENTRIES = 4096
"""Entries sampled from each tensor, at most."""

ENOUGH = 0.9
"""A dtype that keeps less than this share of the update is lossy."""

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
            before, size = _sample_base(layer)
            yield before, before + _sample_delta(layer), size


def _sample_base(layer: Any) -> tuple[Any, int]:
    from peft.utils.integrations import dequantize_module_weight

    weight = base_weight(layer)
    if not type(weight).__module__.startswith("bitsandbytes"):
        return _sample(weight), weight.numel()
    weight = dequantize_module_weight(layer.get_base_layer())  # close enough to the weights it is merged into
    return _sample(weight).bfloat16().float(), weight.numel()


def _sample_delta(layer: Any) -> Any:
    """It is computed on the CPU, since a card that training has filled has no room for a whole matrix in float32."""
    places = [(factor, factor.weight.device) for factor in (*layer.lora_A.values(), *layer.lora_B.values())]
    for factor, _ in places:
        factor.to("cpu")
    delta = _sample(layer.get_delta_weight("default"))
    for factor, device in places:
        factor.to(device)
    return delta


def measure_rounding(updates: Iterable[Update]) -> dict[str, float]:
    """Return the share of the updates that each 16-bit dtype keeps; nothing if no weight has changed."""
    import torch

    kept, total = {"bfloat16": 0.0, "float16": 0.0}, 0.0
    for before, after, size in updates:
        exact = (after - before).double()
        total += size * float(exact.square().mean())
        for name in kept:
            dtype = getattr(torch, name)
            rounded = after.to(dtype).double() - before.to(dtype).double()
            kept[name] += size * float((rounded * exact).mean())
    return {name: round(share / total, 3) for name, share in kept.items()} if total else {}


def choose_save_dtype(setting: str, compute_dtype: str, shares: Mapping[str, float]) -> str:
    """`setting`: the key `save_dtype`. `shares`: from `measure_rounding`."""
    if setting != "auto":
        return setting
    return compute_dtype if shares.get(compute_dtype, 1.0) >= ENOUGH else "float32"


def count_saved_bytes(setting: str) -> int:
    """Return the most that a saved weight can take under this `save_dtype`."""
    return 4 if setting in ("auto", "float32") else 2


def check_rounding(shares: Mapping[str, float], dtype: str, place: str, cure: str) -> dict[str, float]:
    """Warn if saving in `dtype` loses much of the update. Return the manifest's entry with the share that it keeps,
    unless it rounds nothing or nothing changed."""
    if dtype not in shares:
        return {}
    if shares[dtype] < ENOUGH:
        message = f"{place}: saving in {dtype} keeps only {shares[dtype]:.0%} of the weight update; {cure}"
        logging.getLogger("refinery").warning(message)
    return {"update_kept": shares[dtype]}
