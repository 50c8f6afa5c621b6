"""FAPM (arXiv 2509.08255), forgetting-aware pruning: keep only the SFT changes that overlap least with the base model.

    D = θ_SFT - θ0        score = |D| - mean|θ0| · |D| / |θ0|        per weight matrix

In each matrix, the `keep` share of entries with the highest score keep their fine-tuned value and the rest are reset:
large changes stay, unless they are large relative to the weight they change. Vectors (norms, biases) keep their
fine-tuned values. The formula follows second-hand accounts of the paper. Trains `sft` with the shared parameters given
here, or reuses that checkpoint if it exists; needs no data of its own.
"""

from pathlib import Path
from typing import Any

from pydantic import Field

from trainers.job import TrainJob
from trainers.params import TrainParams

VERSION = 1
AFTER = "sft"


class Params(TrainParams):
    keep: float = Field(0.1, ge=0, le=1)
    """The share of entries that keep their change; the paper prunes up to nine tenths."""


def change(job: TrainJob, tuned: Path) -> tuple[Any, Any]:
    """Return (model, tokenizer) derived from the fine-tuned weights in `tuned`."""
    from trainers.sft.merge_weights import changed, pruned

    keep = job.params.keep
    return changed(job, tuned, lambda name, before, after: pruned(before, after, keep))
