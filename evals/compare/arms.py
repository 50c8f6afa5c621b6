"""Which of the differences between methods that a spec names beforehand are shown, on the task and in general skill."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal

from evals import stats
from evals.compare import estimates
from evals.compare.items import Panel, align_items
from evals.compare.results import Estimate
from evals.compare.task_verdict import select_task
from evals.compare.verdict import select_skills

Side = Literal["task", "general"]
LEVEL = 0.05


@dataclass(frozen=True)
class ArmDifference:
    arm: str
    other: str
    side: Side
    change: Estimate
    """`arm` minus `other`, paired by item and seed. Its interval is not corrected."""
    is_shown: bool = False
    """After Holm's correction over all differences that were asked for."""


def compare_arms(panels: Sequence[Panel], pairs: Sequence[tuple[str, str]]) -> list[ArmDifference]:
    """A pair is left out on a side where one of the two lacks a benchmark."""
    sides: dict[Side, list[Panel]] = {
        "task": select_task([panel for panel in panels if panel.kind == "domain"]),
        "general": [panel for panel in panels if panel.kind == "general"],
    }
    differences = []
    for pair in pairs:
        for side, own in sides.items():
            if not own or not all(name in panel.values for panel in own for name in pair):
                continue
            averaged = select_skills(own, pair[0]) if side == "general" else own
            change = estimates.mean(align_items(averaged, pair), pair, estimates.difference, 0)
            differences.append(ArmDifference(*pair, side, change))
    adjusted = stats.holm([each.change.p if each.change.p >= 0 else 1.0 for each in differences])  # not NaN
    return [replace(each, is_shown=p <= LEVEL) for each, p in zip(differences, adjusted, strict=True)]
