"""The precision and the batch size with which a model generates and is scored on a machine."""

from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal

from refinery.models.local.devices import CACHE_SHARE, Machine
from refinery.models.local.resident import PACKED_SHARE
from refinery.spec.spec import Spec
from trainers.memory.estimate import LOGIT, Footprint, estimate_inference
from trainers.memory.fitting import ROOM, find_model_memory, fits
from trainers.params import TrainParams
from trainers.weights.rounding import count_saved_bytes

MAX_BATCH = {"cuda": 256, "mps": 80, "cpu": 160}
FEW_ROWS = 4
"""Whole weights that leave room for fewer usual rows than this take hours longer than quantised ones."""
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


def may_score_in_float32(spec: Spec, trained: Iterable[TrainParams]) -> bool:
    """Whether all of a spec's models may be scored in float32, whatever `evaluate.dtype` says. That happens once one
    checkpoint has an update too small for 16 bits, unless an adapter holds it (`widen_dtype` of the harness)."""
    if spec.evaluate and spec.evaluate.bits:
        return False
    return any(not params.lora and count_saved_bytes(params.save_dtype) == 4 for params in trained)


def choose_inference(
    model: Any, tokens: int, machine: Machine, beside: int = 0, *, may_widen: bool = False
) -> Inference:
    """Take 16 bits where they are faster and the family allows it, and on CUDA 4 bits where whole weights leave no
    room. `model`: from `skeleton`. `tokens`: of the longest prompt with its answer. `beside`: bytes of the encoders
    that a CPU holds meanwhile. `may_widen`: a CPU's batch must fit in float32 too; a GPU's shrinks when it must."""
    is_cuda, dtype = machine.device == "cuda", machine.choose_fast_dtype(model.config)
    estimate_row = partial(estimate_inference, model, 1, narrow=machine.resolve_dtype(dtype) != "float32")
    estimate_batch = partial(
        estimate_generation, model, tokens=tokens, dtype="float32" if may_widen else dtype, machine=machine
    )
    usable = find_model_memory(machine)

    def count_rows(one: Footprint) -> int:
        rows = min(MAX_BATCH[machine.device], int((usable / (1 + ROOM) - one.weights) / one.activations))
        while machine.device == "cpu" and rows > 0 and not fits(estimate_batch(rows) + beside, usable):
            rows -= 1
        least = int(not is_cuda and not machine.is_limited and one.total <= machine.memory)  # such a host can swap
        return max(least, rows)

    def fit(bits: Literal[4] | None) -> Inference:
        longest = estimate_row(tokens, bits=bits)
        rows = count_rows(longest)
        size = count_rows(estimate_row(min(tokens, SHORT_ROW), bits=bits)) if rows and is_cuda else rows
        return Inference(dtype, bits, size, longest.total, rows)

    whole = fit(None)
    is_quantised = getattr(model.config, "quantization_config", None) is not None
    return whole if whole.batch_size >= FEW_ROWS or not is_cuda or is_quantised else fit(4)


def estimate_generation(model: Any, rows: int, tokens: int, dtype: str, machine: Machine) -> int:
    """Return the bytes of generating on a CPU, which also keeps packed copies of the weights, and bounds its cache."""
    whole = estimate_inference(model, rows, tokens, narrow=machine.resolve_dtype(dtype) != "float32")
    logits = rows * LOGIT * len(model.get_output_embeddings().weight)
    cache = min(whole.activations - logits, CACHE_SHARE * machine.memory)
    return int(whole.weights + min(whole.weights, PACKED_SHARE * machine.memory) + cache + logits)
