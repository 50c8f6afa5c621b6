"""When a training run backs off, and when it ends. Light: nothing here imports torch."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Literal

TASK_ROWS, TASK_TOKENS = 64, 256
"""Most rows that are read, and tokens of each answer."""
ENOUGH_ROWS = 20
"""The task is learnt once all rows are answered token for token. Fewer rows cannot show that."""
FITTED = 0.25
"""With a training loss below this, in nats an answer, the rows have little left to teach."""
RISING = 0.2
"""Rare cases are still learnt at such a loss, so a run goes on if its best exact share lies in this last part of it."""
GAIN = 0.02
"""A loss counts as better if it is below the best by this share."""
INTERVAL = 8
"""Steps between two readings, at first."""
WARMUP = 4
COOLDOWN = 1 / 3
"""The rate falls to zero over this share of the steps taken until then."""
BACK_OFFS = 3
"""A run whose drift still rises after so many halvings of its rate stops."""
SCORED_ROWS, SCORE_INTERVAL = 32, 16
"""The same for generated answers, which cost as much as the rollouts of several steps."""
DAMPING_STEPS, LEAST_DAMPED = 4, 0.1

Ending = Literal["learnt", "fitted", "stalled", "budget", "drift"]


@dataclass(frozen=True)
class TaskFit:
    loss: float
    """Cross-entropy for each token of the answers."""
    exact: float
    """The share of rows whose greedy answer is the reference."""
    rows: int


@dataclass(frozen=True)
class Pace:
    """What a run has decided so far; its checkpoints keep it."""

    last_step: int
    cooldown_from: int
    ending: Ending = "budget"
    best_loss: float | None = None
    best_exact: float = 0.0
    improved_at: int = 0
    drift: float | None = None
    """At the last reading."""
    back_offs: int = 0
    best_exact_at: int = 0


def plan_pace(budget: int) -> Pace:
    return Pace(budget, round(budget / (1 + COOLDOWN)))


def is_reading_due(step: int, interval: int = INTERVAL) -> bool:
    """The interval doubles whenever it has passed 16 times, so that readings cost a long run little."""
    return step % max(interval, 1 << max(0, step.bit_length() - 4)) == 0


def schedule_rate(pace: Pace, steps_done: int) -> float:
    """Return the share of the peak rate for the next step: warm-up, stable, linear decay."""
    decay = (pace.last_step - steps_done) / (pace.last_step - pace.cooldown_from + 1)
    return min((steps_done + 1) / WARMUP, 1.0, decay)


def damp_rate(logged: Sequence[Mapping[str, float]]) -> float:
    """Return a factor for the rate: the square of the task's share of the last steps' loss.

    Adam's steps keep their size as the loss falls. Once the anchors make most of the gradient, each step overshoots the
    base model, and so causes the drift that it should undo.
    """
    recent = [step for step in logged[-DAMPING_STEPS:] if "sft_loss" in step]
    task, whole = (sum(step[name] for step in recent) for name in ("sft_loss", "loss"))
    return max(LEAST_DAMPED, (task / whole) ** 2) if task < whole else 1.0


def after_fit(pace: Pace, step: int, fit: TaskFit, min_steps: int, answer_loss: float = math.inf) -> Pace:
    """Begin the cool-down if there is a reason to end. `answer_loss`: of the last steps' rows, in nats an answer."""
    if pace.best_loss is None or fit.loss < (1 - GAIN) * pace.best_loss:
        pace = replace(pace, best_loss=fit.loss, improved_at=step)
    if fit.exact > pace.best_exact:
        pace = replace(pace, best_exact=fit.exact, best_exact_at=step, improved_at=step)
    has_enough_rows = fit.rows >= ENOUGH_ROWS
    is_rising = has_enough_rows and step - pace.best_exact_at < RISING * step
    reasons: dict[Ending, bool] = {
        "learnt": has_enough_rows and fit.exact == 1,
        "fitted": answer_loss < FITTED and not is_rising,
        "stalled": step - pace.improved_at >= max(2 * INTERVAL, step / 4),
    }
    return _cool_down(pace, step, min_steps, reasons)


def after_score(pace: Pace, step: int, score: float, rows: int, min_steps: int) -> Pace:
    """The same for the share of generated answers that are right. It may stand at 0 for long before it rises, and a few
    rows make it noisy, so this is more patient."""
    if score > pace.best_exact:
        pace = replace(pace, best_exact=score, best_exact_at=step, improved_at=step)
    reasons: dict[Ending, bool] = {
        "learnt": rows >= ENOUGH_ROWS and score == 1,
        "stalled": pace.best_exact > 0 and step - pace.improved_at >= max(3 * SCORE_INTERVAL, step / 3),
    }
    return _cool_down(pace, step, min_steps, reasons)


def _cool_down(pace: Pace, step: int, min_steps: int, reasons: Mapping[Ending, bool]) -> Pace:
    last_step = min(pace.last_step, step + max(INTERVAL, math.ceil(COOLDOWN * step)))
    ending = next((name for name, holds in reasons.items() if holds), None)
    if ending is None or last_step < min(min_steps, pace.last_step):
        return pace
    if step >= pace.cooldown_from:
        return replace(pace, ending=ending) if pace.ending == "budget" else pace
    return replace(pace, ending=ending, cooldown_from=step, last_step=last_step)


def is_wrecking(pace: Pace, drift: float, limit: float | None) -> bool:
    """A repair starts far from the base, so the drift must also have risen. One that overflows is above all."""
    return limit is not None and (math.isnan(drift) or drift > max(limit, pace.drift or 0.0))
