"""What all trainers share: row order, complete checkpoints, metrics in the store, and no side effects."""

import contextlib
import functools
import json
import math
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Self

from transformers import TrainerCallback

from refinery.models.loading import lost
from refinery.store.database import Held
from refinery.store.store import Store
from trainers import processes
from trainers.folder import MARKER
from trainers.job import Diverged, Progress, Run
from trainers.watch.energy import Meter
from trainers.weights.checkpoint import in_memory_names

HOPELESS = 5
"""Steps in a row without a finite gradient after which training gives up."""

FIRST_SCALE = 2.0**10
"""Of the loss in float16. From torch's 65,536 the first steps overflow and are skipped, and a trial of a learning rate
has only three."""

SAVE_SECONDS, SAVE_SHARE = 900.0, 0.05
"""A checkpoint is written this long after the one before, unless writing would take more than that share of the run."""

WINDOW, TIMES, NATS = 10, 2.0, 3.0
"""The loss has diverged if its mean over WINDOW steps exceeds TIMES x the highest of the first WINDOW steps + NATS."""

SLOWEST = 60.0
"""Seconds between two writes of metrics at most, however slow the steps."""
PAUSE = 120.0
"""Seconds to wait before writing metrics again after the store was locked."""

METRICS = {
    **{
        name: name
        for name in (
            "loss grad_norm learning_rate sft_loss kl_loss lambda penalty replay_loss entropy coverage teacher_tail "
            "student_tail solved informed rollouts_learnt rollout_tokens teacher_tokens student_tokens "
            "generation_seconds teacher_seconds student_seconds sft_gradient kl_gradient gradient_ratio "
            "gradient_cosine reward reward_std drift eval_loss eval_exact_match eval_score"
        ).split()
    },
    "mean_token_accuracy": "token_accuracy",
    "rollout_entropy": "entropy",
    "completions/mean_length": "rollout_length",
    "completions/clipped_ratio": "rollouts_cut",
    "frac_reward_zero_std": "zero_variance",
    "kl": "reference_kl",
    "clip_ratio/region_mean": "clip_ratio",
    "cispo_clip_ratio": "clip_ratio",
    "rewards/chosen": "reward/chosen",
    "rewards/rejected": "reward/rejected",
    "rewards/margins": "reward/margin",
    "rewards/accuracies": "reward/accuracy",
}
"""Maps the names that a trainer logs to names in the store. Names that begin with reward/ are kept."""


class Loop:
    """Mixin, listed before a TRL trainer among the bases. It overrides what must not depend on TRL's defaults.

    `of` makes a run's trainer. TRL's own samplers restart their shuffling when a training resumes in a later epoch, and
    its distillation sampler leaves out the rows that do not fill a batch.
    """

    places: list[int]
    watch: Watch | None = None
    steering: Any = None
    """The callback of trainers/steering/callback.py, if the run has one."""
    cross_entropy: bool = False
    """Whether the loss is pure cross-entropy; it is then also stored as sft_loss."""
    packed: bool = False
    """Whether `packing: true` has been applied."""
    repeats: int = 1
    """How often the data loader must yield each optimiser step's rows."""
    resumable_every: int = 1
    """Training can resume at the multiples of this step."""
    broken: int = 0
    """Steps skipped because their gradient was not finite."""
    _in_a_row: int = 0

    def __init__(self, *, args: Any, **options: Any):
        """Use one GPU unless accelerate started this process: transformers would add the others, which TRL refuses."""
        args._n_gpu = min(args.n_gpu, 1)
        super().__init__(args=args, **options)  # type: ignore[call-arg]
        self.set_loss_scale(FIRST_SCALE)
        if getattr(self.model, "is_quantized", False):  # type: ignore[attr-defined]
            # TRL casts adapters to bfloat16, which loses small updates: keep all trained weights in float32
            for weight in self.model.parameters():  # type: ignore[attr-defined]
                if weight.requires_grad:
                    weight.data = weight.data.float()

    @classmethod
    def of(cls, run: Run, **options: Any) -> Self:
        """The trainer of one run."""
        trainer = cls(model=run.model, processing_class=run.tokenizer, peft_config=run.adapter, **options)
        trainer.places = run.places
        return trainer

    @property
    def loss_scale(self) -> float:
        """What the gradients are multiplied by until they are clipped, so that float16 does not flush them to 0."""
        return float(self.accelerator.scaler.get_scale()) if self.accelerator.scaler else 1.0

    def set_loss_scale(self, scale: float) -> None:
        if scaler := self.accelerator.scaler:
            scaler.load_state_dict({**scaler.state_dict(), "scale": scale})

    def extra_state(self) -> dict[str, Any]:
        """Return the JSON state that a checkpoint keeps besides weights, optimiser, schedule and RNG states."""
        return {"steps_broken": self.broken}

    def restore(self, state: dict[str, Any]) -> None:
        self.broken = state["steps_broken"]

    def close(self) -> None:
        """Release external resources when training ends, for whatever reason."""

    def shut_down_vllm(self) -> None:
        """End the engine that TRL started in this process. vLLM freezes the garbage collector's objects, this trainer
        among them, until then. It also ends the process group, so several processes are restarted instead."""
        engine = getattr(getattr(self, "vllm_generation", None), "llm", None)
        if engine is not None and self.accelerator.num_processes == 1:
            engine.llm_engine.engine_core.shutdown()

    @functools.cached_property
    def spent(self) -> dict[str, float]:
        """Seconds since the last optimiser step, by activity: generation, teacher, student."""
        return defaultdict(float)

    @contextlib.contextmanager
    def timed(self, what: str) -> Iterator[None]:
        started = time.monotonic()
        try:
            yield
        finally:
            self.spent[what] += time.monotonic() - started

    def training_step(self, *args: Any, **kwargs: Any) -> Any:
        """Time the step. Whatever is not generation or teacher time counts as the student's passes."""
        started, aside = time.monotonic(), sum(self.spent.values())
        loss = super().training_step(*args, **kwargs)
        aside = sum(self.spent.values()) - aside
        self.spent["student"] += time.monotonic() - started - aside
        return loss

    def log(self, logs: dict[str, float], *args: Any, **kwargs: Any) -> None:
        if "loss" in logs:
            logs = {**logs, **{f"{what}_seconds": value for what, value in self.spent.items()}}
            logs |= self.steering.logs if self.steering else {}
            self.spent.clear()
        super().log(logs, *args, **kwargs)

    def _get_train_sampler(self, dataset: Any = None) -> list[int]:
        window = self.args.train_batch_size * self.args.gradient_accumulation_steps * self.args.world_size
        starts = range(0, len(self.places), window)
        return [place for start in starts for place in self.places[start : start + window] * self.repeats]

    def _tokenize_prompts(self, prompts: list[list[int]]) -> tuple[list[list[int]], None]:
        """Prompts are token ids already."""
        return prompts, None

    def _save_checkpoint(self, model: Any, trial: Any) -> None:
        """Skip saving while gradients are not finite: the checkpoint would replace an earlier good one."""
        if self._in_a_row:
            return
        super()._save_checkpoint(model, trial)
        if self.args.should_save:
            folder = Path(self.args.output_dir) / f"checkpoint-{self.state.global_step}"
            (folder / "training_args.bin").unlink(missing_ok=True)  # never read, and a server's URL may hold a password
            state = {**self.extra_state(), "watched": self.watch and self.watch.state()}
            state |= {"pace": self.steering.state()} if self.steering else {}
            (folder / MARKER).write_text(json.dumps(state), encoding="utf-8")

    def _save(self, output_dir: str | None = None, state_dict: Any = None) -> None:
        """transformers saves some weights under their published names, and would skip them when it resumes."""
        with in_memory_names(self.model):
            super()._save(output_dir, state_dict)

    def _issue_warnings_after_load(self, load_result: Any) -> None:
        """Do not warn about tied weights: they are saved under one name, so the other is always missing."""
        gone = lost(self.model, load_result.missing_keys)
        super()._issue_warnings_after_load(load_result._replace(missing_keys=sorted(gone)))

    def _clip_grad_norm(self, model: Any) -> Any:
        """Clear non-finite gradients so that the optimiser skips the update: a bad batch costs only one step. While
        the loss is scaled up, that may be the cause, and the scaler halves its factor."""
        norm = super()._clip_grad_norm(model)
        if math.isfinite(float(norm)):
            self._in_a_row = 0
            return norm
        model.zero_grad(set_to_none=True)
        self.broken, self._in_a_row = self.broken + 1, self._in_a_row + (self.loss_scale <= 1)
        if self._in_a_row >= HOPELESS:
            step = self.state.global_step + 1
            words = f"no finite gradient for {HOPELESS} steps in a row"
            raise Diverged(words, step, step - HOPELESS + 1)
        return norm

    def create_model_card(self, *args: Any, **kwargs: Any) -> None:
        """Do nothing: the manifest describes these weights."""

    def _send_telemetry(self) -> None:
        """Send nothing."""


class Stop(TrainerCallback):
    """Stops training before the end of its schedule."""

    def __init__(self, step: int, *, save: bool):
        """`save`: write a checkpoint at that step, for a longer run to resume from."""
        self.step, self.save = step, save

    def on_step_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if state.global_step >= self.step:
            control.should_training_stop, control.should_save = True, self.save


class SaveByClock(TrainerCallback):
    """Bounds the time that an interruption costs, however slow the steps are."""

    def __init__(self, every: int):
        """`every`: as the trainer's `resumable_every`."""
        self.every = every
        self._step_ended = time.monotonic()
        self._due = self._step_ended + SAVE_SECONDS

    def on_step_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        self._step_ended = time.monotonic()
        if state.global_step % self.every == 0:  # all processes save together, so the first one's clock decides
            control.should_save |= processes.shared(lambda: self._step_ended >= self._due)

    def on_save(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        now = time.monotonic()
        self._due = now + max(SAVE_SECONDS, (now - self._step_ended) / SAVE_SHARE)


class Watch(TrainerCallback):
    """Sends each step's logs to the store and to the progress callback.

    Writes before each checkpoint and every ten steps, but 2 to 60 seconds apart. A resumed run logs the steps after its
    checkpoint again; the store keeps the later value.
    """

    def __init__(
        self,
        store: Store | None,
        checkpoint: str,
        tokens: list[int],
        progress: Progress | None,
        meter: Meter | None = None,
        cross_entropy: bool = False,
    ):
        """`tokens`: each step's token count. `cross_entropy`: as in the trainer's Loop."""
        self.meter, self.cross_entropy = meter, cross_entropy
        self.store, self.checkpoint, self.tokens, self.progress = store, checkpoint, tokens, progress
        self._first: list[float] = []
        self.recent: list[dict[str, float]] = []
        """The metrics of the last ten steps."""
        self.on_step: Callable[[list[dict[str, float]]], None] = lambda recent: None
        self._rows: list[tuple[int, str, float]] = []
        self._written = self._last = time.monotonic()
        self._pause = 2.0
        """Seconds between two writes."""

    def on_log(self, args: Any, state: Any, control: Any, logs: dict[str, Any] | None = None, **_: Any) -> None:
        state.log_history.clear()  # it would be saved, and grow, with every checkpoint
        if not logs or "loss" not in logs:
            return
        now = time.monotonic()
        named = {name: METRICS.get(name, name) for name in logs if name in METRICS or name.startswith("reward/")}
        values = {ours: float(logs[name]) for name, ours in named.items() if logs[name] is not None}
        if self.cross_entropy:
            values = {"sft_loss": values["loss"], **values}
        step = state.global_step
        values |= {"step_seconds": now - self._last, "tokens": float(self.tokens[step - 1])}
        if self.meter and (joules := self.meter.taken()) is not None:
            values["energy_joules"] = joules
        self._last = now
        self.record(step, values)
        if self.recent and ("kl_loss" in self.recent[-1]) != ("kl_loss" in values):
            self._first, self.recent = [], []  # second phase: its loss is not comparable with the first's
        self.recent = [*self.recent[-9:], values]
        # after a write DuckDB returns all free heap to the system, and a CPU's next step pays to get it back
        if now - self._written > max(self._pause, min(SLOWEST, 10 * values["step_seconds"])):
            self.flush()
        if self.progress:
            self.progress(step, len(self.tokens), values["loss"])
        self.on_step(self.recent)
        self._check(step, values["loss"], control)

    def state(self) -> dict[str, Any]:
        """Return the state needed to resume, so that losses are still compared with the same first ones."""
        return {"first": self._first, "recent": self.recent}

    def restore(self, state: dict[str, Any]) -> None:
        self._first, self.recent = state["first"], state["recent"]

    def record(self, step: int, values: dict[str, float]) -> None:
        """Queue a step's metrics for the store; non-finite values are dropped."""
        self._rows += [(step, name, value) for name, value in values.items() if math.isfinite(value)]

    def _check(self, step: int, loss: float, control: Any) -> None:
        """Raise Diverged if the loss has grown far above that of the first steps. No checkpoint is written at a step
        whose own loss is that high."""
        if len(self._first) < WINDOW:
            self._first.append(abs(loss))
            return
        limit, mean = TIMES * max(self._first) + NATS, sum(one["loss"] for one in self.recent) / len(self.recent)
        if loss > limit:
            control.should_save = False
        if mean > limit:
            words = f"the loss has run away ({mean:.3g} over {WINDOW} steps, {max(self._first):.3g} at first)"
            high = next(number for number, one in enumerate(self.recent) if one["loss"] > limit)
            raise Diverged(words, step, step - len(self.recent) + 1 + high)

    def on_save(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        self.flush()

    def flush(self) -> None:
        """Write the queued metrics. If the store is locked, they stay queued and training continues."""
        try:
            self.finish()
        except Held:
            self._pause = PAUSE
        else:
            self._pause = 2.0
        self._written = time.monotonic()

    def finish(self) -> None:
        """Write the queued metrics. Raises Held if another process keeps the store open."""
        if self.store is not None and self._rows:
            self.store.add_training_metrics(self.checkpoint, self._rows)
        self._rows = []

    def final(self) -> dict[str, float]:
        """Each metric's mean over the last ten steps, of its finite values."""
        found: dict[str, list[float]] = {}
        for values in self.recent:
            for name, value in values.items():
                if math.isfinite(value):
                    found.setdefault(name, []).append(value)
        return {name: sum(values) / len(values) for name, values in found.items()}
