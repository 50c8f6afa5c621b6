"""Try learning rates with a few steps of plain fine-tuning. Every trial is stored at once, and methods and seeds that
learn the same rows share them. They are kept in `checkpoints/rates`. A repair's rate is measured on the base."""

from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from functools import partial
from statistics import median
from typing import Any

from refinery.errors import UserError
from refinery.models.local.devices import default_device, release_memory
from refinery.records import digest
from refinery.spec import catalog
from trainers import data, processes
from trainers.folder import read_json, write_json
from trainers.job import Course, Run, learnt
from trainers.memory.fitting import Workload
from trainers.params import TrainParams
from trainers.steering.rate import RateTrial, choose_rate, guess_rate

VERSION = 3
STEPS, READ_ROWS = 3, 16
SCALE_LEAP = 32
FOLDER = "rates"
SHARED = {"batch_size", "max_length", "lora", "freeze_layers", "optimizer", "dtype", "weight_decay", "drift_prompts"}
"""The job's parameters that a trial's result depends on."""


@dataclass(frozen=True)
class RateProbe:
    trials: list[RateTrial]

    @property
    def rate(self) -> float:
        return choose_rate(self.trials).rate

    def __str__(self) -> str:
        last, earlier = self.trials[-1], ", ".join(f"{trial.rate:.1e}" for trial in self.trials[:-1])
        return (
            f"learning rate {self.rate:.1e}, measured: {STEPS} steps at {last.rate:.1e} took the task's loss from "
            f"{last.loss_before:.2f} to {last.loss:.2f}, with a drift of {last.drift:.2g}"
        ) + (f" (after trying {earlier})" if earlier else "")


def probe_rate(workload: Workload, tokenizer: Any, load: Callable[[Workload], Run]) -> RateProbe:
    """`load` makes a run with fresh weights."""
    plain = _plan_trial(workload, tokenizer)
    job, tokens = plain.job, [[row.prompt, row.answer] for row in plain.course.prepared.rows]
    keys = SHARED | job.params.PROBED_KEYS
    name = digest([VERSION, job.base_identity, job.params.model_dump(mode="json", include=keys), tokens])
    file, bench = job.out / FOLDER / f"{name}.json", _Bench()
    trials = [RateTrial(**each) for each in (processes.shared(partial(read_json, file)) or {}).get("trials", ())]
    while not (trials and choose_rate(trials).is_final):
        trial = bench.try_rate(load(plain), choose_rate(trials).rate if trials else None)
        release_memory()
        if trial is None:
            continue
        trials.append(processes.shared(partial(replace, trial)))
        if processes.first():
            file.parent.mkdir(exist_ok=True)
            write_json(file, {"trials": list(map(asdict, trials))})
    return RateProbe(trials)


def _plan_trial(workload: Workload, tokenizer: Any) -> Workload:
    job, prepared = workload.job, workload.course.prepared
    if job.params.init:  # the tuned weights have no loss left to lose
        job = replace(job, model=job.origin, origin="")
    if not prepared.rows[0].answer:  # the method learns from rollouts
        prepared = data.prepare(learnt(job), tokenizer, max_length=job.params.max_length)
    kept = job.params.model_dump(
        include={*SHARED, *job.params.PROBED_KEYS, "micro_batch_size", "gradient_checkpointing"}
    )
    if job.params.lora is None and kept["dtype"] == "bfloat16" and default_device() == "cpu":
        kept["dtype"] = "float32"  # three steps move most weights by less than bfloat16 resolves
    method, kind = (job.method, type(job.params)) if job.params.PROBED_KEYS else ("sft", TrainParams)
    params, samples = kind(**kept, schedule="constant", warmup_ratio=0), STEPS * job.params.batch_size
    rows = data.spread([row for row in prepared.rows if row.answer], samples)
    course = Course(replace(prepared, rows=rows), STEPS, data.order(len(rows), samples, 0), {})
    return Workload(replace(job, method=method, params=params, seed=0, store=None), course, workload.model)


class _Bench:
    """Keeps what the trials share: the base model's readings."""

    reference: Any = None
    loss_before = 0.0
    loss_scale: float | None = None
    """In float16, once the usual one has overflowed."""

    def try_rate(self, run: Run, rate: float | None) -> RateTrial | None:
        """`rate`: None for the guess. The loss is that of rows that the trial learns, since facts teach nothing about
        other rows. Returns None if the trial must be repeated: a step that overflows in float16 is skipped, and the
        rate would seem to do too little."""
        from transformers.trainer_callback import PrinterCallback

        from trainers.losses.fused_head import adapt_trainer
        from trainers.steering.measures import measure_drift, measure_fit, record_reference

        rows = data.spread(run.prepared.rows, READ_ROWS)
        if self.reference is None:
            self.reference, self.loss_before = record_reference(run.model, run), measure_fit(run.model, rows).loss
        rate = rate or guess_rate(measure_weight_rms(run.model), lora=run.adapter is not None)
        run.arguments |= {"learning_rate": rate, "save_strategy": "no"}
        build = catalog.method(run.job.method).build
        assert build is not None
        trainer = build(run)
        adapt_trainer(trainer, run)
        trainer.remove_callback(PrinterCallback)
        if self.loss_scale:
            trainer.set_loss_scale(self.loss_scale)
        scale = trainer.loss_scale
        trainer.train()
        if trainer.broken and scale > 1:
            self.loss_scale = max(1.0, scale / SCALE_LEAP)
            return None
        if trainer.broken == STEPS:
            cure = "set `dtype: float32`" if run.arguments["fp16"] else "check that the model answers at all"
            raise UserError(f"{run.job.name}: no step has a finite gradient, so no learning rate is measured; {cure}")
        model = trainer.deepspeed or trainer.model
        with trainer.accelerator.autocast():
            return RateTrial(
                rate, self.loss_before, measure_fit(model, rows).loss, measure_drift(model, self.reference)
            )


def measure_weight_rms(model: Any) -> float:
    """Return the median root mean square of the weight matrices. Of a quantised model, the embeddings are left."""
    matrices = (each.detach() for each in model.parameters() if each.dim() > 1 and each.is_floating_point())
    return median(float(each[:: len(each) // 256 + 1].float().square().mean().sqrt()) for each in matrices)
