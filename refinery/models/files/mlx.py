"""Read the LoRA and DoRA adapters of mlx-lm, by rewriting them once as peft's, in the user's cache folder.

mlx-lm computes x W^T + scale (x a) b. So peft's A and B are a and b transposed, and its alpha is scale times the rank.
"""

import json
import os
import re
import shutil
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.files.outputs import cache_folder
from refinery.models.files.digests import file_digests
from refinery.records import digest
from refinery.versions import needed_by

WEIGHTS, CONFIG = "adapters.safetensors", "adapter_config.json"
PARTS = {"lora_a": "lora_A.weight", "lora_b": "lora_B.weight", "m": "lora_magnitude_vector"}
"""mlx-lm's name of a layer's tensor, and peft's."""
FUSE = "merge it with `mlx_lm.fuse --dequantize`, and name the folder that this writes"


def is_mlx_adapter(place: Path) -> bool:
    return (place / WEIGHTS).is_file() and not any(place.glob("adapter_model.*"))


def convert_adapter(place: Path, config: dict[str, Any]) -> Path:
    """Return a folder with the adapter in peft's format. Raises UserError if peft has no equivalent."""
    target = cache_folder() / "mlx" / digest(file_digests([place / WEIGHTS, place / CONFIG]))
    if target.exists():
        return target
    with needed_by("an MLX adapter"):
        from safetensors.torch import load_file, save_file

    scale = (config.get("lora_parameters") or {}).get("scale")
    if scale is None:
        raise UserError(f"an MLX adapter whose {CONFIG} has no lora_parameters.scale; {FUSE}")
    tensors, layers, ranks = {}, set(), set()
    for name, tensor in load_file(place / WEIGHTS).items():
        layer, _, part = name.rpartition(".")
        if part not in PARTS or tensor.dim() > 2 or "embed" in layer:
            raise UserError(f"an MLX adapter that trains more than linear layers by LoRA ({name}); {FUSE}")
        tensors[f"base_model.model.{layer}.{PARTS[part]}"] = tensor.t().contiguous()
        layers.add(re.sub(r"^.*?(?=\blayers\.)", "", layer))  # the libraries nest a multimodal model differently
        ranks |= {len(tensor)} if part == "lora_b" else set()
    rank = max(ranks, default=1)
    settings = {"peft_type": "LORA", "task_type": "CAUSAL_LM", "base_model_name_or_path": config.get("model")}
    settings |= {"r": rank, "lora_alpha": scale * rank, "target_modules": sorted(layers)}
    settings |= {"use_dora": any(name.endswith(PARTS["m"]) for name in tensors)}
    partial = target.with_name(f"{target.name}.{os.getpid()}")
    partial.mkdir(parents=True, exist_ok=True)
    save_file(tensors, partial / "adapter_model.safetensors", metadata={"format": "pt"})
    (partial / CONFIG).write_text(json.dumps(settings, indent=2), "utf-8")
    try:
        partial.rename(target)
    except OSError:  # another process was first
        shutil.rmtree(partial)
    return target
