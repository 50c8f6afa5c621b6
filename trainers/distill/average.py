"""The moving average of a student's weights: beside them, in the CPU's memory, or split over processes as they are."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import load_file, save_file
from torch import Tensor

from refinery.errors import UserError
from refinery.models.local.head import Head, causal_model, head_of, whole_head
from trainers import processes

AVERAGE = "teacher_ema.safetensors"


class WeightAverage:
    """φ ← αθ + (1-α)φ over the parameters that have a gradient, from φ = θ.

    Held in float32 whatever θ is in: at α = 0.01 a bfloat16 average loses most updates, which are smaller than its
    rounding. Frozen parameters (the base under an adapter) are not copied.
    """

    def __init__(self, model: Any, alpha: float, device: str | None = None):
        """`device` holds the average; by default that of the weights."""
        self.model, self.alpha = model, alpha
        self.trained: dict[str, Tensor] = {n: p for n, p in model.named_parameters() if p.requires_grad}
        self.weights = {name: _local(p).to(device, torch.float32, copy=True) for name, p in self.trained.items()}
        self.sharded = any(hasattr(p, "to_local") or hasattr(p, "ds_tensor") for p in self.trained.values())

    @torch.no_grad()
    def update(self) -> None:
        """Once after each optimiser step."""
        for name, parameter in self.trained.items():
            self.weights[name].lerp_(_local(parameter).to(self.weights[name]), self.alpha)

    @contextlib.contextmanager
    def swapped_in(self) -> Iterator[None]:
        """The model with these weights for a while. They are exchanged, not copied, where the types are the same."""
        own = {name: parameter.data for name, parameter in self.trained.items()}
        try:
            for name, parameter in self.trained.items():
                parameter.data = self.weights[name].to(parameter.device, parameter.dtype)
            yield
        finally:
            for name, parameter in self.trained.items():
                parameter.data = own[name]

    def of(self, parameter: Tensor) -> Tensor | None:
        """The average of one of the model's parameters; None where that one is not trained."""
        found = next((name for name, p in self.trained.items() if p is parameter), None)
        return None if found is None else self.weights[found]

    def head(self) -> Head:
        """The averaged output head."""
        head, linear = head_of(self.model), causal_model(self.model).get_output_embeddings()
        weight, bias = self.of(linear.weight), None if head.bias is None else self.of(head.bias)
        return head._replace(weight=head.weight if weight is None else weight, bias=head.bias if bias is None else bias)

    def save(self, folder: Path) -> None:
        """Every process calls it. Each writes its shards; a whole average is written by the first."""
        if self.sharded or processes.first():
            folder.mkdir(parents=True, exist_ok=True)
            save_file({name: value.contiguous() for name, value in self.weights.items()}, self._file(folder))

    @torch.no_grad()
    def load(self, folder: Path) -> None:
        """Goes on from what `save` wrote into a checkpoint. UserError where it was split in another way."""
        if not self._file(folder).exists():
            cure = f"go on with the same processes, or remove {folder.parent} to start again"
            raise UserError(f"the averaged teacher is missing, or another number of processes saved it; {cure}")
        for name, value in load_file(self._file(folder)).items():
            self.weights[name].copy_(value)

    def _file(self, folder: Path) -> Path:
        return folder / (f"{processes.rank()}_of_{processes.count()}.{AVERAGE}" if self.sharded else AVERAGE)


class CopiedAverage(WeightAverage):
    """An average that teaches from the student's own memory, copied there tensor by tensor. FSDP2 and ZeRO keep
    pointers to that memory, and an offloaded average has no other on the GPU."""

    _head: Head

    def __init__(self, model: Any, alpha: float, device: str | None, engine: Any):
        """`engine`: DeepSpeed's, where that trains."""
        super().__init__(model, alpha, device)
        self.engine = engine

    @contextlib.contextmanager
    def swapped_in(self) -> Iterator[None]:
        own = {}
        self._release()
        for name, parameter in self.trained.items():
            average, local = self.weights[name], _local(parameter)
            own[name] = local.to(average.device, copy=True)
            local.copy_(average)
            if local.dtype == average.dtype:  # the model holds the average exactly, so its place is free
                own[name] = average.copy_(own[name])
        try:
            self._head = whole_head(self.model)
            yield
        finally:
            self._release()
            for name, parameter in self.trained.items():
                local = _local(parameter)
                average = local.clone()
                local.copy_(own[name])
                if own[name] is self.weights[name]:
                    self.weights[name].copy_(average)

    def head(self) -> Head:
        """As it was at the teacher's last pass."""
        return self._head

    def _release(self) -> None:
        """Drop weights that were gathered from the shards: they would outlive the exchange."""
        for module in self.model.modules():
            if hasattr(module, "reshard"):
                module.reshard()
        if self.engine is not None:
            self.engine.empty_partition_cache()


def _local(parameter: Any) -> Tensor:
    """The memory of a parameter in this process: its shard under FSDP2 and ZeRO-3, else all of it."""
    with torch.no_grad():
        found = parameter.to_local() if hasattr(parameter, "to_local") else getattr(parameter, "ds_tensor", parameter)
    return found.data
