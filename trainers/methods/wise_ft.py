"""WiSE-FT (arXiv 2109.01903): interpolate between the weights before and after supervised fine-tuning.

    θ = θ0 + c (θ_SFT - θ0)

Trains `sft` with the shared parameters given here, or reuses that checkpoint if it exists, and interpolates: 0 is the
model before training and 1 the fine-tuned one, both bit for bit. Several coefficients share one training run.
"""

from pathlib import Path
from typing import Any

from pydantic import Field

from trainers.job import TrainJob
from trainers.params import TrainParams

VERSION = 1
AFTER = "sft"


class Params(TrainParams):
    coefficient: float = Field(0.5, ge=0, le=1)
    """c: the share of the update that is kept; 0 is the base, 1 the fine-tuned model."""


def change(job: TrainJob, tuned: Path) -> tuple[Any, Any]:
    """Return (model, tokenizer) derived from the fine-tuned weights in `tuned`."""
    from trainers.sft.merge_weights import changed, interpolated

    c = job.params.coefficient
    return changed(job, tuned, lambda name, before, after: interpolated(before, after, c))


def share_kept(params: Params) -> float:
    return params.coefficient
