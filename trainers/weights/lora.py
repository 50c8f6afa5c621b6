"""Which weights LoRA adapts: those of the language model, experts included, and never a vision tower's."""

import copy
import warnings
from collections.abc import Sequence
from typing import Any

from refinery.errors import UserError, one_line
from trainers.job import TrainJob

FUSED = {"gate_up_proj": ("gate_proj", "up_proj")}
"""Stacked expert weights, and the layers of a dense MLP that they stand for."""


def build_lora_config(job: TrainJob, model: Any = None) -> Any:
    """Return the job's peft.LoraConfig, or None for full fine-tuning. Raises UserError if peft cannot apply it."""
    lora = job.params.lora
    if lora is None:
        return None
    from peft import LoraConfig

    layers = lora.layers or "all-linear"
    config = LoraConfig(
        r=lora.rank, lora_alpha=lora.alpha, lora_dropout=lora.dropout, target_modules=layers, task_type="CAUSAL_LM"
    )
    if model is None:
        return config
    empty = copy_without_weights(model)
    modules, experts = _targets(empty, lora.layers)
    if not modules and not experts:
        names = ", ".join(sorted({name.rpartition(".")[2] for name in _targets(empty, None)[0]}))
        raise UserError(f"{job.name}: `lora.layers` names no layer of {type(model).__name__}; its layers are {names}")
    if modules.keys() != _matching(empty, lora.layers).keys() or (experts and lora.dropout):
        config.target_modules = set(modules)  # type: ignore[assignment]  # peft itself makes a set of a list
    if experts and not lora.dropout:  # peft adapts a parameter by changing it, which leaves no input to drop
        config.target_parameters = sorted(experts)
        # On some MoE architectures peft takes an MLP's layer names for the experts', and skips the dense MLPs.
        skipped = {f"{name}.weight" for name in modules} - _adapted(job, empty, config)
        config.target_parameters += [] if lora.bits else sorted(skipped)
    return config


def lora_coverage(job: TrainJob, model: Any, config: Any) -> tuple[float, str]:
    """Return the share of the language model's matrices (by size, without embeddings and head) that get an adapter,
    and a line that says so."""
    empty = copy_without_weights(model)
    adapted, experts = _adapted(job, empty, config), _targets(empty, None)[1]
    matrices = {name: weight for name, weight in _language_weights(empty).items() if weight.dim() > 1}
    share = sum(weight.numel() for name, weight in matrices.items() if name in adapted)
    share /= sum(weight.numel() for weight in matrices.values())
    line = f"LoRA adapts {share:.0%} of the language model's weights, not counting embeddings and head"
    if experts and not experts.keys() & adapted:
        cure = "set `lora.dropout` to 0" if job.params.lora.dropout else "remove `lora.layers`"
        return share, f"{line}; the experts are left out: {cure} to adapt them"
    return share, f"{line}; experts included" if experts else line


def adapted_shapes(model: Any, layers: Sequence[str] | None = None) -> list[tuple[int, int]]:
    """Return the shape of each matrix that LoRA adapts; every expert has its own. `model` is not quantised."""
    modules, experts = _targets(model, layers)
    shapes = [tuple(module.weight.shape) for module in modules.values() if hasattr(module, "weight")]
    return shapes + [tuple(stack.shape[1:]) for stack in experts.values() for _ in range(len(stack))]


def list_adapted_modules(model: Any) -> dict[str, Any]:
    """Return the language model's linear layers by name, without head and routers."""
    return _targets(model, None)[0]


def copy_without_weights(model: Any) -> Any:
    import torch

    with torch.device("meta"):
        return type(model)(copy.deepcopy(model.config))


def _is_named(name: str, layers: Sequence[str]) -> bool:
    """peft's rule: a target matches the end of a name."""
    return any(f".{name}".endswith(f".{layer}") for layer in layers)


def _matching(model: Any, layers: Sequence[str] | None) -> dict[str, Any]:
    """The modules that peft takes `layers`, or "all-linear", to mean."""
    from torch.nn import Linear
    from transformers.pytorch_utils import Conv1D

    head, modules = model.get_output_embeddings(), model.named_modules()
    if layers:
        return {name: module for name, module in modules if _is_named(name, layers)}
    return {name: module for name, module in modules if isinstance(module, Linear | Conv1D) and module is not head}


def _language_weights(model: Any) -> dict[str, Any]:
    """The language model's parameters, without embeddings and head."""
    from torch.nn import Embedding

    from refinery.models.local.head import other_modalities

    modules = [*other_modalities(model).values(), model.get_output_embeddings()]
    modules += [module for module in model.modules() if isinstance(module, Embedding)]
    left_out = {id(weight) for module in modules for weight in module.parameters()}
    return {name: weight for name, weight in model.named_parameters() if id(weight) not in left_out}


def _targets(model: Any, layers: Sequence[str] | None) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the modules to adapt, and the parameters that stack experts' matrices, by name."""
    from refinery.models.local.head import other_modalities

    def owner(name: str) -> str:
        return type(model.get_submodule(name.rpartition(".")[0])).__name__

    def adaptable(name: str, module: Any) -> bool:
        fused = name.endswith(".out_proj") and any(word in owner(name) for word in ("Mamba", "Mixer"))
        routes = any(word in type(module).__name__ for word in ("Router", "Experts"))
        return not (fused or routes or name.startswith(towers))  # Mamba's kernel bypasses out_proj's forward

    def wanted(name: str) -> bool:
        stack, _, leaf = name.rpartition(".")
        aliases = [stack, name, *(f"{stack}.{part}" for part in FUSED.get(leaf, ()))]
        return not layers or any(_is_named(alias, layers) for alias in aliases)

    towers = tuple(f"{name}." for name in other_modalities(model))
    modules = {name: module for name, module in _matching(model, layers).items() if adaptable(name, module)}
    stacks = {name: weight for name, weight in _language_weights(model).items() if weight.dim() == 3}
    return modules, {name: weight for name, weight in stacks.items() if "Expert" in owner(name) and wanted(name)}


def _adapted(job: TrainJob, empty: Any, config: Any) -> set[str]:
    """Let peft adapt a copy of the weightless model, and return the names of the parameters that got an adapter."""
    import torch
    from peft import get_peft_model
    from peft.tuners.lora import LoraLayer

    model = copy.deepcopy(empty)
    names = {id(weight): name for name, weight in model.named_parameters()}
    try:
        with torch.device("meta"), warnings.catch_warnings(action="ignore"):
            layers = [
                each for each in get_peft_model(model, copy.deepcopy(config)).modules() if isinstance(each, LoraLayer)
            ]
    except ValueError as error:
        cure = "name other layers in `lora.layers`, or train without `lora`"
        raise UserError(f"{job.name}: peft cannot adapt {type(model).__name__} ({one_line(error)}); {cure}") from error
    return {names[id(base_weight(layer))] for layer in layers}


def base_weight(layer: Any) -> Any:
    """The parameter that one of peft's LoRA layers adapts."""
    return getattr(layer.get_base_layer(), getattr(layer, "parameter_name", "weight"))
