"""What all methods' trainers share: which rows come when, whole checkpoints, metrics in the store, no side effects."""

import contextlib
import functools
import json
import math
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

from transformers import TrainerCallback

from refinery.models.loading import lost
from refinery.store.database import Held
from refinery.store.store import Store
from trainers.folder import MARKER
from trainers.job import Diverged, Progress, Run
from trainers.watch.energy import Meter

HOPELESS = 5
"""Steps in a row without a finite gradient after which training gives up."""

WINDOW, TIMES, NATS = 10, 2.0, 3.0
"""A loss has run away when its mean over WINDOW steps is above TIMES the highest of the first WINDOW steps + NATS."""

PAUSE = 120.0
"""Seconds until metrics are written again after somebody kept the store open."""

METRICS = {
    **{
        name: name
        for name in (
            "loss grad_norm learning_rate sft_loss kl_loss lambda penalty replay_loss entropy coverage teacher_tail "
            "student_tail solved informed rollouts_learnt rollout_tokens teacher_tokens student_tokens "
            "generation_seconds teacher_seconds student_seconds sft_gradient kl_gradient gradient_ratio "
            "gradient_cosine reward reward_std"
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
"""What a trainer logs, and the name under which the store has it. What begins with reward/ keeps its name."""


class Loop:
    """Stands before a TRL trainer among a class's bases and overrides what must not depend on TRL's defaults.

    `of` makes a run's trainer. TRL's own samplers restart their shuffling when a training resumes in a later epoch, and
    its distillation sampler leaves out the rows that do not fill a batch.
    """

    places: list[int]
    watch: "Watch | None" = None
    cross_entropy: bool = False
    """The whole loss is cross-entropy, and stands in the store as such (sft_loss)."""
    packed: bool = False
    """Whether `packing: true` has been seen to."""
    repeats: int = 1
    """How often the data loader must yield each optimiser step's rows."""
    broken: int = 0
    """Steps left out because their gradient was not finite."""
    _in_a_row: int = 0

    def __init__(self, *, args: Any, **options: Any):
        """On one GPU where accelerate did not start this process: TRL refuses the others, which transformers adds."""
        args._n_gpu = min(args.n_gpu, 1)
        super().__init__(args=args, **options)  # type: ignore[call-arg]
        if getattr(self.model, "is_quantized", False):  # type: ignore[attr-defined]
            # TRL has its adapters in bfloat16, in which small steps are lost: all trained weights are in float32
            for weight in self.model.parameters():  # type: ignore[attr-defined]
                if weight.requires_grad:
                    weight.data = weight.data.float()

    @classmethod
    def of(cls, run: Run, **options: Any) -> Self:
        """The trainer of one run."""
        trainer = cls(model=run.model, processing_class=run.tokenizer, peft_config=run.adapter, **options)
        trainer.places = run.places
        return trainer

    def extra_state(self) -> dict[str, Any]:
        """What a checkpoint keeps beside weights, optimiser, schedule and random states; JSON."""
        return {"steps_broken": self.broken}

    def restore(self, state: dict[str, Any]) -> None:
        self.broken = state["steps_broken"]

    def close(self) -> None:
        """When training has ended, however: let go of what runs elsewhere."""

    @functools.cached_property
    def spent(self) -> dict[str, float]:
        """Seconds since the last optimiser step, by what they went into: generation, teacher, student."""
        return defaultdict(float)

    @contextlib.contextmanager
    def timed(self, what: str) -> Iterator[None]:
        started = time.monotonic()
        try:
            yield
        finally:
            self.spent[what] += time.monotonic() - started

    def training_step(self, *args: Any, **kwargs: Any) -> Any:
        """What of a step is neither generation nor the teacher's is the student's forward and backward passes."""
        started, aside = time.monotonic(), sum(self.spent.values())
        loss = super().training_step(*args, **kwargs)
        aside = sum(self.spent.values()) - aside
        self.spent["student"] += time.monotonic() - started - aside
        return loss

    def log(self, logs: dict[str, float], *args: Any, **kwargs: Any) -> None:
        if "loss" in logs:
            logs = {**logs, **{f"{what}_seconds": value for what, value in self.spent.items()}}
            self.spent.clear()
        super().log(logs, *args, **kwargs)

    def _get_train_sampler(self, dataset: Any = None) -> list[int]:
        window = self.args.train_batch_size * self.args.gradient_accumulation_steps * self.args.world_size
        starts = range(0, len(self.places), window)
        return [place for start in starts for place in self.places[start : start + window] * self.repeats]

    def _tokenize_prompts(self, prompts: list[list[int]]) -> tuple[list[list[int]], None, dict[str, Any]]:
        """Prompts are token ids already."""
        return prompts, None, {}

    def _save_checkpoint(self, model: Any, trial: Any) -> None:
        """None while gradients are broken: it would take the place of one from before."""
        if self._in_a_row:
            return
        super()._save_checkpoint(model, trial)
        if self.args.should_save:
            folder = Path(self.args.output_dir) / f"checkpoint-{self.state.global_step}"
            state = {**self.extra_state(), "watched": self.watch and self.watch.state()}
            (folder / MARKER).write_text(json.dumps(state), encoding="utf-8")

    def _issue_warnings_after_load(self, load_result: Any) -> None:
        """Tied weights are saved under one of their names: the other is missing from every checkpoint, and no loss."""
        gone = lost(self.model, load_result.missing_keys)
        super()._issue_warnings_after_load(load_result._replace(missing_keys=sorted(gone)))

    def _clip_grad_norm(self, model: Any) -> Any:
        """Without gradients the optimiser leaves the weights as they are: one broken batch costs one step, not all."""
        norm = super()._clip_grad_norm(model)
        if math.isfinite(float(norm)):
            self._in_a_row = 0
            return norm
        model.zero_grad(set_to_none=True)
        self.broken, self._in_a_row = self.broken + 1, self._in_a_row + 1
        if self._in_a_row >= HOPELESS:
            step = self.state.global_step + 1
            words = f"no finite gradient for {HOPELESS} steps in a row"
            raise Diverged(words, step, step - HOPELESS + 1)
        return norm

    def create_model_card(self, *args: Any, **kwargs: Any) -> None:
        """None: the manifest says what these weights are."""

    def _send_telemetry(self) -> None:
        """None."""


class Stop(TrainerCallback):
    """Ends a training before its schedule does."""

    def __init__(self, step: int, *, save: bool):
        """`save`: write a checkpoint at that step, for a longer training."""
        self.step, self.save = step, save

    def on_step_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if state.global_step >= self.step:
            control.should_training_stop, control.should_save = True, self.save


class Watch(TrainerCallback):
    """Takes what a trainer logs after each step to the store and to whoever watches.

    Writes before each checkpoint and about every two seconds. A resumed training logs the steps after its checkpoint
    once more; the store keeps the later value.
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
        """`tokens`: those of each step's rows. `cross_entropy`: that of the trainer's Loop."""
        self.meter, self.cross_entropy = meter, cross_entropy
        self.store, self.checkpoint, self.tokens, self.progress = store, checkpoint, tokens, progress
        self._first: list[float] = []
        self.recent: list[dict[str, float]] = []
        """The metrics of the last ten steps."""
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
            self._first, self.recent = [], []  # a second phase: another loss, not to be compared with the first one's
        self.recent = [*self.recent[-9:], values]
        if now - self._written > self._pause:
            self.flush()
        if self.progress:
            self.progress(step, len(self.tokens), values["loss"])
        self._check(step, values["loss"], control)

    def state(self) -> dict[str, Any]:
        """What a training needs that goes on from here: its losses are judged against the same first ones."""
        return {"first": self._first, "recent": self.recent}

    def restore(self, state: dict[str, Any]) -> None:
        self._first, self.recent = state["first"], state["recent"]

    def record(self, step: int, values: dict[str, float]) -> None:
        """What is to stand in the store of a step; what is not finite does not."""
        self._rows += [(step, name, value) for name, value in values.items() if math.isfinite(value)]

    def _check(self, step: int, loss: float, control: Any) -> None:
        """Diverged where the loss has run away from that of the first steps. No checkpoint is written at a step whose
        own loss is that high."""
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
        """Metrics wait where somebody keeps the store open, and training goes on."""
        try:
            self.finish()
        except Held:
            self._pause = PAUSE
        else:
            self._pause = 2.0
        self._written = time.monotonic()

    def finish(self) -> None:
        """Write what is left. Held where somebody keeps the store open."""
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
