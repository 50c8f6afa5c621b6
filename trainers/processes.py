"""Multi-process training under `accelerate launch` or torchrun: which process writes, and how they share results.

Light: torch is imported only if there are several processes.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from typing import Any

from refinery.errors import UserError
from refinery.models.local.devices import default_device

PATIENCE = timedelta(days=1)
"""How long processes wait for one another; one may be scoring a checkpoint for all."""


def count() -> int:
    return int(os.environ.get("WORLD_SIZE", "1"))


def on_one_machine() -> bool:
    return int(os.environ.get("LOCAL_WORLD_SIZE", count())) == count()


def rank() -> int:
    return int(os.environ.get("RANK", "0"))


def first() -> bool:
    """Whether this process writes to the store and the folders; true for a single process."""
    return rank() == 0


def shared[Value](make: Callable[[], Value]) -> Value:
    """Run `make` in the first process while the others wait; return its result, or raise its UserError, in all."""
    if count() == 1:
        return make()
    import torch
    from accelerate import PartialState
    from accelerate.utils import broadcast_object_list

    gpu, deepspeed = default_device() == "cuda", "ACCELERATE_USE_DEEPSPEED" in os.environ
    if gpu and not deepspeed and not torch.distributed.is_initialized():
        torch.distributed.init_process_group("cuda:nccl,cpu:gloo", timeout=PATIENCE)  # FSDP gathers weights on the CPU
    PartialState(cpu=not gpu, timeout=PATIENCE)
    found: list[Any] = [None, None]
    if first():
        try:
            found[0] = make()
        except UserError as error:
            found[1] = str(error)
    broadcast_object_list(found)
    if found[1] is not None:
        raise UserError(found[1])
    return found[0]


def split(accelerator: Any) -> bool:
    """Whether weights are split over processes (FSDP, ZeRO)."""
    return accelerator.distributed_type.name in ("FSDP", "DEEPSPEED")


def refuse_split(accelerator: Any, what: str) -> None:
    """Raise UserError if the weights are sharded; `what` names the feature that needs full weights."""
    kind = accelerator.distributed_type.name
    if split(accelerator):
        raise UserError(f"{kind} splits the weights, which {what} do not support; train with DDP")


def load_whole_models() -> None:
    """Unset the ZeRO-3 config, or transformers would shard every model it loads and wait for all processes."""
    from transformers.integrations.deepspeed import unset_hf_deepspeed_config

    unset_hf_deepspeed_config()


@contextmanager
def keeping_launch_variables() -> Iterator[None]:
    """Undo what TRL sets for vLLM: with LOCAL_RANK set, accelerate would take the next run for one of several
    processes."""
    unset = {"RANK", "LOCAL_RANK", "WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT"} - os.environ.keys()
    try:
        yield
    finally:
        for name in unset:
            os.environ.pop(name, None)


def idle_gpus() -> int:
    """Count the visible GPUs that stay idle because only one process was started."""
    import torch

    return torch.cuda.device_count() - 1 if count() == 1 and default_device() == "cuda" else 0
