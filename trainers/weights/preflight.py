"""What is checked on a loaded model before the first training step, so that no run fails after its last."""

import shutil
import tempfile
from pathlib import Path
from typing import Any

from refinery.errors import UserError, one_line
from refinery.models.weights import settings_in
from trainers import processes
from trainers.folder import STATE
from trainers.job import Run
from trainers.weights.checkpoint import base_folder, make_savable, write_checkpoint
from trainers.weights.freezing import freeze_layers
from trainers.weights.lora import lora_coverage
from trainers.weights.rounding import count_saved_bytes, remember_weights

SMALL = 500_000_000
"""Parameters up to which the trial save writes the tensors too; a larger model would take minutes."""

_saved: set[Any] = set()
"""The models whose trial save has succeeded in this process."""


def preflight(run: Run, folder: Path) -> None:
    """Check the fast paths, freeze what text does not train, and try the save. Adds to the run's notes for the manifest
    and for the user. Raises UserError if the trained model could not be saved in `folder`."""
    from refinery.models.local import fast_paths
    from refinery.models.local.head import other_modalities

    model, lines = run.model, run.course.told
    make_savable(model)
    processes.shared(lambda: _try_saving(run, folder))
    run.notes["fast_paths"] = fast_paths.check_all(model)
    if towers := other_modalities(model):
        for tower in towers.values():
            tower.requires_grad_(False)
        names = ", ".join(name.rpartition(".")[2] for name in towers)
        lines.append(f"only the language model is trained; the checkpoint keeps {names} unchanged")
    if run.job.params.freeze_layers:
        freeze_layers(model, run.job.params.freeze_layers)
    if run.adapter is not None:
        share, line = lora_coverage(run.job, model, run.adapter)
        run.notes["lora_coverage"] = round(share, 4)
        lines.append(line)
    else:
        remember_weights(model, dict(model.named_parameters()))
    if masked := sum(row.lead_start is not None for row in run.prepared.rows):
        run.notes["empty_think_blocks_masked"] = masked
        lines.append(
            f"{masked:,} rows have no reasoning: their empty think block carries no loss, so it does not teach the "
            "model to stop thinking"
        )


def _try_saving(run: Run, folder: Path) -> None:
    job, model = run.job, run.model
    base, quantised = base_folder(model), getattr(model, "is_quantized", False)
    if quantised and base and "quantization_config" in settings_in(base / "config.json"):
        cure = "name its unquantised release, and set `lora: {bits: 4}` to save memory"
        raise UserError(f"{job.name}: {job.model} is stored quantised, so trained weights cannot be merged in; {cure}")
    (folder / STATE).mkdir(parents=True, exist_ok=True)
    size = model.num_parameters()
    needed = size * count_saved_bytes(job.params.save_dtype)
    if needed > (free := shutil.disk_usage(folder).free):
        sizes = f"{needed / 2**30:.1f} GiB, and {folder.parent} has {free / 2**30:.1f} GiB free"
        raise UserError(f"{job.name}: its checkpoint needs {sizes}; free some space or move `store`")
    if (key := (job.model, job.base_identity)) in _saved:
        return
    try:
        with tempfile.TemporaryDirectory(dir=folder / STATE) as trial:
            write_checkpoint(model, run.tokenizer, Path(trial), tensors=size <= SMALL and not quantised)
    except (ValueError, RuntimeError, TypeError, NotImplementedError) as error:
        cure = "correct the model's files, or train another model"
        raise UserError(f"{job.name}: {job.model} loads but cannot be saved ({one_line(error)}); {cure}") from error
    _saved.add(key)
