"""The device and dtype that a model in this process computes with."""

from typing import Any

from refinery.errors import UserError


def arithmetic(device: str = "auto", dtype: str = "auto") -> tuple[Any, Any]:
    """Return (torch.device, torch.dtype). Device auto is a GPU (including Apple's) if there is one. Dtype auto is
    bfloat16 on a GPU with native support, else float32, since bfloat16 is many times slower there."""
    import torch

    if device == "auto":
        device = "cuda" if torch.cuda.is_available() else "mps" if torch.backends.mps.is_available() else "cpu"
    where = torch.device(device)
    if dtype == "auto":
        narrow = where.type == "cuda" and torch.cuda.is_bf16_supported(including_emulation=False)
        return where, torch.bfloat16 if narrow else torch.float32
    if not isinstance(kind := getattr(torch, dtype, None), torch.dtype):
        raise UserError(f"dtype {dtype!r} is none of auto, float32, bfloat16, float16")
    return where, kind
