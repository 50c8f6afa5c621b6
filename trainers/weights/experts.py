"""How peft stores LoRA on parameters, such as the stacked matrices of a mixture of experts.

It wraps the parameter's module once for each adapted parameter, so a saved tensor's name says how deep its wrapper
lies, and not what it adapts. Only peft knows the order: it is asked on a copy of the model without weights.
"""

import copy
import warnings
from dataclasses import dataclass
from typing import Any

from trainers.weights.lora import base_weight, copy_without_weights


@dataclass(frozen=True)
class Wrapper:
    key: str
    """The name under which its lora_A and lora_B are saved."""
    target: str
    """The adapted parameter's name, without ".weight"."""
    experts: int | None
    """None for a single matrix."""
    scaling: float


def list_wrappers(model: Any, config: Any) -> list[Wrapper]:
    """Return the LoRA layers that peft would put on the model."""
    import torch
    from peft import get_peft_model

    empty = copy_without_weights(model)
    with torch.device("meta"), warnings.catch_warnings(action="ignore"):
        return list(find_wrappers(get_peft_model(empty, copy.deepcopy(config))).values())


def find_wrappers(adapted: Any) -> dict[Any, Wrapper]:
    """Map each LoRA layer of a peft model to its description."""
    from peft.tuners.lora import LoraLayer

    found = {}
    for key, layer in adapted.get_base_model().named_modules():
        if isinstance(layer, LoraLayer):
            parameter = f"{key.replace('.base_layer', '')}.{getattr(layer, 'parameter_name', 'weight')}"
            experts = len(weight) if (weight := base_weight(layer)).dim() == 3 else None
            found[layer] = Wrapper(key, parameter.removesuffix(".weight"), experts, layer.scaling["default"])
    return found


def set_targets(config: Any, model: Any, targets: set[str]) -> dict[str, str]:
    """Make the LoraConfig adapt exactly these weights; return the name under which each one's LoRA is saved."""
    from torch.nn import Linear
    from transformers.pytorch_utils import Conv1D

    weights = dict(model.named_parameters())
    if not any(weight.dim() == 3 for weight in weights.values()):
        config.target_modules = sorted(targets)
        return {target: target for target in targets}

    def adapt(modules: set[str]) -> dict[str, str]:
        config.target_modules = sorted(modules)
        config.target_parameters = sorted(name if name in weights else f"{name}.weight" for name in targets - modules)
        return {wrapper.target: wrapper.key for wrapper in list_wrappers(model, config)}

    linear = {name for name, module in model.named_modules() if isinstance(module, Linear | Conv1D)} & targets
    # On some architectures peft takes the layer names of a dense MLP for the experts', and skips the MLP.
    return adapt(linear & adapt(linear).keys())


def split_experts(up: Any, down: Any, experts: int | None) -> tuple[Any, Any]:
    """Turn lora_B and lora_A into (experts, outputs, rank) and (experts, rank, inputs)."""
    if experts is None:
        return up, down
    return up.unflatten(1, (-1, experts)).permute(2, 0, 1), down.unflatten(0, (experts, -1))


def join_experts(up: Any, down: Any) -> tuple[Any, Any]:
    """Undo `split_experts`."""
    return (up, down) if up.dim() == 2 else (up.permute(1, 2, 0).flatten(1), down.flatten(0, 1))
