"""On-policy distillation from the model before training (Thinking Machines, 2025) along rollouts of the student.

Without `teacher_prompt` the teacher sees only the student's prompt, and a student that starts as a copy of its teacher
has nothing to learn. Set `teacher_prompt` or another model (`teacher: {model: ...}`), or see
trainers/methods/reinvoke.py, which trains the student on other data first.

    per token  z_t ~ p:  ∇L = (log p(z_t) - log q(z_t)) ∇log p(z_t),  the reverse divergence at the one sampled token

`estimator: analytic` sums over tokens instead, for the same mean and far less noise. Rows need no response.
"""

from typing import Any, ClassVar, Literal

from trainers.distill.build import build, prepare
from trainers.distill.params import DistillParams, Estimator, Kind

__all__ = ["Params", "build", "prepare"]

VERSION = 1


class Params(DistillParams):
    PRESETS: ClassVar[dict[str, dict[str, Any]]] = {"paper": {"learning_rate": 5e-5, "batch_size": 64, "epochs": 1}}

    preset: Literal["paper"] | None = None
    """paper: its learning rate, batch size and epochs, in place of `auto`. With LoRA the authors use 1e-4."""
    divergence: Kind = "reverse"
    estimator: Estimator = "sampled"
