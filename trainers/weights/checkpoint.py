"""A checkpoint is its base's folder with the trained tensors replaced, plus the end token and the chat template.

transformers alone would save the switches that trainers set (`use_cache`, `output_router_logits`), and leave out the
processor's files and the tensors that it does not load. A server that runs the base may refuse such a folder.
"""

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache, partial
from pathlib import Path
from typing import Any

from refinery.files.atomic import writing_atomically
from refinery.models import weights
from refinery.models.quiet import quiet
from refinery.models.tokens import end_tokens
from refinery.models.weights import settings_in
from trainers.folder import open_to_readers
from trainers.weights.adapter import ADAPTER
from trainers.weights.tokenizer_files import write_tokenizer

COPIED = ("*processor*.json", "tokenizer.model", "tekken.json", "LICENSE*", "NOTICE*")
"""The base's files that training leaves as they are."""
FROM_MODEL = ("architectures", "vocab_size", "tie_word_embeddings", "quantization_config")
"""Configuration keys that describe the saved weights rather than the base's."""
SWITCHES = ("use_cache", "output_router_logits")
SHARD = "5GB"
"""Bounds the memory that adding tensors to the last shard takes."""


def write_checkpoint(
    model: Any, tokenizer: Any, folder: Path, *, tensors: bool = True, origin: Path | None = None
) -> None:
    """Save a model from refinery.models.loading.load in its current dtype; without `tensors`, all files but those.
    Every folder of weights is written here, and an `adapter/` that is in it already gets the tokenizer too. `origin`:
    the folder of the spec's model, if the model was loaded from another trainer's."""
    make_savable(model)
    _declare_end_tokens(model, tokenizer)
    with quiet():
        model.save_pretrained(folder, max_shard_size=SHARD, state_dict=None if tensors else {})
    base = base_folder(model)
    for place in filter(Path.is_dir, (folder, folder / ADAPTER)):
        write_tokenizer(tokenizer, place, base, origin)
    if base is not None:
        _restore_base_files(model, base, folder, tensors=tensors)
    open_to_readers(folder)


def _declare_end_tokens(model: Any, tokenizer: Any) -> None:
    """Make plain `generate` stop where evaluation does."""
    declared = model.generation_config.eos_token_id
    known = declared if isinstance(declared, list) else [] if declared is None else [declared]
    if missing := sorted(end_tokens(model, tokenizer) - {*known}):
        model.generation_config.eos_token_id = [*known, *missing]


def _restore_base_files(model: Any, base: Path, folder: Path, *, tensors: bool) -> None:
    config = _merge_config(settings_in(base / "config.json"), settings_in(folder / "config.json"))
    _write_json(folder / "config.json", config)
    if generation := settings_in(base / "generation_config.json"):
        ids = {key: getattr(model.generation_config, key) for key in ("eos_token_id", "pad_token_id")}
        _write_json(
            folder / "generation_config.json", generation | {key: id for key, id in ids.items() if id is not None}
        )
    for pattern in (*COPIED, *(["*.py"] if "auto_map" in config else [])):
        for file in base.glob(pattern):
            if file.is_file() and not (folder / file.name).exists():
                shutil.copyfile(file, folder / file.name)
    if tensors and "quantization_config" not in settings_in(base / "config.json"):
        _add_unloaded_tensors(model, base, folder)


@contextmanager
def in_memory_names(model: Any) -> Iterator[None]:
    """Within the block, `save_pretrained` names tensors as `state_dict` does, not as they are published. Trainer
    resumes by these names, and skips tensors that have others: experts, and most of a multimodal model."""
    if not hasattr(model, "get_base_model"):  # peft names an adapter's tensors itself
        vars(model)["save_pretrained"] = partial(model.save_pretrained, save_original_format=False)
    try:
        yield
    finally:
        vars(model).pop("save_pretrained", None)


def base_folder(model: Any) -> Path | None:
    """The folder that the model was loaded from; None for a model that was made otherwise."""
    return _fetch_folder(*model.loaded_from) if hasattr(model, "loaded_from") else None


@cache
def _fetch_folder(model: str, revision: str | None) -> Path | None:
    """Loading a hub model does not download the files that are copied."""
    return weights.folder(model, revision, fetch=True, weights=False)


def make_savable(model: Any) -> None:
    """Drop the generation settings that transformers loads but refuses to save, such as a temperature without
    `do_sample`. They have no effect, and `write_checkpoint` keeps them in the file."""
    from transformers import GenerationConfig

    def valid(settings: dict[str, Any]) -> bool:
        try:
            GenerationConfig(**settings).validate(strict=True)
        except ValueError:
            return False
        return True

    settings = model.generation_config.to_diff_dict()
    if not valid(settings):
        kept = {key: settings[key] for key in ("do_sample", "num_beams") if key in settings}
        kept |= {key: value for key, value in settings.items() if valid({**kept, key: value})}
        model.generation_config = GenerationConfig(**kept)


def _merge_config(base: dict[str, Any], saved: dict[str, Any]) -> dict[str, Any]:
    """Return the base's configuration with the dtype and the FROM_MODEL keys of the saved one."""
    dtype = saved.get("dtype")
    if base.get("model_type") != saved.get("model_type"):  # the language model of a checkpoint without a vision tower
        base = base.get("text_config", base)
        return {key: value for key, value in saved.items() if key not in SWITCHES} | {
            key: base[key] for key in SWITCHES if key in base
        }

    def merge(base: dict[str, Any], saved: dict[str, Any]) -> dict[str, Any]:
        merged = {key: value for key, value in base.items() if key != "quantization_config"}
        for key, value in merged.items():
            if key in ("dtype", "torch_dtype") and value:
                merged[key] = dtype
            elif key.endswith("_config") and isinstance(value, dict) and isinstance(saved.get(key), dict):
                merged[key] = merge(value, saved[key])
        return merged | {key: saved[key] for key in FROM_MODEL if saved.get(key) is not None}

    return merge(base, saved) | {"dtype": dtype}


def _add_unloaded_tensors(model: Any, base: Path, folder: Path) -> None:
    """Copy the base's tensors for which transformers has no module, such as the multi-token prediction layers that
    servers use for speculative decoding."""
    from safetensors import safe_open
    from safetensors.torch import load_file, save_file

    def files_by_tensor(place: Path) -> dict[str, Path]:
        shards = sorted(place.glob("model*.safetensors"))
        return {name: file for file in shards for name in safe_open(file, "pt").keys()}

    in_base, saved = files_by_tensor(base), files_by_tensor(folder)
    if not saved.keys() < in_base.keys():  # nothing is missing, or the base names its tensors differently
        return
    modules = {name.rpartition(".")[0] for name in saved}
    tied = tuple(f".{'.'.join(name.split('.')[-2:])}" for name in model.all_tied_weights_keys)
    missing = [name for name in in_base if name not in saved and name.rpartition(".")[0] not in modules]
    missing = [name for name in missing if not f".{name}".endswith((*tied, ".inv_freq"))]
    if not missing:
        return
    added = {name: safe_open(in_base[name], "pt").get_tensor(name) for name in missing}
    last = max(saved.values())
    with writing_atomically(last) as partial:
        save_file(load_file(last) | added, partial, metadata={"format": "pt"})
    if index := settings_in(folder / "model.safetensors.index.json"):
        index["weight_map"] |= dict.fromkeys(added, last.name)
        index["metadata"]["total_size"] += sum(tensor.nbytes for tensor in added.values())
        _write_json(folder / "model.safetensors.index.json", index)


def _write_json(file: Path, content: dict[str, Any]) -> None:
    file.write_text(json.dumps(content, indent=2, sort_keys=True) + "\n", "utf-8")
