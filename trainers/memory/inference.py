"""The precision and the batch size with which a model generates and is scored on a machine."""

from dataclasses import dataclass
from typing import Any, Literal

from refinery.models.local.devices import Machine
from trainers.memory.estimate import estimate_inference
from trainers.memory.fitting import ROOM

NO_FLOAT16 = ("gemma2", "gemma3", "glm4")
"""Beginnings of the model types whose activations overflow in float16; vLLM refuses it for them too."""
MAX_BATCH = {"cuda": 256, "mps": 80, "cpu": 160}
FEW_ROWS = 4
"""Whole weights that leave room for fewer rows than this take hours longer than quantised ones."""


@dataclass(frozen=True)
class Inference:
    dtype: str = "auto"
    bits: Literal[4] | None = None
    batch_size: int = 1
    """0 if not even one row fits."""
    memory: int = 0
    """Estimated bytes with one row."""

    def list_precision_keys(self) -> dict[str, Any]:
        """Return the keys that an entry of `models` and `evaluate` share, unless they are at their defaults."""
        return ({} if self.dtype == "auto" else {"dtype": self.dtype}) | ({"bits": self.bits} if self.bits else {})


def choose_inference(model: Any, tokens: int, machine: Machine) -> Inference:
    """Take 16 bits on a GPU where the family allows it, and 4 bits where whole weights leave no room. `model`: from
    `skeleton`. `tokens`: of the longest prompt with its answer."""
    is_cuda, model_type = machine.device == "cuda", model.config.get_text_config().model_type
    in_float16 = is_cuda and not machine.native_bfloat16 and not model_type.startswith(NO_FLOAT16)

    def fit(bits: Literal[4] | None) -> Inference:
        one = estimate_inference(model, 1, tokens, narrow=in_float16 or machine.auto_is_bfloat16, bits=bits)
        rows = int((machine.memory / (1 + ROOM) - one.weights) / one.activations)
        least = int(not is_cuda and one.total <= machine.memory)  # only CUDA needs the headroom for certain
        size = max(least, min(MAX_BATCH[machine.device], rows))
        return Inference("float16" if in_float16 else "auto", bits, size, one.total)

    whole = fit(None)
    is_quantised = getattr(model.config, "quantization_config", None) is not None
    return whole if whole.batch_size >= FEW_ROWS or not is_cuda or is_quantised else fit(4)
