"""Faster products on a CPU: through oneDNN on x86, or with the product turned.

torch multiplies float32 with MKL, which on an AMD processor takes over twice as long. In bfloat16 it takes oneDNN
itself, but packs the weights anew for each token.
"""

import platform
import time
import weakref
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import cache, partial
from typing import Any

import torch
from torch import Tensor
from torch.nn import Linear, Parameter

from refinery.models.local.cpu import CPU_INFO, has_bfloat16
from refinery.models.local.resident import PACKED_SHARE, find_host_memory

LARGE = 100_000
"""Weights from which the product takes longer than the call."""
LARGE_PRODUCT = 4_000_000
"""The same in rows times weights, for a matrix that oneDNN must lay out anew."""
PACKED_FOR_ROWS = 64
MANY_ROWS = 128
TURNED = range(4, 49)
"""Row counts for which `_turned` is faster."""
BFLOAT16_GAIN = 1.4
"""How much faster its products must be. They are about two thirds of a pass, and casting takes some of the gain."""


def with_onednn(model: Any, packed: Mapping[Linear, Tensor] | None = None) -> AbstractContextManager[None]:
    """`packed`: from `pack_weights`. Another thread that runs the model meanwhile gets the same results, up to
    rounding."""
    last, packed = _LastCast(), packed or {}
    return _with_forwards({each: partial(_forward, each, packed.get(each), last) for each in _find_linears(model)})


def with_turned_products(model: Any) -> AbstractContextManager[None]:
    """For a pass of one token a row, in the layers that `with_onednn` has not taken."""
    applies = model.device.type == "cpu" and model.dtype == torch.float32
    linears = filter(_is_plain, model.modules()) if applies else ()
    return _with_forwards({each: partial(_turned, each) for each in linears})


@contextmanager
def _with_forwards(forwards: Mapping[Linear, Callable[[Tensor], Tensor]]) -> Iterator[None]:
    for linear, forward in forwards.items():
        vars(linear)["forward"] = forward
    try:
        yield
    finally:
        for linear in forwards:
            vars(linear).pop("forward", None)


def pack_weights(model: Any) -> dict[Linear, Tensor]:
    """Return copies of as many weights as there is room for, in the layout that oneDNN would otherwise make anew for
    each token. They do not follow an update."""
    room, packed = PACKED_SHARE * find_host_memory(), {}
    for linear in _find_linears(model):
        room -= linear.weight.nbytes
        if room >= 0:
            packed[linear] = torch.ops.mkldnn._reorder_linear_weight(linear.weight.detach(), PACKED_FOR_ROWS)
    return packed


@cache
def _has_onednn() -> bool:
    has_operators = all(hasattr(torch.ops.mkldnn, name) for name in ("_linear_pointwise", "_reorder_linear_weight"))
    return has_operators and torch.backends.cpu.get_cpu_capability().startswith("AVX")


@cache
def _list_dtypes() -> tuple[torch.dtype, ...]:
    """Those that oneDNN multiplies on this CPU."""
    if not _has_onednn():
        return ()
    has_kernels = has_bfloat16() and torch.ops.mkldnn._is_mkldnn_bf16_supported()
    return (torch.float32, torch.bfloat16) if has_kernels else (torch.float32,)


@cache
def _is_intel() -> bool:
    """There MKL is faster than oneDNN for many rows, and up to twice as fast with a transposed weight."""
    with suppress(OSError):
        return "GenuineIntel" in CPU_INFO.read_text("utf-8")
    return "GenuineIntel" in platform.processor()


def _find_linears(model: Any) -> list[Linear]:
    applies = model.device.type == "cpu" and _has_onednn()
    return [each for each in model.modules() if _is_large_and_plain(each)] if applies else []


def _is_plain(module: Any) -> bool:
    return type(module) is Linear and "forward" not in vars(module)


def _is_large_and_plain(module: Any) -> bool:
    is_plain = _is_plain(module) and type(module.weight) is Parameter
    return is_plain and module.weight.dtype in _list_dtypes() and module.weight.numel() >= LARGE


class _LastCast:
    """Queries, keys and values read one tensor. They share its cast, so that it is saved once for the backward pass,
    and projected once (trainers/sft/projection.py). The cast is detached: gradients add up in the source's dtype."""

    entry: tuple[weakref.ref[Tensor], int, Tensor] | None = None

    def cast(self, states: Tensor, dtype: torch.dtype) -> Tensor:
        if states.dtype == dtype or states.is_inference():  # the latter has no version
            return states.detach().to(dtype)
        entry = self.entry  # another thread may replace it
        if entry is None or entry[0]() is not states or entry[1] != states._version or entry[2].dtype != dtype:
            self.entry = entry = weakref.ref(states), states._version, states.detach().to(dtype)
        return entry[2]


def _forward(linear: Linear, packed: Tensor | None, last: _LastCast, states: Tensor) -> Tensor:
    """The operator does not know autocast, so the casts are made here."""
    dtype = torch.get_autocast_dtype("cpu") if torch.is_autocast_enabled("cpu") else linear.weight.dtype
    if dtype not in _list_dtypes():
        return Linear.forward(linear, states)
    bias = None if linear.bias is None else linear.bias.to(dtype)
    if not torch.is_grad_enabled():
        is_packed = packed is not None and packed.dtype == dtype
        return _multiply(states.to(dtype), packed if is_packed else linear.weight.to(dtype), bias)  # type: ignore[arg-type]
    differentiate = getattr(linear, "differentiate_weight", _differentiate_weight)  # trainers/sft/projection.py sets it
    product: Tensor = _Product.apply(states, last.cast(states, dtype), linear.weight, differentiate)  # type: ignore[no-untyped-call]
    return product if bias is None else product + bias


def is_faster_in_onednn(states: Tensor, weight: Tensor) -> bool:
    is_supported = states.device.type == "cpu" and states.dtype == weight.dtype and weight.dtype in _list_dtypes()
    needs_gradient = torch.is_grad_enabled() and (states.requires_grad or weight.requires_grad)
    is_large = states.shape[:-1].numel() * weight.numel() >= LARGE_PRODUCT
    return is_supported and is_large and not needs_gradient and not _is_intel()


def multiply(states: Tensor, weight: Tensor) -> Tensor:
    """Return `states @ weight.T`, on any device."""
    return _multiply(states, weight) if is_faster_in_onednn(states, weight) else states @ weight.T


def _turned(linear: Linear, states: Tensor) -> Tensor:
    """Multiply a few rows by a large matrix: on a CPU, W xᵀ takes as little as half the time of x Wᵀ."""
    product = torch.mm(linear.weight, states.reshape(-1, states.shape[-1]).t()).t().contiguous()
    return (product if linear.bias is None else product + linear.bias).view(*states.shape[:-1], -1)


def _multiply(states: Tensor, weight: Tensor, bias: Tensor | None = None) -> Tensor:
    if _is_intel() and not weight.is_mkldnn and states.shape[:-1].numel() >= MANY_ROWS:
        return torch.nn.functional.linear(states, weight, bias)
    product: Tensor = torch.ops.mkldnn._linear_pointwise(states, weight, bias, "none", [], "")
    return product


def _differentiate_weight(gradient: Tensor, states: Tensor) -> Tensor:
    """`gradient`: (tokens, outputs). `states`: (tokens, inputs)."""
    return multiply(gradient.T, states.T)


class _Product(torch.autograd.Function):
    """The operator has no gradient of its own."""

    @staticmethod
    def forward(
        ctx: Any, source: Tensor, states: Tensor, weight: Tensor, differentiate: Callable[[Tensor, Tensor], Tensor]
    ) -> Tensor:
        """`states`: the cast of `source`, which gets their gradient. Autograd casts each gradient back."""
        ctx.differentiate, cast = differentiate, weight.to(states.dtype)
        ctx.save_for_backward(states if weight.requires_grad else None, cast)
        return _multiply(states, cast)

    @staticmethod
    def backward(ctx: Any, *gradients: Tensor) -> tuple[Tensor, None, Tensor | None, None]:
        (states, weight), (gradient,) = ctx.saved_tensors, gradients
        of_weight = None if states is None else ctx.differentiate(gradient.flatten(0, -2), states.flatten(0, -2))
        return gradient @ weight if _is_intel() else _multiply(gradient, weight.T), None, of_weight, None


@cache
def time_product(dtype: str) -> float:
    """Return the seconds that one weight of a linear layer takes for one token. The fastest of several tries, since
    other programs may interrupt any."""
    states, weight = (torch.ones(rows, 1024, dtype=getattr(torch, dtype)) for rows in (256, 1024))
    times = []
    for _ in range(15):
        started = time.perf_counter()
        multiply(states, weight)
        times.append(time.perf_counter() - started)
    return min(times) / len(states) / weight.numel()


def is_faster_in_bfloat16() -> bool:
    """A build of torch may lack kernels for what the CPU has, and a virtual machine may hide them."""
    return bool(has_bfloat16()) and time_product("float32") >= BFLOAT16_GAIN * time_product("bfloat16")
