"""Checkpoints that are an adapter alone (`lora: {merge: false}`), of which only the chosen one is ever merged."""

import shutil
from pathlib import Path
from typing import Any

from refinery.models import weights
from refinery.models.files.reference import ModelRef
from refinery.models.loading import merge_adapter, with_adapter
from trainers.folder import MANIFEST, open_to_readers, read_json
from trainers.job import TrainJob
from trainers.weights.adapter import ADAPTER, CONFIG, TENSORS, count_whole_layers, name_base
from trainers.weights.casting import cast_parameters
from trainers.weights.checkpoint import write_checkpoint
from trainers.weights.rounding import check_rounding, lora_updates, measure_rounding
from trainers.weights.tokenizer_files import write_tokenizer


def stays_unmerged(job: TrainJob, folder: Path) -> bool:
    """Whether the job asks for that, and the adapter in `folder` fits the spec's model. One that was trained on other
    full weights does not, and whole layers do not fit a base in 4 bits."""
    if job.params.lora is None or job.params.lora.merge or job.role == "rewriter" or count_whole_layers(folder):
        return False
    named = weights.settings_in(folder / ADAPTER / CONFIG).get("base_model_name_or_path")
    return named is not None and name_base(named) == name_base(weights.resolve(job.base.name))


def write_unmerged(job: TrainJob, tokenizer: Any, folder: Path) -> None:
    """Make `folder` one that peft and transformers load as an adapter."""
    base = job.base.find_folder()
    for place in (folder, folder / ADAPTER):
        write_tokenizer(tokenizer, place, base, base)
    for name in (CONFIG, TENSORS):
        shutil.copyfile(folder / ADAPTER / name, folder / name)
    open_to_readers(folder)


def merge_in_place(folder: Path, base: ModelRef, destination: Path) -> dict[str, float]:
    """Turn a copy of such a checkpoint into whole weights, with the adapter in `adapter/`; return the entries for the
    manifest. Warns if they are not what was scored. `destination`: where the user will find the folder."""
    import torch

    dtype = (read_json(folder / MANIFEST) or {})["saved_dtype"]
    for name in (CONFIG, TENSORS):
        (folder / name).unlink()
    tokenizer = base.load_tokenizer(adapter := str(folder / ADAPTER))
    model = with_adapter(base.load(dtype, "cpu")[0], adapter, merged=False, tokenizer=tokenizer)
    cure = f"serve {destination / ADAPTER} on the base, which has all of it, or remove `save_dtype`"
    kept = check_rounding(measure_rounding(lora_updates(model)), dtype, str(destination), cure)
    model = merge_adapter(model)
    cast_parameters(model, getattr(torch, dtype))
    write_checkpoint(model, tokenizer, folder, origin=base.find_folder())
    return kept
