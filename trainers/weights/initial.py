"""Start from weights that were fine-tuned elsewhere (the parameter `init`). Light: torch is imported on first use."""

from dataclasses import replace
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.files.atomic import writing_atomically
from refinery.models import weights
from trainers import processes
from trainers.folder import STATE
from trainers.job import Run, TrainJob, get_compute_dtype
from trainers.weights.adapter import merge_foreign, write_adapter
from trainers.weights.checkpoint import base_folder, write_checkpoint


def starting_from_init(job: TrainJob, folder: Path) -> TrainJob:
    """Return the job with `init` as its model and the spec's model as its origin; the same job if it has no `init`."""
    if not job.params.init:
        return job
    return replace(job, model=str(processes.shared(lambda: initial_folder(job, folder))), origin=job.model)


def initial_folder(job: TrainJob, folder: Path) -> Path:
    """Return a folder with the full weights of `init`. An adapter is merged into the spec's model, and kept with the
    training state until the checkpoint in `folder` is complete."""
    given = weights.folder(job.params.init, fetch=True)
    assert given is not None
    if wrong := weights.broken(given, job.start.find_folder(), job.model):
        raise UserError(f"{job.name}: init {job.params.init}: {wrong}")
    if not weights.is_adapter(given):
        return given
    merged = folder / STATE / "init"
    if not merged.exists():
        model = job.start.load("float32", "cpu")[0]
        tokenizer = job.start.load_tokenizer(str(given))
        model, adapter = merge_foreign(model, given, tokenizer, weights.resolve(job.model), job.revision)
        with writing_atomically(merged) as partial:
            write_adapter(adapter, model, partial)
            write_checkpoint(model, tokenizer, partial, origin=base_folder(model))
    return merged


def load_base(run: Run) -> Any:
    """The spec's model, frozen; quantised like the trained one, so that two of 7B fit a card of 24 GB."""
    from refinery.models.local.head import check_head

    first = run.prepared.rows[0]
    base, _ = run.job.base.load(get_compute_dtype(run), bits=run.job.params.bits)
    run.prepared.ending.teach(base)
    check_head(base, first.prompt + first.answer)
    return base.requires_grad_(False)


def check_vocabulary(run: Run) -> None:
    """Raise UserError if the spec's model cannot be compared with `init` token by token."""
    base = run.job.base.load_tokenizer().get_vocab()
    if changed := len(run.tokenizer.get_vocab().items() - base.items()):
        raise UserError(
            f"{run.job.name}: the tokenizer of {run.job.params.init} has {changed:,} tokens that {run.job.origin} "
            "lacks or numbers differently: name a base model with the same tokenizer"
        )
