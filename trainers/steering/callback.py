"""Read the drift and the task's loss during training, and set each step's rate by them."""

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, replace
from statistics import fmean
from typing import Any

from transformers import TrainerCallback

from refinery.errors import UserError
from trainers import data, processes
from trainers.job import Progress, Run, learnt
from trainers.steering.measures import ScoredRows, measure_drift, measure_fit, record_reference
from trainers.steering.pace import (
    BACK_OFFS,
    INTERVAL,
    SCORE_INTERVAL,
    TASK_ROWS,
    Pace,
    after_fit,
    after_score,
    damp_rate,
    is_reading_due,
    is_wrecking,
    plan_pace,
    schedule_rate,
)
from trainers.weights.initial import check_vocabulary, load_base

ENDINGS = {
    "learnt": "the task is learnt",
    "fitted": "the training rows are learnt",
    "stalled": "it has stopped improving",
    "budget": "the budget is spent",
    "drift": "the drift has ended it",
}
MAY_STILL_LEARN = (
    "the end was judged by the references' loss, which this method does not minimise, so it may still have been "
    "learning; `end_by` reads its answers, and `schedule: cosine` runs all its epochs"
)


class Steering(TrainerCallback):
    """Make it before the trainer, while the run's model is untrained, and then set `trainer`."""

    trainer: Any

    def __init__(self, run: Run, say: Callable[[str], None], show_drift: Callable[[float], None]):
        self.run, self.params, self.show_drift = run, run.job.params, show_drift
        self.say, self.label = say, f"{run.job.name} seed {run.job.seed}"
        self.pace, self.reference = plan_pace(run.course.steps), None
        self.logs: dict[str, float] = {}
        """Of the current step, for the trainer to log."""
        self.split, self.rows = _pick_rows(run) if self.params.schedule == "until_learnt" else ("", [])
        is_scored = self.rows and getattr(self.params, "end_by", "loss") != "loss"
        self.scored = ScoredRows(run) if is_scored else None
        self.min_steps = math.ceil(self.params.min_epochs * len(run.prepared.rows) / self.params.batch_size)
        self.has_late_anchors = self.params.count_unanchored_steps(run.course.steps) > 0
        if self.has_late_anchors:  # an early end would skip them
            self.min_steps = run.course.steps
        self.is_rate_measured = "rate_probe" in run.notes
        if self.params.drift_prompts and self.params.init:
            check_vocabulary(run)
            self.reference = reference = record_reference(load_base(run), run)
            self.pace = replace(self.pace, drift=processes.shared(lambda: measure_drift(run.model, reference)))
        elif self.params.drift_prompts:
            self.reference = record_reference(run.model, run)
        self.first_drift = self.pace.drift or 0.0

    def state(self) -> dict[str, Any]:
        return asdict(self.pace)

    def restore(self, state: dict[str, Any]) -> None:
        self.pace = Pace(**state)

    @property
    def last_step(self) -> int:
        return min(self.pace.last_step, self.run.last_step)

    def correct_total(self, progress: Progress) -> Progress:
        return lambda step, _budget, loss: progress(step, self.last_step, loss)

    def summarise(self) -> dict[str, Any]:
        """Return the entries for the manifest."""
        has_ended = self.pace.ending == "drift" or (self.rows and self.last_step == self.pace.last_step)
        return {
            "drift": self.pace.drift,
            "first_drift": self.first_drift,
            "back_offs": self.pace.back_offs,
            "ending": self.pace.ending if has_ended else None,
        }

    def on_step_begin(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        share = (schedule_rate(self.pace, state.global_step) if self.rows else 1.0) / 2**self.pace.back_offs
        if self.rows and self.is_rate_measured and self.params.max_drift is not None and self.params.damping:
            share *= processes.shared(lambda: damp_rate(self.trainer.watch.recent))
        rates = [share * rate for rate in self.trainer.lr_scheduler.get_last_lr()]
        for group, rate in zip(self.trainer.optimizer.param_groups, rates, strict=True):
            group["lr"] = rate
        self.logs = {"learning_rate": rates[0]}

    def on_step_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        step = state.global_step
        is_end = step == self.pace.last_step
        is_cooling = bool(self.rows) and step >= self.pace.cooldown_from
        # until late anchors have undone the drift, a reading would only halve the rate that they need for it
        is_due = step == self.last_step if self.has_late_anchors else is_reading_due(step) and not is_cooling
        if is_end or is_due:
            self._read_drift(step)
            if not self.scored or processes.split(self.trainer.accelerator):  # shards cannot generate apart
                self._read_fit(step)
            elif is_end or is_reading_due(step, SCORE_INTERVAL):
                self._read_score(step, self.scored)
        if step == self.pace.last_step:  # resuming from this step would run one too many
            control.should_training_stop, control.should_save = True, False

    def _measure(self, measure: Callable[[Any, Any], Any], subject: Any) -> Any:
        """All processes compute it, and take the first one's value so as to decide alike."""
        with self.trainer.accelerator.autocast():
            value = measure(self.trainer.deepspeed or self.trainer.model, subject)
        return processes.shared(lambda: value)

    def _read_drift(self, step: int) -> None:
        if self.reference is None:
            return
        drift = self.logs["drift"] = self._measure(measure_drift, self.reference)
        self.show_drift(drift)
        if is_wrecking(self.pace, drift, self.params.max_drift):
            self._back_off(step, f"drift {drift:.2g} at step {step} is above max_drift {self.params.max_drift:g}")
        self.pace = replace(self.pace, drift=drift)

    def _back_off(self, step: int, cause: str) -> None:
        if step >= self.last_step:
            self.say(f"warning: {self.label}: {cause}, so skills may be lost")
        elif self.pace.back_offs < BACK_OFFS:
            self.pace = replace(self.pace, back_offs=self.pace.back_offs + 1)
            self.say(f"{self.label}: {cause}; going on at half the learning rate")
        else:
            self.pace = replace(self.pace, last_step=step, cooldown_from=step, ending="drift")
            self.say(f"{self.label}: {cause} after {BACK_OFFS} halvings of the learning rate, so training stops")

    def _average_answer_loss(self) -> float:
        """Infinite for a method without cross-entropy."""
        losses = [logged.get("sft_loss", math.inf) for logged in self.trainer.watch.recent[1 - INTERVAL :]]
        return fmean(losses or [math.inf]) * fmean(len(row.answer) for row in self.rows)

    def _read_fit(self, step: int) -> None:
        is_end_fixed = self.min_steps >= self.run.course.steps
        if not self.rows or (is_end_fixed and step < self.pace.last_step):  # a reading costs as much as two steps
            return
        fit = self._measure(measure_fit, self.rows)
        self.logs |= {"eval_loss": fit.loss, "eval_exact_match": fit.exact}
        answer_loss = processes.shared(self._average_answer_loss)
        self.pace = after_fit(self.pace, step, fit, self.min_steps, answer_loss)
        if step == self.pace.last_step:
            exact = f"{round(fit.exact * len(self.rows))} of {len(self.rows)} {self.split} rows exact"
            self._say_ending(f"{exact}, loss {fit.loss:.2f}")
            if self.pace.ending == "stalled" and math.isinf(answer_loss) and step < self.run.course.steps:
                self.say(f"warning: {self.label}: {MAY_STILL_LEARN}")

    def _read_score(self, step: int, scored: ScoredRows) -> None:
        right, rows = processes.shared(lambda: scored.count_right(self.trainer)), len(scored.prompts)
        self.logs["eval_score"] = right / rows
        self.pace = after_score(self.pace, step, right / rows, rows, self.min_steps)
        if step == self.pace.last_step:
            self._say_ending(f"{right} of {rows} answers to {scored.split} rows right")

    def _say_ending(self, reading: str) -> None:
        steps = f"{self.pace.last_step:,} of at most {self.run.course.steps:,} steps"
        self.say(f"{self.label}: {ENDINGS[self.pace.ending]} after {steps} ({reading})")


def _pick_rows(run: Run) -> tuple[str, list[data.Row]]:
    """Return the rows that tell whether the task is learnt, and their split's name."""
    job = run.job

    def prepare(examples: Any) -> list[data.Row]:
        some = learnt(replace(job, examples=data.spread(examples, TASK_ROWS)))
        return data.spread(data.prepare(some, run.tokenizer, max_length=job.params.max_length).rows, TASK_ROWS)

    if run.prepared.rows[0].prompt:  # else they are documents
        with suppress(UserError):  # there are none, or all are too long
            return "validation", prepare(job.validation)
    answered = [row for row in run.prepared.rows if row.answer]
    return "training", data.spread(answered, TASK_ROWS) or prepare(job.examples)
