"""What a method keeps in memory besides the trained model. `TrainParams.declare_memory` returns it."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean, pstdev
from typing import Literal

from trainers.data import Row

CUDA_PADDING = 16
"""On cards with bfloat16, rows are padded to a multiple of this. cuDNN's attention builds a graph for each shape, so on
an H100 or B200 TRL's own choice is 128, several times the length of a short row."""

Frozen = Literal["", "start", "reference", "base", "average", "offloaded average", "other"]


@dataclass(frozen=True)
class MicroBatch:
    """One forward and backward pass on one device."""

    rows: int
    step_rows: int
    """That device's rows in a whole optimiser step."""
    data: Sequence[Row]
    """All rows that are trained on, or a sample with the longest."""
    context: int | None
    other_lengths: Mapping[str, Sequence[int]]
    """Tokens of the rows of other steps, by the parameter that names the step."""
    unpadded_from: float
    """Tokens from which the device computes a batch without padding; infinite on a GPU."""
    padding: int = 1
    """A batch's width is a multiple of this."""

    def pad(self, tokens: int) -> int:
        """Return the width of a batch whose longest row has so many tokens."""
        return math.ceil(tokens / self.padding) * self.padding

    def count_tokens(self, lengths: Sequence[int], rows: int | None = None, *, packed: bool = False) -> int:
        """Return the tokens of a batch drawn from rows of these lengths, padded to the longest. Without padding, a
        count that few batches exceed: the mean plus two standard deviations."""
        rows = self.rows if rows is None else rows
        padded = rows * self.pad(max(lengths))
        if not packed and padded < self.unpadded_from:
            return padded
        return min(padded, round(rows * fmean(lengths) + 2 * pstdev(lengths) * rows**0.5))

    def within_context(self, tokens: int) -> int:
        return min(tokens, self.context or tokens)


@dataclass(frozen=True)
class MemoryUse:
    tokens: int
    """Of the pass with gradients."""
    frozen: Frozen = ""
    """A second model. start: the weights before training, for which LoRA only switches its adapter off. reference: the
    same as TRL keeps it, in float32 and sharded. base: the spec's model, loaded apart. average: a moving average of the
    trained weights. other: the model `teacher`."""
    teacher: tuple[str, str | None] = ("", None)
    """Name and revision."""
    teacher_tokens: int = 0
    """Of a pass without gradients."""
    copies: int = 0
    """Float32 copies of the trained weights."""
    directions: int = 0
    """Protected directions of each input of a linear layer, in float32."""
    rollouts: int = 0
    """Answers that the trained model generates at once, on one device."""
    rollout_tokens: int = 0
    """The limit of each."""
    uses_trl_head: bool = True
    """Whether TRL's fused LM head computes part of the loss."""
