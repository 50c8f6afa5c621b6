"""Gradient projection (refinery/anchors/projection.py) in Refinery's own trainers, whose weights may be sharded."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.nn import Linear
from torch.utils.weak import WeakIdKeyDictionary

from refinery.anchors.projection import Bases, measure_directions, project_away
from refinery.models.local.head import backbone
from refinery.models.local.linears import multiply, with_onednn
from refinery.models.local.packing import Pair
from trainers.teachers import evaluating


def find_directions(
    model: Any, pairs: Sequence[Pair], rank: int, states: list[Tensor] | None = None, *, skip_frozen: bool = False
) -> dict[str, Tensor]:
    """Return (width, rank) directions on the host, by the name of each linear layer that the first `pairs` reach.
    `states` receives the hidden states along the answers of those pairs. `skip_frozen` is not for a model that
    is yet to get its adapter."""

    def forward(ids: list[int]) -> None:
        output = backbone(model)(input_ids=torch.tensor([ids], device=model.device), use_cache=False)
        if states is not None:
            prompt, _ = pairs[len(states)]
            states.append(output.last_hidden_state[0, len(prompt) - 1 :].clone())

    layers = {name: layer for name, layer in model.named_modules() if isinstance(layer, Linear)}
    layers = {name: layer for name, layer in layers.items() if layer.weight.requires_grad or not skip_frozen}
    with evaluating(model), with_onednn(model):
        return measure_directions(layers, forward, pairs, rank)


class _LastInputs:
    """Queries, keys and values read one tensor, as do an MLP's first layers, and their gradients come in a row."""

    key: tuple[Any, ...] = ()
    tensors: tuple[Tensor, ...] = ()
    """The inputs, held so that no others get their address, and their projection."""

    def project(self, basis: Tensor, states: Tensor) -> Tensor:
        key = id(basis), states.data_ptr(), states.shape, states.stride()
        if key != self.key:
            self.key, self.tensors = key, (states.detach(), project_away(basis, states, multiply))
        return self.tensors[1]


class _Projection:
    """Of one layer. Gᵀ X (I − U Uᵀ) costs less from the side of X while there are fewer tokens than outputs, but only
    our own product (refinery/models/local/linears.py) offers that side. After any other, the whole gradient is
    projected. `outputs`: of all layers that read this X."""

    def __init__(self, basis: Tensor, outputs: int, last: _LastInputs, bases: Bases):
        self.basis, self.outputs, self.last, self.bases = basis, outputs, last, bases
        self.passes = self.projected_passes = 0
        self.hooked: Any = WeakIdKeyDictionary()

    def hook_weight(self, layer: Linear, _: Any) -> None:
        """Sharding swaps a layer's weight, which is whole during its forward pass."""
        self.passes += torch.is_grad_enabled()
        if layer.weight.requires_grad and layer.weight not in self.hooked:
            self.hooked[layer.weight] = layer.weight.register_hook(self.project_sum)

    def differentiate_weight(self, gradient: Tensor, states: Tensor) -> Tensor:
        self.projected_passes += 1
        if len(states) < self.outputs:
            return multiply(gradient.T, self.last.project(self.basis, states).T)
        return project_away(self.basis, multiply(gradient.T, states.T), multiply)

    def project_sum(self, gradient: Tensor) -> Tensor | None:
        is_projected = 0 < self.projected_passes == self.passes
        self.passes = self.projected_passes = 0
        return None if is_projected else project_away(self.bases.place(self.basis, gradient.device), gradient, multiply)


def project_gradients(model: Any, directions: Mapping[str, Tensor]) -> None:
    """From now on, project the gradient of these layers or, with LoRA, of their A. Call it before the weights are
    sharded, and while B is zero."""
    bases, outputs, last = dict[Any, Tensor](), Counter[int](), _LastInputs()
    on_device = Bases()
    for name, basis in directions.items():
        layer = model.get_submodule(name)
        adapters = list(getattr(layer, "lora_A", {}).values())
        for adapter in adapters:
            adapter.weight.data.copy_(project_away(basis, adapter.weight.data))
        for trained in adapters or [layer]:
            bases[trained] = basis
            outputs[id(basis)] += trained.out_features
    for trained, basis in bases.items():
        projection = _Projection(basis, outputs[id(basis)], last, on_device)
        trained.differentiate_weight = projection.differentiate_weight
        trained.register_forward_pre_hook(projection.hook_weight)
