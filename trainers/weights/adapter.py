"""A checkpoint's `adapter/`: one adapter that gives the checkpoint's weights on the base that it names.

peft saves only the last training's adapter, which fits the weights that this training started from. Where those came
from an adapter too, the two are joined without approximation. Each layer is kept as

    W' = diag(d) W + B A

with d = 1 except for DoRA. Two in a row stack their ranks, and an interpolation scales B.
"""

import logging
import shutil
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from refinery.models.loading import merge_adapter, with_adapter
from refinery.models.weights import rewrites_base, settings_in
from trainers.folder import write_json

ADAPTER, CONFIG, TENSORS = "adapter", "adapter_config.json", "adapter_model.safetensors"
ROW_SCALES = "row_scales.pt"
"""d of each layer: peft's DoRA stores a norm in its place, from which it follows only with the base's weights."""
PREFIX = "base_model.model."


@dataclass(frozen=True)
class LowRank:
    up: Any
    """B: (outputs, rank), with peft's scaling in it."""
    down: Any
    """A: (rank, inputs)."""
    row_scale: Any = None
    """d: (outputs,), or None for 1."""

    def then(self, later: "LowRank") -> "LowRank":
        """`later` has no row scale."""
        import torch

        return LowRank(torch.cat([self.up, later.up], 1), torch.cat([self.down, later.down]), self.row_scale)

    def scaled(self, share: float) -> "LowRank":
        return LowRank(share * self.up, self.down, None if self.row_scale is None else 1 + share * (self.row_scale - 1))


@dataclass(frozen=True)
class Adapter:
    base: str
    revision: str | None
    layers: dict[str, LowRank]
    whole: frozenset[str] = frozenset()
    """Modules that are saved whole, such as embeddings."""

    def then(self, later: "Adapter") -> "Adapter":
        joined = {name: layer.then(later.layers[name]) for name, layer in self.layers.items() if name in later.layers}
        return replace(self, layers=self.layers | later.layers | joined, whole=self.whole | later.whole)

    def without(self, earlier: "Adapter") -> "Adapter":
        """Undo `earlier.then`."""
        ranks = {name: len(layer.down) for name, layer in earlier.layers.items()}
        rest = {name: (layer, ranks.get(name, 0)) for name, layer in self.layers.items()}
        return replace(
            self, layers={name: LowRank(of.up[:, rank:], of.down[rank:]) for name, (of, rank) in rest.items()}
        )

    def scaled(self, share: float) -> "Adapter":
        return replace(self, layers={name: layer.scaled(share) for name, layer in self.layers.items()})


def name_base(model: str) -> str:
    """Return the name under which a folder or hub id is found from any working directory."""
    return str(Path(model).absolute()) if Path(model).is_dir() else model


def merge_foreign(
    model: Any, folder: Path, tokenizer: Any, base: str, revision: str | None
) -> tuple[Any, Adapter | None]:
    """Merge any trainer's adapter into the float32 model, and return the result with that adapter in our form; None
    if it has no such form."""
    from peft.tuners.lora import Linear
    from peft.tuners.tuners_utils import BaseTunerLayer
    from peft.utils import AuxiliaryTrainingWrapper

    must_copy = rewrites_base(folder)
    before = {name: weight.data.clone() if must_copy else weight.data for name, weight in model.named_parameters()}
    embeddings = model.get_input_embeddings(), model.get_output_embeddings()
    outer = {name for name, module in model.named_modules() if module in embeddings}
    adapted = with_adapter(model, str(folder), merged=False, tokenizer=tokenizer)
    config, layers, whole = adapted.peft_config["default"], {}, set[str]()
    is_plain = getattr(config, "bias", "none") == "none" and not getattr(config, "lora_bias", False)
    for name, module in adapted.get_base_model().named_modules():
        if not isinstance(module, BaseTunerLayer | AuxiliaryTrainingWrapper) or _is_inside(name, whole):
            continue
        if name in outer or isinstance(module, AuxiliaryTrainingWrapper):
            whole.add(name)
        elif type(module) is Linear and (layer := _read_layer(module, before.get(f"{name}.weight"))):
            layers[name] = layer
        else:
            is_plain = False
    adapter = Adapter(name_base(base), revision, layers, frozenset(whole)) if is_plain and layers else None
    return merge_adapter(adapted), adapter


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


def read_adapter(checkpoint: Path) -> Adapter | None:
    """Read the adapter of one of our own checkpoints. None if it has none, or one of experts or embeddings."""
    import torch
    from safetensors.torch import load_file

    folder = checkpoint / ADAPTER
    if not (folder / TENSORS).is_file():
        return None
    config, tensors = settings_in(folder / CONFIG), load_file(folder / TENSORS)
    if config.get("target_parameters") or any("lora_embedding" in name for name in tensors):
        return None
    scales = torch.load(folder / ROW_SCALES, weights_only=True) if config.get("use_dora") else {}
    layers = {}
    for key in (key.removesuffix(".lora_A.weight") for key in tensors if key.endswith(".lora_A.weight")):
        name, up = (
            key.removeprefix(PREFIX),
            config["lora_alpha"] / config["r"] * tensors[f"{key}.lora_B.weight"].float(),
        )
        scale = scales.get(name)
        layers[name] = LowRank(
            up if scale is None else scale[:, None] * up, tensors[f"{key}.lora_A.weight"].float(), scale
        )
    whole = frozenset(config.get("modules_to_save") or ())
    return Adapter(config["base_model_name_or_path"], config.get("revision"), layers, whole)


def write_adapter(adapter: Adapter, model: Any, checkpoint: Path) -> None:
    """`model`: the merged weights. All layers get one rank, padded with zeros, and a scaling of 1: vLLM and llama.cpp
    read no rank_pattern."""
    import torch
    from peft import LoraConfig
    from safetensors.torch import save_file
    from torch.nn.functional import pad

    layers = {name: layer for name, layer in adapter.layers.items() if not _is_inside(name, adapter.whole)}
    rank = max(len(layer.down) for layer in layers.values())
    is_dora = any(layer.row_scale is not None for layer in layers.values())
    tensors, scales = {}, {}
    for name, layer in layers.items():
        up, missing = layer.up, rank - len(layer.down)
        if is_dora:  # diag(d) W + B A = m V / |V|, with V = W + diag(1/d) B A and m = sign(d) |W'|, row by row
            module = model.get_submodule(name)
            scale = scales[name] = torch.ones(len(up)) if layer.row_scale is None else layer.row_scale
            norms = module.weight.detach().cpu().float().norm(dim=1 if isinstance(module, torch.nn.Linear) else 0)
            tensors[f"{name}.lora_magnitude_vector"], up = (
                scale.sign() * norms,
                (up / scale[:, None]).nan_to_num(0, 0, 0),
            )
        tensors[f"{name}.lora_A.weight"] = pad(layer.down, (0, 0, 0, missing))
        tensors[f"{name}.lora_B.weight"] = pad(up, (0, missing))
    for name in adapter.whole:
        tensors |= {
            f"{name}.{key}": value.cpu().clone() for key, value in model.get_submodule(name).state_dict().items()
        }
    folder = checkpoint / ADAPTER
    shutil.rmtree(folder, ignore_errors=True)
    config = LoraConfig(r=rank, lora_alpha=rank, target_modules=sorted(layers), use_dora=is_dora, task_type="CAUSAL_LM")
    config.modules_to_save, config.inference_mode = sorted(adapter.whole) or None, True
    config.base_model_name_or_path, config.revision = adapter.base, adapter.revision
    config.save_pretrained(str(folder))
    named = {PREFIX + name: tensor.contiguous() for name, tensor in tensors.items()}
    save_file(named, folder / TENSORS, metadata={"format": "pt"})
    if is_dora:
        torch.save(scales, folder / ROW_SCALES)


def rename_base(checkpoint: Path, base: str, revision: str | None) -> None:
    file = checkpoint / ADAPTER / CONFIG
    write_json(file, settings_in(file) | {"base_model_name_or_path": name_base(base), "revision": revision})


def drop_adapter(checkpoint: Path, name: str) -> None:
    """For weights that came from an adapter, and that no adapter of the base gives."""
    shutil.rmtree(checkpoint / ADAPTER, ignore_errors=True)
    logging.getLogger("refinery").warning(
        f"{name}: only merged weights are saved: its change cannot be written as LoRA on linear layers of the base"
    )


def _is_inside(name: str, modules: frozenset[str] | set[str]) -> bool:
    return any(f"{name}.".startswith(f"{module}.") for module in modules)
