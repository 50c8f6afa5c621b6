"""A checkpoint's `adapter/`: one adapter that gives the checkpoint's weights on the base that it names.

peft saves only the last training's adapter, which fits the weights that this training started from. Where those came
from an adapter too, the two are joined without approximation. Each layer is kept as

    W' = diag(d) W + B A

with d = 1 except for DoRA. Two in a row stack their ranks, and an interpolation scales B. Stacked
experts have a B and an A each. A layer whose change has no such form is saved whole, in peft's `modules_to_save`.
That is so for `fapm`, for joining or scaling adapters other than LoRA and DoRA, and for DoRA joined with LoRA on
experts. Trained biases and embeddings are saved whole too. PiSSA and OLoRA count twice in a sum of ranks.
"""

import re
import shutil
from collections import Counter
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from refinery.models.loading import merge_adapter, with_adapter
from refinery.models.weights import rewrites_base, settings_in
from trainers.folder import write_json
from trainers.weights.experts import Wrapper, find_wrappers, join_experts, list_wrappers, set_targets, split_experts

ADAPTER, CONFIG, TENSORS = "adapter", "adapter_config.json", "adapter_model.safetensors"
ROW_SCALES = "row_scales.pt"
"""d of each layer: peft's DoRA stores a norm in its place, from which it follows only with the base's weights."""
PREFIX = "base_model.model."


@dataclass(frozen=True)
class LowRank:
    up: Any
    """B: ([experts,] outputs, rank), with peft's scaling in it."""
    down: Any
    """A: ([experts,] rank, inputs)."""
    row_scale: Any = None
    """d: (outputs,), or None for 1."""

    @property
    def rank(self) -> int:
        return int(self.up.shape[-1])

    def then(self, later: LowRank) -> LowRank:
        """`later` has no row scale."""
        import torch

        return LowRank(torch.cat([self.up, later.up], -1), torch.cat([self.down, later.down], -2), self.row_scale)

    def scaled(self, share: float) -> LowRank:
        return LowRank(share * self.up, self.down, None if self.row_scale is None else 1 + share * (self.row_scale - 1))


@dataclass(frozen=True)
class Adapter:
    base: str
    revision: str | None
    layers: dict[str, LowRank]
    whole: frozenset[str] = frozenset()
    """Modules that are saved whole, such as embeddings."""
    has_biases: bool = False
    """Whether the model's biases are saved too."""

    @property
    def is_dora(self) -> bool:
        return any(layer.row_scale is not None for layer in self.layers.values())

    def then(self, later: Adapter) -> Adapter:
        joined = {name: layer.then(later.layers[name]) for name, layer in self.layers.items() if name in later.layers}
        return replace(self, layers=self.layers | later.layers | joined, whole=self.whole | later.whole)

    def without(self, earlier: Adapter) -> Adapter:
        """Undo `earlier.then`."""
        ranks = {name: layer.rank for name, layer in earlier.layers.items()}
        rest = {name: (layer, ranks.get(name, 0)) for name, layer in self.layers.items()}
        return replace(
            self, layers={name: LowRank(of.up[..., rank:], of.down[..., rank:, :]) for name, (of, rank) in rest.items()}
        )

    def scaled(self, share: float) -> Adapter:
        return replace(self, layers={name: layer.scaled(share) for name, layer in self.layers.items()})


def name_base(model: str) -> str:
    """Return the name under which a folder or hub id is found from any working directory."""
    return str(Path(model).absolute()) if Path(model).is_dir() else model


def merge_foreign(model: Any, folder: Path, tokenizer: Any, base: str, revision: str | None) -> tuple[Any, Adapter]:
    """Merge any trainer's adapter into the float32 model, and return the result with that adapter in our form."""
    from peft.tuners.lora import Linear, ParamWrapper
    from peft.tuners.tuners_utils import BaseTunerLayer
    from peft.utils import AuxiliaryTrainingWrapper

    must_copy = rewrites_base(folder)
    before = {name: weight.data.clone() if must_copy else weight.data for name, weight in model.named_parameters()}
    embeddings = model.get_input_embeddings(), model.get_output_embeddings()
    outer = {name for name, module in model.named_modules() if module in embeddings}
    adapted = with_adapter(model, str(folder), merged=False, tokenizer=tokenizer)
    config, layers, whole = adapted.peft_config["default"], {}, set[str]()
    has_biases = getattr(config, "bias", "none") != "none" or getattr(config, "lora_bias", False)
    wrappers = find_wrappers(adapted)
    for name, module in adapted.get_base_model().named_modules():
        if not isinstance(module, BaseTunerLayer | AuxiliaryTrainingWrapper) or _is_inside(name, whole):
            continue
        if name in outer or isinstance(module, AuxiliaryTrainingWrapper):
            whole.add(name)
        elif type(module) is Linear and (layer := _read_layer(module, before.get(f"{name}.weight"))):
            layers[name] = layer
        elif isinstance(module, ParamWrapper):
            factors = (part.get_parameter("default.weight").detach() for part in (module.lora_B, module.lora_A))
            layers[wrappers[module].target] = _read_factors(wrappers[module], *factors)
        else:
            whole.add(name)
    return merge_adapter(adapted), Adapter(name_base(base), revision, layers, frozenset(whole), has_biases)


def find_changed_modules(model: Any, base: Any) -> frozenset[str]:
    before = base.state_dict()
    weights = model.named_parameters(remove_duplicate=False)
    return frozenset(name.rpartition(".")[0] for name, weight in weights if not weight.float().equal(before[name]))


def _read_layer(layer: Any, original: Any) -> LowRank | None:
    """None for variants of LoRA other than DoRA, and for an initialisation that changed the base at full rank."""
    import torch

    is_dora = layer.use_dora["default"]
    if original is None or (layer.lora_variant and not is_dora):
        return None
    up, down = (part["default"].weight.detach().float() for part in (layer.lora_B, layer.lora_A))
    found, weight = LowRank(layer.scaling["default"] * up, down), layer.get_base_layer().weight.detach()
    if layer.fan_in_fan_out:
        weight, original = weight.T, original.T
    if not torch.equal(weight, original):  # PiSSA and OLoRA take their initial B A out of the base
        taken = weight - original
        with torch.random.fork_rng(devices=[]):
            torch.manual_seed(0)
            left, values, right = torch.svd_lowrank(taken, q=min(len(down) + 8, *taken.shape))
        residual = LowRank((left * values)[:, : len(down)], right.T[: len(down)])
        if (taken - residual.up @ residual.down).norm() > 1e-4 * original.norm():
            return None
        found = found.then(residual)
    if not is_dora:
        return found
    scale = layer.lora_magnitude_vector["default"].weight.detach() / (original + found.up @ found.down).norm(dim=1)
    return LowRank(scale[:, None] * found.up, found.down, scale)


def _read_factors(wrapper: Wrapper, lora_b: Any, lora_a: Any, row_scale: Any = None) -> LowRank:
    up, down = split_experts(wrapper.scaling * lora_b.float(), lora_a.float(), wrapper.experts)
    return LowRank(up if row_scale is None else row_scale[:, None] * up, down, row_scale)


def read_adapter(checkpoint: Path, model: Any) -> Adapter | None:
    """Read the adapter of one of our own checkpoints, or None if it has none. `model`: any weights of its shapes."""
    import torch
    from peft import LoraConfig
    from safetensors.torch import load_file

    folder = checkpoint / ADAPTER
    if not (folder / TENSORS).is_file():
        return None
    config: Any = LoraConfig.from_pretrained(str(folder))
    tensors = {name.removeprefix(PREFIX): tensor for name, tensor in load_file(folder / TENSORS).items()}
    scales = torch.load(folder / ROW_SCALES, weights_only=True) if config.use_dora else {}
    layers, whole = {}, set(config.modules_to_save or ())
    for wrapper in list_wrappers(model, config):
        if f"{wrapper.key}.lora_A.weight" in tensors:
            lora_b, lora_a = (tensors[f"{wrapper.key}.lora_{part}.weight"] for part in "BA")
            layers[wrapper.target] = _read_factors(wrapper, lora_b, lora_a, scales.get(wrapper.target))
        elif f"{wrapper.key}.lora_embedding_A" in tensors:
            whole.add(wrapper.target)
    adapter = Adapter(config.base_model_name_or_path, config.revision, layers, frozenset(whole), config.bias != "none")
    return adapter if layers or whole else None


def write_adapter(adapter: Adapter, model: Any, checkpoint: Path) -> None:
    """`model`: the merged weights. All layers get one rank, padded with zeros, and a scaling of 1: vLLM and llama.cpp
    read no rank_pattern."""
    import torch
    from peft import LoraConfig
    from peft.utils.constants import DUMMY_TARGET_MODULES
    from safetensors.torch import save_file

    layers = {name: layer for name, layer in adapter.layers.items() if not _is_inside(name, adapter.whole)}
    adapter, rank = replace(adapter, layers=layers), max((layer.rank for layer in layers.values()), default=1)
    config = LoraConfig(r=rank, lora_alpha=rank, task_type="CAUSAL_LM", inference_mode=True)
    config.target_modules = DUMMY_TARGET_MODULES  # peft's name for none
    keys = set_targets(config, model, set(layers)) if layers else {}
    if adapter.is_dora and config.target_parameters:  # peft has no DoRA beside LoRA on parameters
        with_dora = {name for name, layer in layers.items() if layer.row_scale is not None}
        return write_adapter(replace(adapter, whole=adapter.whole | with_dora), model, checkpoint)
    config.use_dora, config.bias = adapter.is_dora, "all" if adapter.has_biases else "none"
    config.modules_to_save = sorted(adapter.whole) or None
    config.base_model_name_or_path, config.revision = adapter.base, adapter.revision
    tensors, scales = _copy_saved_weights(adapter, model, keys), {}
    for name, layer in layers.items():
        if adapter.is_dora:  # diag(d) W + B A = m V / |V|, with V = W + diag(1/d) B A and m = sign(d) |W'|, row by row
            module = model.get_submodule(name)
            scale = scales[name] = torch.ones(len(layer.up)) if layer.row_scale is None else layer.row_scale
            norms = module.weight.detach().cpu().float().norm(dim=1 if isinstance(module, torch.nn.Linear) else 0)
            tensors[f"{name}.lora_magnitude_vector"] = scale.sign() * norms
            layer = replace(layer, up=(layer.up / scale[:, None]).nan_to_num(0, 0, 0))
        up, down = _pad_to_rank(layer, rank)
        tensors[f"{keys[name]}.lora_B.weight"], tensors[f"{keys[name]}.lora_A.weight"] = join_experts(up, down)
    folder = checkpoint / ADAPTER
    shutil.rmtree(folder, ignore_errors=True)
    config.save_pretrained(str(folder))
    named = {PREFIX + name: tensor.contiguous() for name, tensor in tensors.items()}
    save_file(named, folder / TENSORS, metadata={"format": "pt"})
    if adapter.is_dora:
        torch.save(scales, folder / ROW_SCALES)


def _pad_to_rank(layer: LowRank, rank: int) -> tuple[Any, Any]:
    from torch.nn.functional import pad

    return pad(layer.up, (0, rank - layer.rank)), pad(layer.down, (0, 0, 0, rank - layer.rank))


def _copy_saved_weights(adapter: Adapter, model: Any, keys: dict[str, str]) -> dict[str, Any]:
    """Return the tensors that are saved as they are, by peft's names: a wrapped module is its `base_layer`."""
    wrapped = Counter(key.replace(".base_layer", "") for key in keys.values())
    tensors = {}
    for name, tensor in model.state_dict().items():
        module, _, leaf = name.rpartition(".")
        if _is_inside(name, adapter.whole) or (adapter.has_biases and name.endswith("bias")):
            tensors[f"{module}{'.base_layer' * wrapped[module]}.{leaf}"] = tensor.cpu().clone()
    return tensors


def rename_base(checkpoint: Path, base: str, revision: str | None) -> None:
    file = checkpoint / ADAPTER / CONFIG
    write_json(file, settings_in(file) | {"base_model_name_or_path": name_base(base), "revision": revision})


def count_whole_layers(checkpoint: Path) -> int:
    """Count what the checkpoint's adapter saves whole of the numbered blocks, other than norms."""
    saved = settings_in(checkpoint / ADAPTER / CONFIG).get("modules_to_save") or ()
    return sum(bool(re.search(r"\.\d+\.(?!.*norm)", name)) for name in saved)


def _is_inside(name: str, modules: frozenset[str] | set[str]) -> bool:
    return any(f"{name}.".startswith(f"{module}.") for module in modules)
