"""`learning_rate: auto`: a first guess from the weights, which trials of a few steps then correct.

Adam moves every weight by about the rate, so what a rate does depends on the weights' scale, and on much that the
scale does not show. A trial measures it where it matters: in what the model says.

The guess is SHARE of the root mean square of the weight matrices, and ten times that with LoRA. Then:

    the trial                                     the rate
    raises the loss by more than RISE             falls to a quarter
    drifts more than DRIFT                        falls to where DRIFT is expected
    drifts less, and takes less than PROGRESS     rises to where the first of the two is expected
    otherwise                                     stays

One correction is a factor of LEAP at most. One of more than NEAR gets another trial, up to MAX_TRIALS in all. A method
multiplies the result by its `rate_factor`; with full weights, UNTRIED caps that.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass

SHARE = 4e-4
"""The guess, as a share of the root mean square of the weight matrices."""
LORA_FACTOR = 10
"""Adapters take about ten times the rate of full fine-tuning."""
DRIFT = 0.1
"""What a trial should cause, in nats a token."""
POWER = 1.5
"""Drift grows with this power of the rate: with its square while it is small, and then more slowly."""
PROGRESS = 0.35
"""A rate that takes this share off the task's loss in one trial need not be higher."""
RISE = 0.1
"""A loss that rises by more has overshot; one near zero may rise a little at any rate."""
NEAR = 2.5
"""A change of the rate within this factor is made without another trial."""
UNTRIED = 1.5
"""No method's factor takes full weights further than this above the last trial's rate, or the one at which DRIFT
is expected. An adapter hardly drifts less at the lower rate, and learns less."""
UNTRIED_FROZEN = 2.0
"""The same above the rate at which DRIFT is expected, where layers are frozen."""
LEAP = 4.0
MAX_TRIALS = 4


@dataclass(frozen=True)
class RateTrial:
    rate: float
    loss_before: float
    loss: float
    drift: float

    @property
    def progress(self) -> float:
        return 1 - self.loss / max(self.loss_before, 1e-9)


@dataclass(frozen=True)
class NextRate:
    rate: float
    is_final: bool


def guess_rate(weight_rms: float, *, lora: bool) -> float:
    return round_rate(SHARE * weight_rms * (LORA_FACTOR if lora else 1))


def choose_rate(trials: Sequence[RateTrial]) -> NextRate:
    """Return the rate to try next, or to train with. The latter is never far above a trial's."""
    last = trials[-1]
    factor = _correct(last)
    too_high = [trial.rate for trial in trials if trial.rate > last.rate]
    if factor > 1 and too_high:  # the search would swing between the two
        return NextRate(round_rate(min(factor * last.rate, math.sqrt(last.rate * min(too_high)))), True)
    if len(trials) >= MAX_TRIALS:
        return NextRate(round_rate(min(factor, NEAR) * last.rate), True)
    return NextRate(round_rate(factor * last.rate), 1 / NEAR <= factor <= NEAR)


def scale_rate(trials: Sequence[RateTrial], factor: float, *, lora: bool = False, frozen: bool = False) -> float:
    """Return the rate of a method whose steps do more or less than the trials' plain ones."""
    by_drift = (UNTRIED_FROZEN if frozen else UNTRIED) * _correct_for_drift(trials[-1])
    highest = math.inf if lora else trials[-1].rate * max(UNTRIED, by_drift)
    return round_rate(min(factor * choose_rate(trials).rate, highest))


def _correct_for_drift(trial: RateTrial) -> float:
    return math.pow(DRIFT / max(trial.drift, 1e-9), 1 / POWER)


def _correct(trial: RateTrial) -> float:
    """Return the factor for a trial's rate."""
    if not math.isfinite(trial.loss + trial.drift) or trial.loss > trial.loss_before + RISE:
        return 1 / LEAP
    by_progress = max(1.0, PROGRESS / max(trial.progress, 1e-9))
    return max(1 / LEAP, min(_correct_for_drift(trial), by_progress, LEAP))


def round_rate(rate: float) -> float:
    return float(f"{rate:.1e}")
