"""Signs in the last steps' metrics that a method which learns from its own rollouts is learning little."""

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from statistics import fmean
from typing import Any

STEPS = 3
"""In a row, since one small batch says little."""


@dataclass(frozen=True)
class Alarm:
    metric: str
    holds: Callable[[float], bool]
    """Of the metric's mean."""
    message: str
    """A template over `mean`, `steps` and the method's `params`."""
    applies: Callable[[Any], bool] = lambda params: True


NO_REWARD = (
    "no rollout of the last {steps} steps passed `check: {params.check}`, so none earns a reward; see that the rule "
    "suits the references, and that the model can give such an answer"
)
ALARMS = (
    Alarm(
        "rollouts_cut",
        lambda mean: mean > 0.5,
        "{mean:.0%} of the last rollouts were cut off at max_completion_length {params.max_completion_length}, so only "
        "their beginnings are learnt from; raise it",
    ),
    Alarm("reward/gate", lambda mean: mean == 0, NO_REWARD),
    Alarm("reward/answer", lambda mean: mean == 0, NO_REWARD),
    Alarm(
        "reward/reason",
        lambda mean: mean == 0,
        "the model judged no right rewrite of the last {steps} steps to be sound, so none earns a reward; set "
        "`judge: false`",
    ),
    Alarm(
        "coverage",
        lambda mean: mean < 0.9,
        "the top {params.top_k} tokens hold {mean:.0%} of the teacher's probability; `tail: bucket` counts the rest",
        lambda params: params.top_k is not None and params.support == "teacher" and params.tail == "renorm",
    ),
)


def find_alarms(recent: Sequence[Mapping[str, float]], params: Any) -> Iterator[tuple[str, str]]:
    """Yield (metric, message) for each that holds. `recent`: the metrics of the last steps."""
    for alarm in ALARMS:
        values = [step[alarm.metric] for step in recent[-STEPS:] if alarm.metric in step]
        if len(values) == STEPS and alarm.applies(params) and alarm.holds(mean := fmean(values)):
            yield alarm.metric, alarm.message.format(mean=mean, steps=STEPS, params=params)


@dataclass
class Alarms:
    """Warns of each once in a training run."""

    label: str
    params: Any
    raised: set[str] = field(default_factory=set)

    def __call__(self, recent: Sequence[Mapping[str, float]]) -> None:
        for metric, message in find_alarms(recent, self.params):
            if metric not in self.raised:
                self.raised.add(metric)
                logging.getLogger("refinery").warning("%s: %s", self.label, message)
