"""Write the trained weights into a checkpoint folder."""

import logging
from dataclasses import replace
from pathlib import Path
from typing import Any

from refinery.models import weights
from refinery.models.loading import lost, merge_adapter, refuse, with_adapter
from refinery.spec import catalog
from trainers import processes
from trainers.job import Run, TrainJob, get_compute_dtype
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
from trainers.weights.rounding import (
    ENOUGH,
    check_rounding,
    choose_save_dtype,
    full_updates,
    lora_updates,
    measure_rounding,
)
from trainers.weights.unmerged import stays_unmerged, write_unmerged


def gather_and_save(trainer: Any, run: Run, folder: Path) -> None:
    """Save the model. Sharded weights are gathered first, which needs all processes."""
    split = processes.split(trainer.accelerator)
    whole = trainer.accelerator.get_state_dict(trainer.deepspeed or trainer.model) if split else None
    processes.load_whole_models()
    if trainer.accelerator.is_main_process:
        save(trainer, run, folder, whole)


def save(trainer: Any, run: Run, folder: Path, whole: dict[str, Any] | None) -> None:
    """Save weights and tokenizer. An adapter is saved both separately and merged."""
    model = trainer.accelerator.unwrap_model(trainer.model) if whole is None else _filled(run, whole)
    compute_dtype = get_compute_dtype(run)
    shares = _measure_shares(run.job, model, has_adapter=run.adapter is not None)
    dtype = choose_save_dtype(run.job.params.save_dtype, compute_dtype, shares)
    if run.adapter is not None:
        model.save_pretrained(folder / ADAPTER)
        if not run.job.origin:  # otherwise it is joined with an earlier adapter, which takes the merged model
            rename_base(folder, weights.resolve(run.job.model), run.job.revision)
            if stays_unmerged(run.job, folder):
                run.notes |= write_result(run.job, model, run.tokenizer, folder, compute_dtype, shares)
                return
        if run.job.params.bits is not None or compute_dtype not in ("float32", dtype):  # its base was rounded
            model = with_adapter(_before(run, dtype), str(folder / ADAPTER), merged=False)
        model = merge_adapter(model)
        _join_adapters(run.job, model, folder)
    run.notes |= write_result(run.job, model, run.tokenizer, folder, compute_dtype, shares)


def _measure_shares(job: TrainJob, model: Any, *, has_adapter: bool = False) -> dict[str, float]:
    """Return the share that each 16-bit dtype keeps of this update or, if less, of the one that the job starts from."""
    shares = measure_rounding(lora_updates(model) if has_adapter else full_updates(model))
    start = weights.folder_here(job.params.init or job.model)
    for dtype, share in weights.read_lossy_dtypes(start).items():
        shares[dtype] = min(share, shares.get(dtype, 1.0))
    return shares


def write_result(
    job: TrainJob, model: Any, tokenizer: Any, folder: Path, compute_dtype: str, shares: dict[str, float] | None = None
) -> dict[str, Any]:
    """Write the merged model, unless the adapter that is in `folder` will do; return the entries for the manifest.
    `shares`: from `measure_rounding`; by default, of the change since `remember_weights`."""
    import torch

    if layers := count_whole_layers(folder):
        logging.getLogger("refinery").warning(
            f"{job.name}: its adapter holds {layers:,} layers whole, since their change is not of low rank; peft loads "
            "it, and a server needs the merged weights"
        )
    if shares is None:
        shares = _measure_shares(job, model)
    dtype = choose_save_dtype(job.params.save_dtype, compute_dtype, shares)
    entries: dict[str, Any] = {"saved_dtype": dtype}
    is_unmerged = stays_unmerged(job, folder)
    lossy = {name: share for name, share in shares.items() if share < ENOUGH}
    if lossy and (dtype == "float32" or is_unmerged):  # otherwise nothing is left to lose
        entries["lossy_dtypes"] = lossy
    if is_unmerged:
        write_unmerged(job, tokenizer, folder)
        return entries | {"merged": False}
    entries |= check_rounding(shares, dtype, f"checkpoint {folder.name[:8]}", "remove `save_dtype` to keep all of it")
    cast_parameters(model, getattr(torch, dtype))
    write_checkpoint(model, tokenizer, folder, origin=find_origin(job))
    return entries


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
