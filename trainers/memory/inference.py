"""The precision and the batch size with which a model generates and is scored on a machine."""

from dataclasses import dataclass
from functools import partial
from typing import Any, Literal

from refinery.models.local.devices import Machine
from trainers.memory.estimate import Footprint, estimate_inference
from trainers.memory.fitting import ROOM

MAX_BATCH = {"cuda": 256, "mps": 80, "cpu": 160}
FEW_ROWS = 4
"""Whole weights that leave room for fewer rows than this take hours longer than quantised ones."""
SHORT_ROW = 1024
"""Tokens of a usual item of the suite, with its answer. On CUDA a batch is sized for rows no longer than this: where it
holds longer ones, generation and scoring divide it by a budget of tokens. Elsewhere running out of memory is fatal."""


@dataclass(frozen=True)
class Inference:
    dtype: str = "auto"
    bits: Literal[4] | None = None
    batch_size: int = 1
    """0 if not even one row fits."""
    memory: int = 0
    """Estimated bytes with one row."""
    longest_rows: int = 1
    """How many of the longest rows fit at a time."""

    def list_precision_keys(self) -> dict[str, Any]:
        """Return the keys that an entry of `models` and `evaluate` share, unless they are at their defaults."""
        return ({} if self.dtype == "auto" else {"dtype": self.dtype}) | ({"bits": self.bits} if self.bits else {})


def choose_inference(model: Any, tokens: int, machine: Machine) -> Inference:
    """Take 16 bits on a GPU where the family allows it, and 4 bits where whole weights leave no room. `model`: from
    `skeleton`. `tokens`: of the longest prompt with its answer."""
    is_cuda, dtype = machine.device == "cuda", machine.choose_fast_dtype(model.config)
    estimate_row = partial(estimate_inference, model, 1, narrow=machine.resolve_dtype(dtype) != "float32")

    def count_rows(one: Footprint) -> int:
        rows = int((machine.memory / (1 + ROOM) - one.weights) / one.activations)
        least = int(not is_cuda and one.total <= machine.memory)  # only CUDA needs the headroom for certain
        return max(least, min(MAX_BATCH[machine.device], rows))

    def fit(bits: Literal[4] | None) -> Inference:
        longest = estimate_row(tokens, bits=bits)
        rows = count_rows(longest)
        size = count_rows(estimate_row(min(tokens, SHORT_ROW), bits=bits)) if rows and is_cuda else rows
        return Inference(dtype, bits, size, longest.total, rows)

    whole = fit(None)
    is_quantised = getattr(model.config, "quantization_config", None) is not None
    return whole if whole.longest_rows >= FEW_ROWS or not is_cuda or is_quantised else fit(4)
