"""The flow that all methods share, from rows to a checkpoint. The manifest, written last, marks it complete."""

import contextlib
import math
import os
import shutil
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, replace
from datetime import UTC, datetime
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.errors.secrets import mask_values
from refinery.models.files.chat_template import switched
from refinery.models.files.gguf import stored_as
from refinery.models.loading import quiet
from refinery.models.local.devices import (
    arithmetic,
    is_out_of_memory,
    overflows_float16,
    release_memory,
)
from refinery.models.vllm import with_share
from refinery.models.weights import resolve
from refinery.spec import catalog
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
    get_compute_dtype,
    longer,
    parent,
)
from trainers.memory.fitting import TEACHER_SHARE, Fitting, Workload
from trainers.memory.retry import choose_attempt, find_training_machine, note_out_of_memory
from trainers.memory.use import CUDA_PADDING
from trainers.steering.probe import probe_rate
from trainers.steering.rate import round_rate, scale_rate
from trainers.watch.alarms import Alarms
from trainers.watch.energy import Meter
from trainers.watch.trackers import add_callbacks, locate_run, refuse_missing, tracked
from trainers.weights.initial import initial_folder, starting_from_init
from trainers.weights.lora import build_lora_config
from trainers.weights.preflight import preflight
from trainers.weights.saving import gather_and_save, save, scale_adapter, write_result

__all__ = ["CONFIGURATION", "Progress", "TrainJob", "fingerprint", "save", "train"]


SPLIT = any(os.environ.get(f"ACCELERATE_USE_{way}") for way in ("FSDP", "DEEPSPEED"))
"""Whether the launcher of this process already chose how to shard the weights."""

Say = Callable[[str], None]
"""Takes a line to show to the user."""
ShowDrift = Callable[[float], None]
SCHEDULERS = {"constant": "constant_with_warmup", "until_learnt": "constant"}
"""transformers' names, where they differ. The latter's rate is shaped by trainers/steering/callback.py."""


def train(
    job: TrainJob,
    progress: Progress | None = None,
    say: Say = lambda line: None,
    show_drift: ShowDrift = lambda drift: None,
) -> Path:
    """Return the job's checkpoint folder; train first unless the checkpoint is complete.

    An interrupted run resumes from its last checkpoint and, on a CPU, ends with the same weights as an uninterrupted
    one. `progress` is called after each optimiser step. Raises UserError if the model, its chat template or the rows
    are unusable, or if the folder holds another configuration.
    """
    folder, method = directory(job), catalog.method(job.method)
    if not processes.first():
        job, say = replace(job, store=None), lambda line: None
    manifest = processes.shared(lambda: read_json(folder / MANIFEST))
    if manifest is None:
        refuse_missing(job.params.report_to)
        derived = method.change is not None
        parts = train(parent(job, method.AFTER), progress, say, show_drift) if derived and not job.params.init else None
        processes.shared(lambda: claim(folder, configuration(job)))
        _patiently(lambda: _start(job, folder), say)
        started = time.time()
        wanted = job.params.report_to if processes.first() else ()
        with quiet(), tracked(wanted, _locate_tracked(job, folder), say) as trackers, _failing(job, folder):
            if derived:
                made = processes.shared(lambda: _changed(job, folder, parts or initial_folder(job, folder)))
            else:
                made = _trained(starting_from_init(job, folder), folder, progress, say, show_drift, trackers)
            before = (read_json(folder / STATE / MANIFEST) or {}).get("seconds", 0.0)  # see _hand_on
            manifest = {**_head(job), **made, **_foot(started - before)}
            processes.shared(lambda: _hand_on(job, manifest, say))
            processes.shared(lambda: write_json(folder / MANIFEST, manifest))
    shutil.rmtree(folder / STATE, ignore_errors=True)
    _patiently(lambda: _record(job, folder, manifest), say)
    return folder


def _locate_tracked(job: TrainJob, folder: Path) -> Path:
    return locate_run(job.out, job.name, job.seed, folder.name)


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


def _trained(
    job: TrainJob, folder: Path, progress: Progress | None, say: Say, show_drift: ShowDrift, trackers: Sequence[str]
) -> dict[str, Any]:
    """Train and save; return the entries for the manifest. After running out of memory, resume from the last checkpoint
    with settings that need less. All memory is given back at the end."""
    tokenizer, workload = _workload(job)
    while True:
        release_memory()
        machine = find_training_machine()
        chosen = choose_attempt(workload, machine, folder, SPLIT or None)
        if chosen.changes or chosen.sharded:
            effect = "only the random numbers" if "rollouts_at_once" in chosen.changes else "results do not"
            say(f"{job.name}: training with {chosen} to fit {machine}; {effect} depend on it")
        try:
            with processes.keeping_launch_variables():
                rated = _with_measured_rate(workload, tokenizer, chosen, folder, say)
                made = _attempt(_load(rated, tokenizer, chosen, folder), folder, progress, say, show_drift, trackers)
            fitted = {"estimate": chosen.memory, "sharded": chosen.sharded, **chosen.changes}
            return {**made, "device_memory": fitted}
        except Exception as error:
            _clear_frames(error)
            if not is_out_of_memory(error):
                raise
        finally:
            release_memory()
        note_out_of_memory(workload, machine, chosen, folder, SPLIT or None)
        say(f"{job.name} seed {job.seed}: out of memory; going on with settings that need less")


def _with_measured_rate(workload: Workload, tokenizer: Any, chosen: Fitting, folder: Path, say: Say) -> Workload:
    """Replace `learning_rate: auto` by a number, which is all that a method ever sees."""
    params = workload.job.params
    if params.learning_rate != "auto":
        return workload

    def load(trial: Workload) -> Run:
        say("trying learning rates for a few steps")
        return _load(trial, tokenizer, replace(chosen, changes={}), folder)

    probe = probe_rate(workload.changed(chosen.changes), tokenizer, load)
    if params.optimizer != "adamw":
        _forget_embeddings()
    rate = scale_rate(probe.trials, params.rate_factor, lora=params.lora is not None, frozen=params.freeze_layers > 0)
    rate = round_rate(params.rate_multiple * rate)
    say(str(probe))
    if rate != probe.rate:
        say(f"{workload.job.name} takes {rate / probe.rate:.2g} times that rate, {rate:.1e}")
    notes = workload.course.notes | {"learning_rate": rate, "rate_probe": list(map(asdict, probe.trials))}
    return replace(workload.changed({"learning_rate": rate}), course=replace(workload.course, notes=notes))


def _clear_frames(error: BaseException | None) -> None:
    """A traceback holds the locals of its frames, and with them the model."""
    while error is not None:
        traceback.clear_frames(error.__traceback__)
        error = error.__context__


def _attempt(
    run: Run, folder: Path, progress: Progress | None, say: Say, show_drift: ShowDrift, trackers: Sequence[str]
) -> dict[str, Any]:
    from trainers.steering.callback import Steering

    job = run.job
    for line in run.course.told:
        say(f"{job.name}: {line}")
    if job.role == "rewriter" and (idle := processes.idle_gpus()):
        say(f"a rewriter is trained on one GPU; the {idle} others are idle")
    steering = Steering(run, say, show_drift) if job.params.is_steered else None
    trainer, watch, resumed = _trainer(run, folder, progress, steering)
    add_callbacks(trainer, trackers, _locate_tracked(job, folder), say)
    try:
        trainer.train(resume_from_checkpoint=str(resumed) if resumed else None)
    except Diverged as error:
        raise _stopped(run, folder, error) from None
    finally:
        trainer.close()
        trainer.shut_down_vllm()
        watch.flush()
        if job.params.optimizer != "adamw":
            _forget_embeddings()
    _patiently(watch.finish, say)
    gather_and_save(trainer, run, folder)
    if (share := run.notes.get("lossy_dtypes", {}).get(get_compute_dtype(run))) is not None:
        say(f"{job.name}: {get_compute_dtype(run)} weights would keep {share:.0%} of its update; serve it in float32")
    steps = steering.last_step if steering else run.last_step
    prepared, places = run.prepared, run.places[: len(run.places) * steps // run.course.steps]
    return {
        "rows_trained": len(prepared.rows),
        "rows_dropped": dict(prepared.dropped),
        "steps": steps,
        **(steering.summarise() if steering else {}),
        "answer_tokens": sum(len(prepared.rows[place].answer) for place in places),
        "prompts": prepared.prompts,
        "end_token": prepared.ending.token,
        "compute_dtype": get_compute_dtype(run),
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
    change = catalog.method(job.method).change
    assert change is not None
    model, tokenizer = change(job, tuned)
    if tokenizer.chat_template and job.chat_template_kwargs:  # `init` has not had them, and it is scored with them
        tokenizer.chat_template = switched(tokenizer.get_chat_template(), job.chat_template_kwargs)
    scale_adapter(job, tuned, model, folder)
    if job.params.init:
        dtype = str(arithmetic(dtype=job.params.dtype)[1]).removeprefix("torch.")
        saved = write_result(job, model, tokenizer, folder, dtype)
        untrained = {"rows_trained": 0, "rows_dropped": {}, "steps": 0, "answer_tokens": 0, "prompts": {}}
        return {**untrained, **saved, "compute_dtype": dtype, "device": "cpu", "made_of": job.params.init}
    trained = read_json(tuned / MANIFEST) or {}
    dtype = trained["compute_dtype"]
    saved = write_result(job, model, tokenizer, folder, dtype)
    kept = ("rows_trained", "rows_dropped", "steps", "answer_tokens", "prompts", "end_token", "device")
    measured = {"learning_rate": trained["learning_rate"]} if "learning_rate" in trained else {}
    return {**{key: trained[key] for key in kept}, **measured, **saved, "compute_dtype": dtype, "made_of": tuned.name}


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
    cure = "lower learning_rate" + ", or set `dtype: float32`" * (get_compute_dtype(run) == "float16")
    where = f"at step {error.step} (rows {shown}); {left}; {cure}"
    message = f"{run.job.name} seed {run.job.seed}: {error} {where}"
    detail = {"step": error.step, "since": error.since, "rows": rows, "rows_since": run.course.batch(error.since)}
    return Stopped(message, {**detail, "last_good_step": last})


@contextlib.contextmanager
def _failing(job: TrainJob, folder: Path) -> Iterator[None]:
    """Record in the store why a training run failed."""
    try:
        yield
    except Exception as error:
        if isinstance(error, UserError):
            detail = {"error": str(error), **getattr(error, "detail", {})}
        else:
            told = "".join(traceback.format_exception(error))
            detail = {"error": f"{type(error).__name__}: {error}", "traceback": told}
        if job.store is not None:
            job.store.fail_checkpoint(folder.name, detail)
        raise


# ---- before


def _prepare(job: TrainJob, folder: Path) -> Run:
    """Load a job with the settings that fit this machine."""
    tokenizer, workload = _workload(job)
    return _load(workload, tokenizer, choose_attempt(workload, find_training_machine(), folder, SPLIT or None), folder)


def _workload(job: TrainJob) -> tuple[Any, Workload]:
    """Return the tokenizer and the tokenised job, without loading weights."""
    _there(job)
    if not job.params.shared_by(processes.count()):
        steps = f"its steps (batch_size {job.params.batch_size})"
        raise UserError(f"{job.name}: {processes.count()} processes cannot share {steps}")
    if job.teacher_server is not None:
        job = replace(job, teacher_server=with_share(job.teacher_server, TEACHER_SHARE))
    processes.load_whole_models()
    tokenizer, shapes = job.start.load_shapes()
    return tokenizer, Workload(job, course(job, tokenizer), shapes)


def _load(workload: Workload, tokenizer: Any, chosen: Fitting, folder: Path) -> Run:
    """The Run's job has the chosen settings, so its fingerprint is not the folder's."""
    job, params = workload.changed(chosen.changes).job, workload.job.params
    processes.load_whole_models()
    if not SPLIT:
        os.environ.pop("ACCELERATE_USE_FSDP", None)  # accelerate leaves it set after a sharded run
    device, compute_dtype = arithmetic(dtype=params.dtype)
    _check_float16(job, workload.model.config, device)
    dtype = "float32" if params.lora is None else str(compute_dtype).removeprefix("torch.")
    # FSDP and DeepSpeed move each shard themselves; the whole model may not fit one GPU
    place = "cpu" if chosen.sharded and processes.count() > 1 and not params.bits else "auto"
    model, _ = job.start.load(dtype, place, bits=params.bits)
    planned = replace(workload.course, notes=dict(workload.course.notes), told=list(workload.course.told))
    planned.prepared.ending.teach(model)
    arguments = _arguments(job, folder, planned.steps, device)
    if chosen.sharded and not SPLIT:
        arguments |= {"fsdp": True, "fsdp_config": {"state_dict_type": "FULL_STATE_DICT"}}
    run = Run(job, model, tokenizer, planned, arguments, build_lora_config(job, model), planned.notes)
    preflight(run, folder)
    return run


def _check_float16(job: TrainJob, config: Any, device: Any) -> None:
    """Raise UserError if the job asks for float16 where no scaler guards its gradients, or its activations overflow."""
    if job.params.dtype == "float16" and device.type != "cuda":
        raise UserError(f"{job.name}: `dtype: float16` needs an NVIDIA GPU; set `dtype: auto` here")
    if job.params.dtype == "float16" and overflows_float16(config):
        raise UserError(f"{job.name}: {job.model} overflows in float16; set `dtype: auto`")


def _there(job: TrainJob) -> None:
    """Raise UserError if the job needs a library that is not installed."""
    for library in job.params.libraries:
        if find_spec(library) is None:
            cure = install_command(EXTRAS[library])
            raise UserError(f"{job.name}: lora.bits and 8-bit optimizers need {library}: {cure}")


def _arguments(job: TrainJob, folder: Path, total: int, device: Any) -> dict[str, Any]:
    """What TRL's configurations share: the job's parameters, and nothing printed, reported or sent anywhere."""
    import torch
    from accelerate import PartialState
    from transformers import TrainingArguments

    params, processes = job.params, PartialState(cpu=device.type == "cpu").num_processes
    own = params.batch_size // processes
    micro = math.gcd(own, params.micro_batch_size or own)
    optimizer: str = "adamw_torch_fused" if params.optimizer == "adamw" else params.optimizer
    if device.type == "cpu":
        optimizer = optimizer.removeprefix("paged_")  # it would page out to CPU memory anyway
    renamed = hasattr(TrainingArguments, "activation_checkpointing")  # since transformers 5.23
    return {
        "output_dir": str(folder / STATE),
        "per_device_train_batch_size": micro,
        "gradient_accumulation_steps": own // micro,
        "max_steps": total,
        "learning_rate": params.learning_rate,
        "adam_beta1": params.adam_beta1,
        "weight_decay": params.weight_decay,
        "lr_scheduler_type": SCHEDULERS.get(params.schedule, params.schedule),
        "warmup_steps": params.warmup_ratio,  # below 1 it is a share
        "max_grad_norm": params.max_grad_norm,
        "optim": optimizer,
        "use_cpu": device.type == "cpu",
        "pad_to_multiple_of": CUDA_PADDING if arithmetic(device.type)[1] == torch.bfloat16 else None,
        "bf16": arithmetic(device.type, params.dtype)[1] == torch.bfloat16,
        "fp16": params.dtype == "float16",
        "activation_checkpointing" if renamed else "gradient_checkpointing": params.gradient_checkpointing,
        "seed": job.seed,
        "save_strategy": "steps",
        "save_steps": params.save_every,
        "save_total_limit": 2,  # the newest may be incomplete
        "logging_steps": 1,
        "report_to": [],  # see add_callbacks
        "disable_tqdm": True,
        "dataloader_num_workers": 0,
        "dataloader_pin_memory": device.type == "cuda",
        "remove_unused_columns": False,
    }


def _trainer(run: Run, folder: Path, progress: Progress | None, steering: Any = None) -> tuple[Any, Any, Path | None]:
    """Return the method's trainer, its Watch, and the checkpoint to resume from."""
    from transformers.trainer_callback import PrinterCallback

    from trainers.losses.fused_head import adapt_trainer
    from trainers.watch.loop import SaveByClock, Stop, Watch

    probed = None
    if run.job.params.probe_every:
        from trainers.watch.probes import answers_before

        probed = answers_before(run)
    build = catalog.method(run.job.method).build
    assert build is not None
    trainer = build(run)
    adapt_trainer(trainer, run)
    if run.job.params.bits:
        processes.refuse_split(trainer.accelerator, "quantised models")
    if run.job.params.packing and not getattr(trainer, "packed", False):
        raise UserError(f"{run.job.name}: {run.job.method} does not pack rows: leave packing out")
    trainer.remove_callback(PrinterCallback)
    store = run.job.store if trainer.accelerator.is_main_process else None
    here = trainer.accelerator.is_main_process and processes.on_one_machine()
    meter = Meter(gpus=trainer.accelerator.device.type == "cuda") if here else None
    trainer.add_callback(SaveByClock(getattr(trainer, "resumable_every", 1)))  # first: the others may overrule it
    if run.last_step < run.course.steps:
        trainer.add_callback(Stop(run.last_step, save=run.job.next_stop is not None))
        # resuming from the last step would run one step too many
        processes.shared(lambda: shutil.rmtree(folder / STATE / f"checkpoint-{run.last_step}", ignore_errors=True))
    if steering:
        steering.trainer, trainer.steering = trainer, steering
        trainer.add_callback(steering)
        progress = progress and steering.correct_total(progress)
    watch = Watch(store, folder.name, run.course.tokens()[: run.last_step], progress, meter, trainer.cross_entropy)
    trainer.watch = watch
    if run.job.params.step_rollouts and trainer.accelerator.is_main_process:
        watch.on_step = Alarms(run.job.name, run.job.params)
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
        if steering:
            steering.restore(state["pace"])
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
    params = mask_values(job.params.model_dump(mode="json"))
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
