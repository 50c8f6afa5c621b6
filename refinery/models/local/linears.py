"""Linear layers through oneDNN, for generation in float32 on an x86 CPU.

torch multiplies float32 with MKL, which on an AMD processor takes up to twice as long for a few rows.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache, partial
from typing import Any

import torch
from torch import Tensor
from torch.nn import Linear

LARGE = 100_000
"""Weights from which the product takes longer than the call."""


@contextmanager
def with_onednn(model: Any) -> Iterator[None]:
    """Another thread that runs the model meanwhile gets the same results, up to rounding."""
    applies = model.device.type == "cpu" and _has_onednn()
    linears = [each for each in model.modules() if _is_large_and_plain(each)] if applies else []
    for linear in linears:
        vars(linear)["forward"] = partial(_multiply, linear)
    try:
        yield
    finally:
        for linear in linears:
            vars(linear).pop("forward", None)


@cache
def _has_onednn() -> bool:
    return torch.backends.cpu.get_cpu_capability().startswith("AVX") and hasattr(torch.ops.mkldnn, "_linear_pointwise")


def _is_large_and_plain(module: Any) -> bool:
    is_plain = type(module) is Linear and "forward" not in vars(module)
    return is_plain and module.weight.dtype == torch.float32 and module.weight.numel() >= LARGE


def _multiply(linear: Linear, states: Tensor) -> Tensor:
    if torch.is_grad_enabled() or torch.is_autocast_enabled("cpu"):  # the operator knows neither
        return Linear.forward(linear, states)
    product: Tensor = torch.ops.mkldnn._linear_pointwise(states, linear.weight, linear.bias, "none", [], "")
    return product
