"""Write the trained weights into a checkpoint folder."""

import logging
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

from refinery.models import weights
from refinery.models.loading import lost, merge_adapter, refuse, with_adapter
from refinery.spec import catalog
from trainers import processes
from trainers.job import Run, TrainJob
from trainers.params import TrainParams
from trainers.weights.adapter import (
    ADAPTER,
    Adapter,
    count_whole_layers,
    find_changed_modules,
    name_base,
    read_adapter,
    rename_base,
    write_adapter,
)
from trainers.weights.casting import cast_parameters
from trainers.weights.checkpoint import write_checkpoint
from trainers.weights.rounding import Update, full_updates, kept_in_bfloat16, lora_updates
from trainers.weights.unmerged import stays_unmerged, write_unmerged

ENOUGH = 0.9
"""Warn if bfloat16 keeps less than this share of the update."""


def saves_bfloat16(params: TrainParams, computes_bfloat16: bool) -> bool:
    return computes_bfloat16 if params.save_dtype == "auto" else params.save_dtype == "bfloat16"


def gather_and_save(trainer: Any, run: Run, folder: Path) -> None:
    """Save the model. Sharded weights are gathered first, which needs all processes."""
    split = processes.split(trainer.accelerator)
    whole = trainer.accelerator.get_state_dict(trainer.deepspeed or trainer.model) if split else None
    processes.load_whole_models()
    if trainer.accelerator.is_main_process:
        save(trainer, run, folder, whole)


def save(trainer: Any, run: Run, folder: Path, whole: dict[str, Any] | None) -> None:
    """Save weights and tokenizer in the dtype `save_dtype`. An adapter is saved both separately and merged."""
    model = trainer.accelerator.unwrap_model(trainer.model) if whole is None else _filled(run, whole)
    bfloat16, updates = saves_bfloat16(run.job.params, run.arguments["bf16"]), None
    if run.adapter is not None:
        model.save_pretrained(folder / ADAPTER)
        if not run.job.origin:  # otherwise it is joined with an earlier adapter, which takes the merged model
            rename_base(folder, weights.resolve(run.job.model), run.job.revision)
            if stays_unmerged(run.job, folder):
                run.notes |= write_unmerged(run.job, run.tokenizer, folder, bfloat16=bfloat16)
                return
        if run.job.params.bits is not None or (run.arguments["bf16"] and not bfloat16):  # its base was rounded
            base = _before(run, "bfloat16" if bfloat16 else "float32")
            model = with_adapter(base, str(folder / ADAPTER), merged=False)
        updates = list(lora_updates(model)) if bfloat16 else []
        model = merge_adapter(model)
        _join_adapters(run.job, model, folder)
    run.notes |= write_result(run.job, model, run.tokenizer, folder, bfloat16=bfloat16, updates=updates)


def write_result(
    job: TrainJob, model: Any, tokenizer: Any, folder: Path, *, bfloat16: bool, updates: Iterable[Update] | None = None
) -> dict[str, Any]:
    """Write the merged model, unless the adapter that is in `folder` will do; return the entries for the manifest."""
    if layers := count_whole_layers(folder):
        logging.getLogger("refinery").warning(
            f"{job.name}: its adapter holds {layers:,} layers whole, since their change is not of low rank; peft loads "
            "it, and a server needs the merged weights"
        )
    if stays_unmerged(job, folder):
        return write_unmerged(job, tokenizer, folder, bfloat16=bfloat16)
    return write_weights(model, tokenizer, folder, bfloat16=bfloat16, updates=updates, origin=find_origin(job))


def find_origin(job: TrainJob) -> Path | None:
    """Return the folder of the spec's model, for a job that starts from `init`."""
    return job.base.find_folder() if job.params.init else None


def _read_start(job: TrainJob, model: Any) -> Adapter | None:
    """The adapter of the weights that the job starts from, if we wrote them."""
    return read_adapter(Path(job.model), model) if Path(job.model).is_relative_to(job.out) else None


def _join_adapters(job: TrainJob, model: Any, folder: Path) -> None:
    """Make the saved adapter fit the first base if the job's start came from an adapter, and else that start."""
    trained = (earlier := _read_start(job, model)) and read_adapter(folder, model)
    if earlier and trained:
        write_adapter(earlier.then(trained), model, folder)
    else:
        rename_base(folder, weights.resolve(job.model), None if job.origin else job.revision)


def scale_adapter(job: TrainJob, tuned: Path, model: Any, folder: Path) -> None:
    """Give weights that a method derived from `tuned` an adapter, if `tuned` came from one."""
    if not tuned.is_relative_to(job.out) or not (tuned / ADAPTER).is_dir():
        return
    share_kept, adapter = catalog.method(job.method).share_kept, read_adapter(tuned, model)
    earlier = _read_start(job, model)
    base = earlier.base if earlier else weights.resolve(job.model)
    if adapter is None or name_base(adapter.base) != name_base(base):
        logging.getLogger("refinery").warning(f"{job.name}: only merged weights are saved: all of them have changed")
        return
    if share_kept is None:
        before, _ = replace(job.base, name=adapter.base, revision=adapter.revision).load("float32", "cpu")
        changed = find_changed_modules(model, before)
        return write_adapter(Adapter(adapter.base, adapter.revision, {}, changed), model, folder)
    share = share_kept(job.params)
    # A later stage goes back to the one before it, whose ranks come first in the joined adapter.
    scaled = earlier.then(adapter.without(earlier).scaled(share)) if earlier else adapter.scaled(share)
    write_adapter(scaled, model, folder)


def _before(run: Run, dtype: str) -> Any:
    """Load the model from before training on the CPU, with the current generation settings."""
    model = run.job.start.load(dtype, "cpu")[0]
    model.generation_config = run.model.generation_config
    return model


def _filled(run: Run, whole: dict[str, Any]) -> Any:
    """Return a new model on the CPU with these weights, including adapters if they were trained."""
    model = _before(run, "float32")
    model.sampled_weights = getattr(run.model, "sampled_weights", {})
    if run.adapter is not None:
        from peft import get_peft_model

        model = get_peft_model(model, run.adapter)
    missing, unexpected = model.load_state_dict(whole, strict=False)
    refuse("gathered weights", lost(model, missing), set(unexpected))
    return model


def write_weights(
    model: Any,
    tokenizer: Any,
    folder: Path,
    *,
    bfloat16: bool,
    updates: Iterable[Update] | None = None,
    origin: Path | None = None,
) -> dict[str, Any]:
    """Cast the model in place and save it; return the entries for the manifest. Warns if bfloat16 loses much of
    `updates`, by default the change since `remember_weights`."""
    import torch

    kept = kept_in_bfloat16(full_updates(model) if updates is None else updates) if bfloat16 else None
    if kept is not None and kept < ENOUGH:
        logging.getLogger("refinery").warning(
            "checkpoint %s: saving in bfloat16 keeps only %.0f%% of the weight update; raise `learning_rate`, or set "
            "`save_dtype: float32` and `evaluate.dtype: float32`",
            folder.name[:8],
            100 * kept,
        )
    cast_parameters(model, torch.bfloat16 if bfloat16 else torch.float32)
    write_checkpoint(model, tokenizer, folder, origin=origin)
    return {"saved_dtype": "bfloat16" if bfloat16 else "float32"} | (
        {} if kept is None else {"update_kept": round(kept, 3)}
    )
