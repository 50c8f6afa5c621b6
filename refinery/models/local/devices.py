"""The device and dtype that a model in this process computes with, and that device's memory. Light: torch is imported
on first use."""

import gc
import os
import sys
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from typing import Any

from refinery.errors import UserError
from refinery.models.local.resident import find_host_memory as find_host_memory
from refinery.models.local.resident import find_physical_memory, trim_heap

DEVICE_VARIABLE = "REFINERY_DEVICE"
"""What device `auto` means, if set. An environment variable, so that child processes inherit it."""
DEVICES = ("auto", "cpu", "cuda", "mps")
CACHE_SHARE = 0.25
"""Of the host's memory, for a batch's KV cache on a CPU. There the kernel ends a process that runs out."""
NO_FLOAT16 = ("gemma2", "gemma3", "gemma4", "glm4", "gpt_oss", "qwen3_5", "qwen3_moe")
"""Beginnings of the model types whose activations or gradients overflow in float16, by vLLM's and unsloth's lists."""
WIDE = 512
"""The hidden size from which a CPU spends most of a pass on products, so that bfloat16 can pay."""

_MPS_LOCK = threading.RLock()
LOADING_LOCK = threading.RLock()
"""While it builds a model, transformers turns off weight tying and sets the default dtype for the whole process.
Take it after `device_lock`."""


def arithmetic(device: str = "auto", dtype: str = "auto") -> tuple[Any, Any]:
    """Return (torch.device, torch.dtype). Device auto is a GPU (including Apple's) if there is one, unless
    REFINERY_DEVICE names another. Dtype auto is bfloat16 on a GPU with native support, else float32: a spec
    that says nothing must compute alike on every CPU."""
    import torch

    where = torch.device(default_device() if device == "auto" else device)
    if dtype == "auto":
        narrow = where.type == "cuda" and torch.cuda.is_bf16_supported(including_emulation=False)
        return where, torch.bfloat16 if narrow else torch.float32
    if not isinstance(kind := getattr(torch, dtype, None), torch.dtype):
        raise UserError(f"dtype {dtype!r} is none of auto, float32, bfloat16, float16")
    return where, kind


def default_device() -> str:
    """Return what device auto means: cuda, mps or cpu. Does not initialise CUDA."""
    import torch

    usable: dict[str, Any] = {"cuda": torch.cuda.is_available, "mps": torch.backends.mps.is_available}
    usable["cpu"] = lambda: True
    wanted = os.environ.get(DEVICE_VARIABLE) or "auto"
    if wanted not in DEVICES:
        raise UserError(f"{DEVICE_VARIABLE}={wanted} is none of {', '.join(DEVICES)}")
    if wanted == "auto":
        return next(name for name, is_usable in usable.items() if is_usable())
    if not usable[wanted]():
        raise UserError(f"device {wanted}: torch sees no such GPU; `refinery doctor` says why, or set `device: auto`")
    return wanted


@contextmanager
def using_device(device: str) -> Iterator[None]:
    """Within the block, and in processes that it starts, device `auto` means `device`."""
    before = os.environ.get(DEVICE_VARIABLE)
    if device != "auto":
        os.environ[DEVICE_VARIABLE] = device
    try:
        yield
    finally:
        os.environ.pop(DEVICE_VARIABLE, None)
        if before is not None:
            os.environ[DEVICE_VARIABLE] = before


def describe_device(device: str = "auto", dtype: str = "auto") -> str:
    """ "cuda (NVIDIA L4, 22 GiB) in bfloat16", "the CPU in float32"."""
    import torch

    where, kind = arithmetic(device, dtype)
    name = {"cpu": "the CPU", "mps": "mps (Apple GPU)"}.get(where.type, str(where))
    if where.type == "cuda":
        card = torch.cuda.get_device_properties(where)
        name += f" ({card.name}, {format_bytes(card.total_memory)})"
    return f"{name} in {str(kind).removeprefix('torch.')}"


def overflows_float16(config: Any) -> bool:
    return bool(config.get_text_config().model_type.startswith(NO_FLOAT16))


def device_lock(device: Any) -> AbstractContextManager[Any]:
    """Hold it while computing on `device`. Two threads on an Apple GPU at once crash the process inside Metal."""
    return _MPS_LOCK if str(device).startswith("mps") else nullcontext()


# ---- memory


@dataclass(frozen=True)
class Machine:
    """The devices that a run has, or is planned for."""

    device: str
    """cpu, cuda or mps."""
    memory: int
    """Bytes of one device."""
    count: int = 1
    """Devices that train together."""
    native_bfloat16: bool = True
    """False for CUDA cards before Ampere."""
    fast_bfloat16: bool = False
    """Whether it is a CPU that was timed, and is faster in bfloat16."""
    is_limited: bool = False
    """Whether `memory` is a container's limit, beyond which the process is ended."""

    @property
    def auto_is_bfloat16(self) -> bool:
        return self.device == "cuda" and self.native_bfloat16

    def resolve_dtype(self, dtype: str) -> str:
        """Return the dtype that this setting means here."""
        return dtype if dtype != "auto" else "bfloat16" if self.auto_is_bfloat16 else "float32"

    def choose_fast_dtype(self, config: Any) -> str:
        """Return the setting with which a model computes fastest here: float16 on a card without bfloat16, unless its
        family overflows in that; bfloat16 on a CPU that is faster in it, unless the model is tiny; else auto."""
        if self.fast_bfloat16 and getattr(config.get_text_config(), "hidden_size", 0) >= WIDE:
            return "bfloat16"
        takes_float16 = self.device == "cuda" and not self.native_bfloat16 and not overflows_float16(config)
        return "float16" if takes_float16 else "auto"

    def __str__(self) -> str:
        size = format_bytes(self.memory)
        if self.count > 1:
            return f"{self.count} GPUs of {size}"
        if self.is_limited:
            return f"this container's {size}"
        return f"the CPU's {size}" if self.device == "cpu" else f"a GPU of {size}"


def find_machine() -> Machine:
    """Describe the default device. Of several GPUs the smallest counts, and the CPU has what its container allows."""
    import torch

    from refinery.models.local.linears import is_faster_in_bfloat16

    device, dtype = arithmetic()
    if device.type == "cuda":
        cards = map(torch.cuda.get_device_properties, range(torch.cuda.device_count()))
        return Machine("cuda", min(card.total_memory for card in cards), native_bfloat16=dtype == torch.bfloat16)
    memory = find_host_memory()
    if device.type == "cpu":
        return Machine("cpu", memory, fast_bfloat16=is_faster_in_bfloat16(), is_limited=memory < find_physical_memory())
    with suppress(AttributeError, RuntimeError):  # without Metal's own figure: it shares the CPU's memory
        memory = torch.mps.recommended_max_memory()
    return Machine(device.type, memory)


def free_memory(device: Any) -> int | None:
    """Return the bytes that this process can still allocate on a CUDA device; None for any other."""
    import torch

    if torch.device(device).type != "cuda":
        return None
    cached = torch.cuda.memory_reserved(device) - torch.cuda.memory_allocated(device)
    return int(torch.cuda.mem_get_info(device)[0] + cached)


def release_memory() -> None:
    """Give back the memory of models that are no longer used. Trainers hold theirs in reference cycles, and torch keeps
    freed GPU memory from other processes."""
    if (torch := sys.modules.get("torch")) is None:
        return
    gc.collect()
    trim_heap()
    if torch.cuda.is_initialized():
        torch.cuda.empty_cache()
    elif torch.backends.mps.is_available():
        with device_lock("mps"):
            torch.mps.empty_cache()


def is_out_of_memory(error: BaseException | None) -> bool:
    """Whether a device ran out of memory, here or in the error's cause. Only CUDA's allocator has a class for it."""
    if error is None:
        return False
    words = ("out of memory", "_STATUS_ALLOC_FAILED", "can't allocate memory", "Invalid buffer size")
    by_message = isinstance(error, RuntimeError) and any(each in str(error) for each in words)
    return type(error).__name__ == "OutOfMemoryError" or by_message or is_out_of_memory(error.__cause__)


def format_bytes(size: float) -> str:
    """12 GiB, 1.4 GiB, 340 MiB."""
    for scale, unit in ((2**30, "GiB"), (2**20, "MiB")):
        if size >= scale:
            return f"{size / scale:.0f} {unit}" if size >= 10 * scale else f"{size / scale:.1f} {unit}"
    return f"{size / 2**10:.0f} KiB"
