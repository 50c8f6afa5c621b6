"""A model's weights, read from its files one tensor at a time. Light: torch is imported on first use."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from refinery.models import weights
from refinery.models.files.reference import ModelRef


def list_floats(model: Any) -> dict[str, Any]:
    """Return the model's floating-point tensors by name; a tied one under its first."""
    first = {id(each): (name, each) for name, each in reversed(model.state_dict(keep_vars=True).items())}
    return {name: each for name, each in first.values() if each.is_floating_point()}


def is_stored_as_loaded(model: Any, folder: Path | None) -> bool:
    """Whether the files in `folder` hold each tensor as `model` does. Loading may rename, stack or dequantise them."""
    from transformers.conversion_mapping import get_model_conversion_mapping
    from transformers.core_model_loading import WeightConverter

    if folder is None or "quantization_config" in weights.settings_in(folder / "config.json"):
        return False
    stored = weights.shapes(folder) if all(map(Path.is_file, _list_shards(folder))) else {}
    is_converted = any(isinstance(each, WeightConverter) for each in get_model_conversion_mapping(model))
    return not is_converted and all(stored.get(name) == tuple(each.shape) for name, each in list_floats(model).items())


def open_weights(source: ModelRef, like: Any) -> Callable[[str], Any]:
    """Return what reads a tensor of `source` in float32, by its name in the model `like`; None for an unknown name.
    Where the files are not stored as loaded, all of `source` is held."""
    from safetensors import safe_open

    folder = source.find_folder()
    if folder is None or not is_stored_as_loaded(like, folder):
        return source.load("float32", "cpu")[0].state_dict().get  # type: ignore[no-any-return]
    files = {name: file for file in _list_shards(folder) for name in safe_open(file, "pt").keys()}
    # opened anew for each, since the pages of a file count as this process's for as long as it is mapped
    return lambda name: safe_open(files[name], "pt").get_tensor(name).float() if name in files else None


def _list_shards(folder: Path) -> list[Path]:
    """Those that transformers loads: a folder may hold another tool's too."""
    index = weights.settings_in(folder / "model.safetensors.index.json").get("weight_map", {})
    return [folder / name for name in sorted({*index.values()})] or [folder / "model.safetensors"]
