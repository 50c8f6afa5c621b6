"""Moving average of the student's weights: on their device, in CPU memory, or sharded like them."""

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

    Always held in float32: at α = 0.01 a bfloat16 average loses most updates to rounding. Frozen parameters (the base
    under an adapter) are not copied.
    """

    def __init__(self, model: Any, alpha: float, device: str | None = None):
        """`device` holds the average; the default is the weights' device."""
        self.model, self.alpha = model, alpha
        self.trained: dict[str, Tensor] = {n: p for n, p in model.named_parameters() if p.requires_grad}
        self.weights = {name: _local(p).to(device, torch.float32, copy=True) for name, p in self.trained.items()}
        self.sharded = any(hasattr(p, "to_local") or hasattr(p, "ds_tensor") for p in self.trained.values())

    @torch.no_grad()
    def update(self) -> None:
        """Update the average; call once after each optimiser step."""
        for name, parameter in self.trained.items():
            self.weights[name].lerp_(_local(parameter).to(self.weights[name]), self.alpha)

    @contextlib.contextmanager
    def swapped_in(self) -> Iterator[None]:
        """Temporarily give the model the averaged weights. Tensors of the same dtype are swapped, not copied."""
        own = {name: parameter.data for name, parameter in self.trained.items()}
        try:
            for name, parameter in self.trained.items():
                parameter.data = self.weights[name].to(parameter.device, parameter.dtype)
            yield
        finally:
            for name, parameter in self.trained.items():
                parameter.data = own[name]

    def of(self, parameter: Tensor) -> Tensor | None:
        """Return the average of one of the model's parameters, or None if that parameter is not trained."""
        found = next((name for name, p in self.trained.items() if p is parameter), None)
        return None if found is None else self.weights[found]

    def head(self) -> Head:
        """The averaged output head."""
        head, linear = head_of(self.model), causal_model(self.model).get_output_embeddings()
        weight, bias = self.of(linear.weight), None if head.bias is None else self.of(head.bias)
        return head._replace(weight=head.weight if weight is None else weight, bias=head.bias if bias is None else bias)

    def save(self, folder: Path) -> None:
        """Call from every process. Each writes its shards; the first process writes an unsharded average."""
        if self.sharded or processes.first():
            folder.mkdir(parents=True, exist_ok=True)
            save_file({name: value.contiguous() for name, value in self.weights.items()}, self._file(folder))

    @torch.no_grad()
    def load(self, folder: Path) -> None:
        """Restore the average that `save` wrote to a checkpoint. Raises UserError if it was sharded differently."""
        if not self._file(folder).exists():
            cure = f"resume with the same number of processes, or remove {folder.parent} to start again"
            raise UserError(f"the averaged teacher is missing, or another number of processes saved it; {cure}")
        for name, value in load_file(self._file(folder)).items():
            self.weights[name].copy_(value)

    def _file(self, folder: Path) -> Path:
        return folder / (f"{processes.rank()}_of_{processes.count()}.{AVERAGE}" if self.sharded else AVERAGE)


class CopiedAverage(WeightAverage):
    """An average that is copied tensor by tensor into the student's own memory for the teacher's pass. FSDP2 and ZeRO
    keep pointers to that memory, and an offloaded average has no other GPU memory."""

    _head: Head

    def __init__(self, model: Any, alpha: float, device: str | None, engine: Any):
        """`engine`: the DeepSpeed engine, if DeepSpeed is used."""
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
            if local.dtype == average.dtype:  # the model now holds the exact average, so reuse its buffer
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
        """Return the head from the teacher's last pass."""
        return self._head

    def _release(self) -> None:
        """Drop weights gathered from the shards; they would be stale after the swap."""
        for module in self.model.modules():
            if hasattr(module, "reshard"):
                module.reshard()
        if self.engine is not None:
            self.engine.empty_partition_cache()


def _local(parameter: Any) -> Tensor:
    """Return this process's storage of a parameter: its shard under FSDP2 and ZeRO-3, else the full tensor."""
    with torch.no_grad():
        found = parameter.to_local() if hasattr(parameter, "to_local") else getattr(parameter, "ds_tensor", parameter)
    return found.data
