"""Gradient projection (refinery/anchors/projection.py) in Refinery's own trainers, whose weights may be sharded."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

import torch
from torch import Tensor
from torch.nn import Linear
from torch.utils.weak import WeakIdKeyDictionary

from refinery.anchors.projection import measure_directions, project_away
from refinery.models.local.head import backbone
from refinery.models.local.linears import with_onednn
from refinery.models.local.packing import Pair
from trainers.teachers import evaluating


def find_directions(model: Any, pairs: Sequence[Pair], rank: int) -> dict[str, Tensor]:
    """Return (width, rank) directions on the host, by the name of each linear layer that the first `pairs` reach."""

    def forward(ids: list[int]) -> None:
        backbone(model)(input_ids=torch.tensor([ids], device=model.device), use_cache=False)

    layers = {name: layer for name, layer in model.named_modules() if isinstance(layer, Linear)}
    with evaluating(model), with_onednn(model):
        return measure_directions(layers, forward, pairs, rank)


def project_gradients(model: Any, directions: Mapping[str, Tensor]) -> None:
    """From now on, project the gradient of these layers or, with LoRA, of their A. Call it before the weights are
    sharded, and while B is zero."""
    hooked: Any = WeakIdKeyDictionary()

    def hook_weight(basis: Tensor, layer: Linear, _: Any) -> None:
        """Sharding swaps a layer's weight, which is whole during its forward pass."""
        if layer.weight.requires_grad and layer.weight not in hooked:
            hooked[layer.weight] = layer.weight.register_hook(partial(project_away, basis))

    for name, basis in directions.items():
        layer = model.get_submodule(name)
        adapters = list(getattr(layer, "lora_A", {}).values())
        for adapter in adapters:
            adapter.weight.data.copy_(project_away(basis, adapter.weight.data))
        for trained in adapters or [layer]:
            trained.register_forward_pre_hook(partial(hook_weight, basis))
