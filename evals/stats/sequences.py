"""Measures for tasks learnt in sequence: final accuracy, forgetting, backward and forward transfer.

R[i, j] is the score on task j after stage i; row 0 is the base, and stage j (from 1) is the one that learns the j-th
task. Formulas: Lopez-Paz & Ranzato 2017 (arXiv 1706.08840, section 3), Chaudhry et al. 2018 (arXiv 1801.10112, section
3), with the base where they have a random start.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace

import numpy as np

from evals.stats.crossing import Block, crossed
from evals.stats.means import Mean


@dataclass(frozen=True, slots=True)
class Continual:
    """The usual measures of one method's sequences, with intervals over seeds and items. With one task there is no
    transfer, and nothing to forget."""

    accuracy: Mean
    """mean over tasks j of R[T, j]."""
    backward_transfer: Mean | None
    """mean over j < T of R[T, j] - R[j, j]: the change of a task since it was learnt. Below 0 is forgetting."""
    forward_transfer: Mean | None
    """mean over j >= 2 of R[j - 1, j] - R[0, j]: how earlier stages changed a task, relative to the base."""
    forgetting: list[Mean]
    """After each stage k from the second on: mean over j < k of R[j, j] - R[k, j], the loss since a task was learnt."""
    forgetting_from_best: list[float]
    """The same with the best of R[0, j] to R[k - 1, j] in place of R[j, j], means over seeds: the measure that most
    papers print. The maximum of noisy scores is biased upward, so it is above 0 even if nothing is forgotten, and an
    interval around it would miss the true value."""


def continual(tasks: Sequence[Block]) -> Continual:
    """Compute the measures. `tasks`: one block per task, in training order, of scores (seeds, items, stages + 1) for
    the base (its one run repeated for every seed) and then each stage. Raises ValueError if the numbers of stages and
    tasks differ."""
    n = len(tasks)
    if any(task.values.shape[2] != n + 1 for task in tasks):
        raise ValueError(f"{n} tasks need the base and a stage each, not {tasks[0].values.shape[2]} columns")
    r = np.array([task.values.mean((0, 1)) for task in tasks]).T
    return Continual(
        accuracy=_mean(tasks, [(j, n, None) for j in range(n)]),
        backward_transfer=_mean(tasks, [(j, n, j + 1) for j in range(n - 1)]) if n > 1 else None,
        forward_transfer=_mean(tasks, [(j, j, 0) for j in range(1, n)]) if n > 1 else None,
        forgetting=[_mean(tasks, [(j, j + 1, k) for j in range(k - 1)]) for k in range(2, n + 1)],
        forgetting_from_best=[float((r[:k, : k - 1].max(0) - r[k, : k - 1]).mean()) for k in range(2, n + 1)],
    )


def _mean(tasks: Sequence[Block], changes: Sequence[tuple[int, int, int | None]]) -> Mean:
    """Mean over `changes`, each (task, stage, stage to subtract or None)."""
    blocks = []
    for task, stage, other in changes:
        scores = tasks[task].values
        values = scores[..., stage] if other is None else scores[..., stage] - scores[..., other]
        blocks.append(replace(tasks[task], values=values, weight=1 / len(changes)))
    return crossed(blocks)


def normalised(scores: np.ndarray, least: float = 0.0) -> np.ndarray:
    """Each task's curve from 0 (base) to 1 (the best that this sequence reached): (stages + 1, tasks). NaN for a task
    that never rose above the base by more than `least`, whose curve would only be magnified noise (SDFT, arXiv
    2601.19897)."""
    r = np.asarray(scores, dtype=float)
    rise = r.max(0) - r[0]
    with np.errstate(divide="ignore", invalid="ignore"):
        return np.where(rise > least, (r - r[0]) / rise, math.nan)
