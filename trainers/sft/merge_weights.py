"""Merge fine-tuned weights with the model before training: by interpolation (wise_ft) or pruning (fapm).

Such a method trains `sft` with its own shared parameters, or reuses that checkpoint if it exists. A spec with `sft` and
three `wise_ft` with different coefficients, all on the same data, trains only once.
"""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from refinery.errors import UserError
from trainers.job import TrainJob
from trainers.weights.rounding import remember_weights
from trainers.weights.stored import list_floats, open_weights


def changed(job: TrainJob, tuned: Path, change: Callable[[str, Tensor, Tensor], Tensor]) -> tuple[Any, Any]:
    """Return (model, tokenizer) with each weight set to `change(name, before, after)`, in the fine-tuned dtype.

    Non-float weights keep their fine-tuned values. Raises UserError if the two models' weights do not match.
    """
    model, tokenizer = job.start.load_checkpoint(tuned, "float32", "cpu")
    read_before = open_weights(job.start, like=model)
    with torch.no_grad():
        for name, weight in list_floats(model).items():
            if (before := read_before(name)) is None or before.shape != weight.shape:
                raise UserError(f"{job.name}: {name} is not the same weight before and after training")
            remember_weights(model, {name: before})
            weight.copy_(change(name, before, weight))
    return model, tokenizer


def interpolated(before: Tensor, after: Tensor, coefficient: float) -> Tensor:
    """θ0 + c (θ - θ0); exactly θ0 at 0 and θ at 1."""
    return torch.lerp(before, after, coefficient)


def pruned(before: Tensor, after: Tensor, keep: float, eps: float = 1e-12) -> Tensor:
    """Keep the `keep` share of a matrix's changes with the highest score (FAPM, trainers/methods/fapm.py) and reset the
    rest. Keeps exactly round(keep · entries); ties go to earlier entries. Vectors keep their fine-tuned values."""
    if before.dim() < 2:
        return after
    size, moved = before.abs(), (after - before).abs()
    score = (moved - size.mean() * moved / (size + eps)).flatten()
    count = round(keep * score.numel())
    kept = torch.zeros_like(score, dtype=torch.bool)
    kept[score.sort(descending=True, stable=True).indices[:count]] = True
    return torch.where(kept.view_as(before), after, before)
