"""The flow that all methods share, from rows to a checkpoint. The manifest, written last, marks it complete."""

import contextlib
import math
import os
import shutil
import time
import traceback
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.models.files.gguf import stored_as
from refinery.models.loading import load, quiet
from refinery.models.local.devices import arithmetic
from refinery.models.tokens import switch
from refinery.models.weights import resolve
from refinery.spec.catalog import METHODS, module
from refinery.store.database import Held
from refinery.versions import EXTRAS, install_command, versions
from trainers import processes
from trainers.folder import (
    CONFIGURATION,
    MANIFEST,
    MARKER,
    STATE,
    claim,
    last_whole,
    read_json,
    stands,
    step_of,
    write_json,
)
from trainers.job import (
    Diverged,
    Progress,
    Run,
    TrainJob,
    configuration,
    course,
    directory,
    fingerprint,
    longer,
    parent,
)
from trainers.memory_estimate import footprint
from trainers.watch.energy import Meter
from trainers.watch.trackers import tracked, tracking
from trainers.weights.initial import initial_folder, starting_from_init
from trainers.weights.lora import build_lora_config
from trainers.weights.saving import gather_and_save, save, write_weights

__all__ = ["CONFIGURATION", "Progress", "TrainJob", "fingerprint", "save", "train"]


SPLIT = any(os.environ.get(f"ACCELERATE_USE_{way}") for way in ("FSDP", "DEEPSPEED"))
"""Whether the launcher of this process already chose how to shard the weights."""

Say = Callable[[str], None]
"""Takes a line to show to the user."""


def train(job: TrainJob, progress: Progress | None = None, say: Say = lambda line: None) -> Path:
    """Return the job's checkpoint folder; train first unless the checkpoint is complete.

    An interrupted run resumes from its last checkpoint and, on a CPU, ends with the same weights as an uninterrupted
    one. `progress` is called after each optimiser step. Raises UserError if the model, its chat template or the rows
    are unusable, or if the folder holds another configuration.
    """
    folder, method = directory(job), module(METHODS, job.method)
    if not processes.first():
        job, say = replace(job, store=None), lambda line: None
    manifest = processes.shared(lambda: read_json(folder / MANIFEST))
    if manifest is None:
        derived = hasattr(method, "change")
        parts = train(parent(job, method.AFTER), progress, say) if derived and not job.params.init else None
        processes.shared(lambda: claim(folder, configuration(job)))
        _patiently(lambda: _start(job, folder), say)
        started = time.time()
        with quiet(), tracked(job.params.report_to, folder), _failing(job, folder):
            if derived:
                made = processes.shared(lambda: _changed(job, folder, parts or initial_folder(job, folder)))
            else:
                made = _trained(starting_from_init(job, folder), folder, progress, say)
            before = (read_json(folder / STATE / MANIFEST) or {}).get("seconds", 0.0)  # see _hand_on
            manifest = {**_head(job), **made, **_foot(started - before)}
            processes.shared(lambda: _hand_on(job, manifest, say))
            processes.shared(lambda: write_json(folder / MANIFEST, manifest))
    shutil.rmtree(folder / STATE, ignore_errors=True)
    _patiently(lambda: _record(job, folder, manifest), say)
    return folder


def _hand_on(job: TrainJob, manifest: dict[str, Any], say: Say) -> None:
    """Pass the last checkpoint, the metrics and the elapsed time of a run that stopped early to the longer run, which
    resumes from them as after an interruption."""
    last, heir = directory(job) / STATE / f"checkpoint-{manifest['steps']}", longer(job)
    if heir is None or not last.exists() or stands(directory(heir)) or (state := directory(heir) / STATE).exists():
        return
    if store := job.store:

        def copy() -> None:
            logged = store.training_metrics(fingerprint(job))
            store.add_training_metrics(fingerprint(heir), [(row["step"], row["name"], row["value"]) for row in logged])

        _patiently(copy, say)
    state.mkdir(parents=True)
    last.rename(state / last.name)
    write_json(state / MANIFEST, manifest)


def _patiently(write: Callable[[], None], say: Say) -> None:
    """Write to the store, retrying while another process holds it: a reader may delay training but never ends it."""
    while True:
        try:
            return write()
        except Held as error:
            say(f"waiting for the store: {error}")


def _trained(job: TrainJob, folder: Path, progress: Progress | None, say: Say) -> dict[str, Any]:
    """Train and save; return the entries for the manifest."""
    run = _prepare(job, folder)
    for line in run.course.told:
        say(f"{job.name}: {line}")
    if job.role == "rewriter" and (idle := processes.idle_gpus()):
        say(f"a rewriter is trained on one GPU; the {idle} others are idle")
    trainer, watch, resumed = _trainer(run, folder, progress)
    try:
        trainer.train(resume_from_checkpoint=str(resumed) if resumed else None)
    except Diverged as error:
        raise _stopped(run, folder, error) from None
    finally:
        trainer.close()
        watch.flush()
        if job.params.optimizer != "adamw":
            _forget_embeddings()
    _patiently(watch.finish, say)
    gather_and_save(trainer, run, folder)
    prepared, places = run.prepared, run.places[: len(run.places) * run.last_step // run.course.steps]
    return {
        "rows_trained": len(prepared.rows),
        "rows_dropped": dict(prepared.dropped),
        "steps": run.last_step,
        "answer_tokens": sum(len(prepared.rows[place].answer) for place in places),
        "prompts": prepared.prompts,
        "end_token": prepared.ending.token,
        "bfloat16": run.arguments["bf16"],
        "device": str(trainer.accelerator.device),
        "processes": trainer.accelerator.num_processes,
        **run.notes,
        **trainer.extra_state(),
        "final": watch.final(),
        "resumed_at_step": step_of(resumed) if resumed else 0,
    }


def _forget_embeddings() -> None:
    """Reset bitsandbytes, which would otherwise keep the embeddings of every model trained in this process."""
    from bitsandbytes.optim import GlobalOptimManager

    GlobalOptimManager.get_instance().initialize()


def _changed(job: TrainJob, folder: Path, tuned: Path) -> dict[str, Any]:
    """Derive and save weights from a finished checkpoint, without training; return the entries for the manifest."""
    model, tokenizer = module(METHODS, job.method).change(job, tuned)
    if job.params.init:
        import torch

        bfloat16 = arithmetic(dtype=job.params.dtype)[1] == torch.bfloat16
        write_weights(model, tokenizer, folder, bfloat16=bfloat16)
        untrained = {"rows_trained": 0, "rows_dropped": {}, "steps": 0, "answer_tokens": 0, "prompts": {}}
        return {**untrained, "bfloat16": bfloat16, "device": "cpu", "made_of": job.params.init}
    trained = read_json(tuned / MANIFEST) or {}
    write_weights(model, tokenizer, folder, bfloat16=trained["bfloat16"])
    kept = ("rows_trained", "rows_dropped", "steps", "answer_tokens", "prompts", "end_token", "bfloat16", "device")
    return {**{key: trained[key] for key in kept}, "made_of": tuned.name}


class Stopped(UserError):
    """A training run had to stop. `detail` gives the step, its rows and the last good checkpoint."""

    def __init__(self, message: str, detail: dict[str, Any]):
        super().__init__(message)
        self.detail = detail


def _stopped(run: Run, folder: Path, error: Diverged) -> Stopped:
    """Build the error. Also removes checkpoints written since the first bad step, so that the newest is a good one."""
    rows = run.course.batch(error.step)
    found = list((folder / STATE).glob("checkpoint-*"))
    for path in found:
        if step_of(path) >= error.since:
            shutil.rmtree(path, ignore_errors=True)  # another process may be removing it too
    last = max((step_of(path) for path in found if path.exists()), default=None)
    shown = ", ".join(rows[:8]) + (f" and {len(rows) - 8} more" if len(rows) > 8 else "")
    left = f"the last good checkpoint is of step {last}" if last else "there is no good checkpoint"
    where = f"at step {error.step} (rows {shown}); {left}; lower learning_rate"
    message = f"{run.job.name} seed {run.job.seed}: {error} {where}"
    detail = {"step": error.step, "since": error.since, "rows": rows, "rows_since": run.course.batch(error.since)}
    return Stopped(message, {**detail, "last_good_step": last})


@contextlib.contextmanager
def _failing(job: TrainJob, folder: Path) -> Iterator[None]:
    """Record in the store why a training run failed. Running out of memory becomes a UserError."""
    try:
        yield
    except Exception as error:
        if type(error).__name__ == "OutOfMemoryError":  # torch's, which is not imported here
            cure = "lower micro_batch_size, or set gradient_checkpointing: true or lora: true"
            error = UserError(f"{job.name} seed {job.seed}: out of memory; {cure}")
        if isinstance(error, UserError):
            detail = {"error": str(error), **getattr(error, "detail", {})}
        else:
            told = "".join(traceback.format_exception(error))
            detail = {"error": f"{type(error).__name__}: {error}", "traceback": told}
        if job.store is not None:
            job.store.fail_checkpoint(folder.name, detail)
        raise error


# ---- before


def _prepare(job: TrainJob, folder: Path) -> Run:
    params = job.params
    _there(job)
    processes.load_whole_models()
    if not SPLIT:
        os.environ.pop("ACCELERATE_USE_FSDP", None)  # accelerate leaves it set after a sharded run
    wide = params.lora is None or params.dtype == "float32"
    model, tokenizer = load(job.model, "float32" if wide else "auto", bits=params.bits, **job.load_options)
    switch(tokenizer, job.chat_template_kwargs, f"model {job.model}")
    found = course(job, tokenizer)
    found.prepared.ending.teach(model)
    arguments = _arguments(job, folder, found.steps, model.device)
    run = Run(job, model, tokenizer, found, arguments, build_lora_config(job, model), found.notes)
    arguments |= _splitting(run)
    return run


def _splitting(run: Run) -> dict[str, Any]:
    """Return FSDP2 arguments if a multi-process run does not fit one GPU and the launcher chose no sharding."""
    job = run.job
    if processes.count() == 1 or SPLIT or job.params.bits or (there := processes.gpu_memory()) is None:
        return {}
    share = job.params.micro_batch_size or job.params.batch_size // processes.count()
    params = job.params.model_copy(update={"micro_batch_size": share})
    needed = footprint(replace(job, params=params), run.course, run.model, on_gpu=True).total
    if needed <= there:
        return {}
    run.course.told.append("one GPU has no room for it: the weights are split over all of them (FSDP2)")
    return {"fsdp": True, "fsdp_config": {"state_dict_type": "FULL_STATE_DICT"}}


def _there(job: TrainJob) -> None:
    """Raise UserError if the job needs a library that is not installed."""
    for library in job.params.libraries:
        if find_spec(library) is None:
            cure = install_command(EXTRAS[library])
            raise UserError(f"{job.name}: lora.bits and 8-bit optimizers need {library}: {cure}")


def _arguments(job: TrainJob, folder: Path, total: int, device: Any) -> dict[str, Any]:
    """transformers.TrainingArguments: the job's parameters, and nothing printed, reported or sent anywhere."""
    import torch
    from accelerate import PartialState

    params, processes = job.params, PartialState(cpu=device.type == "cpu").num_processes
    if not params.shared_by(processes):
        raise UserError(f"{job.name}: {processes} processes cannot share its steps (batch_size {params.batch_size})")
    own = params.batch_size // processes
    micro = math.gcd(own, params.micro_batch_size or own)
    optimizer: str = "adamw_torch_fused" if params.optimizer == "adamw" else params.optimizer
    if device.type == "cpu":
        optimizer = optimizer.removeprefix("paged_")  # it would page out to CPU memory anyway
    return {
        "output_dir": str(folder / STATE),
        "per_device_train_batch_size": micro,
        "gradient_accumulation_steps": own // micro,
        "max_steps": total,
        "learning_rate": params.learning_rate,
        "weight_decay": params.weight_decay,
        "lr_scheduler_type": "constant_with_warmup" if params.schedule == "constant" else params.schedule,
        "warmup_steps": params.warmup_ratio,  # below 1 it is a share
        "max_grad_norm": params.max_grad_norm,
        "optim": optimizer,
        "use_cpu": device.type == "cpu",
        "bf16": arithmetic(device.type, params.dtype)[1] == torch.bfloat16,
        "gradient_checkpointing": params.gradient_checkpointing,
        "seed": job.seed,
        "save_strategy": "steps",
        "save_steps": params.save_every,
        "save_total_limit": 2,  # the newest may be incomplete
        "logging_steps": 1,
        **tracking(job.params.report_to, f"{job.name}-seed{job.seed}-{folder.name[:8]}"),
        "disable_tqdm": True,
        "dataloader_num_workers": 0,
        "dataloader_pin_memory": device.type == "cuda",
        "remove_unused_columns": False,
    }


def _trainer(run: Run, folder: Path, progress: Progress | None) -> tuple[Any, Any, Path | None]:
    """Return the method's trainer, its Watch, and the checkpoint to resume from."""
    from transformers.trainer_callback import PrinterCallback

    from trainers.watch.loop import Stop, Watch

    probed = None
    if run.job.params.probe_every:
        from trainers.watch.probes import answers_before

        probed = answers_before(run)
    trainer = module(METHODS, run.job.method).build(run)
    if run.job.params.bits:
        processes.refuse_split(trainer.accelerator, "quantised models")
    if run.job.params.packing and not getattr(trainer, "packed", False):
        raise UserError(f"{run.job.name}: {run.job.method} does not pack rows: leave packing out")
    trainer.remove_callback(PrinterCallback)
    store = run.job.store if trainer.accelerator.is_main_process else None
    here = trainer.accelerator.is_main_process and processes.on_one_machine()
    meter = Meter(gpus=trainer.accelerator.device.type == "cuda") if here else None
    if run.last_step < run.course.steps:
        trainer.add_callback(Stop(run.last_step, save=run.job.next_stop is not None))
        # resuming from the last step would run one step too many
        processes.shared(lambda: shutil.rmtree(folder / STATE / f"checkpoint-{run.last_step}", ignore_errors=True))
    watch = Watch(store, folder.name, run.course.tokens()[: run.last_step], progress, meter, trainer.cross_entropy)
    trainer.watch = watch
    trainer.add_callback(watch)
    if probed:
        from trainers.watch.probes import Probe

        trainer.add_callback(Probe(run, trainer, *probed, watch.record))
    if run.job.extra.get("heldout"):
        from trainers.rl.kept_answers import Fidelity

        trainer.add_callback(Fidelity(run, trainer, watch.record))
    resumed = last_whole(folder / STATE)
    if resumed:
        state = read_json(resumed / MARKER) or {}
        trainer.restore(state)
        watch.restore(state.get("watched") or watch.state())
    return trainer, watch, resumed


# ---- after


def _head(job: TrainJob) -> dict[str, Any]:
    """Return the manifest's entries about the job."""
    found = {"fingerprint": fingerprint(job), "name": job.name, "role": job.role}
    stored = stored_as(Path(resolve(job.model)))
    found |= {"stored": stored} if stored else {}
    return {**found, "model": job.model, "revision": job.revision, **configuration(job)}


def _foot(started: float) -> dict[str, Any]:
    seconds, now = round(time.time() - started, 3), datetime.now(UTC).isoformat(timespec="seconds")
    return {"seconds": seconds, "finished_at": now, "versions": versions()}


def _start(job: TrainJob, folder: Path) -> None:
    if job.store is None:
        return
    params = job.params.model_dump(mode="json")
    named = (folder.name, job.run_id, job.name, job.method, params, job.seed, job.data_fingerprint, job.base_identity)
    job.store.start_checkpoint(*named, str(folder), job.role)


def _record(job: TrainJob, folder: Path, manifest: dict[str, Any]) -> None:
    """Record the checkpoint as complete in the store, even if another run or store made it. A complete checkpoint keeps
    its role (final, tuning) when another training run needs it as a part."""
    if job.store is None:
        return
    known = job.store.checkpoint(folder.name)
    if known is not None and known["status"] == "complete" and job.role in ("part", "stage"):
        return
    if known is None or known["role"] != job.role or known["status"] != "complete":
        _start(job, folder)
        job.store.finish_checkpoint(folder.name, manifest)
