"""The weight of the distillation term against cross-entropy, and a comparison of their gradients."""

import logging
import math
from dataclasses import asdict, dataclass
from typing import Any, Literal

import torch
from torch import Tensor

from refinery.models.local.head import find_layers
from trainers.losses.chunked import gradient_at

LARGE = 100.0
"""A weight above this logs a warning: the ratio of the losses goes to infinity as the divergence goes to zero."""

FLOOR, FLOOR_BFLOAT16 = 1e-6, 5e-3
"""In nats. A smaller averaged divergence is rounding noise between two equal distributions, as when the teacher sees
the same prompt as the untrained student. Its gradient is noise too, and λ would multiply it by thousands or more. In
bfloat16 the shipped models diverge from themselves by 1e-5 (on confident predictions) to 2e-3; on uncertain texts the
gradient starts to align with the float64 gradient at about 5e-3."""


@dataclass
class Balancer:
    """λ of L = L_SFT + λ·L_KL; no gradient flows through it. With a_k the quantity that is balanced:

        ema       m_k(s) = β·m_k(s-1) + (1-β)·a_k(s),  m̂_k = m_k / (1-β^s),  λ = m̂_SFT / (m̂_KL + ε),  a_k = L_k
                  RAFT, Eqs 11 and 12: λ·L_KL is about as large as L_SFT whatever the two losses' scales, and λ of the
                  first step is L_SFT / L_KL
        gradient  the same with a_k = ‖∂L_k/∂W‖, W the last layer: equal losses need not have equal gradients
        initial   λ = L_SFT(1) / (L_KL(1) + ε) from then on
        fixed     λ is `fixed`

    While the averaged L_KL is below `floor`, λ is `minimum`, and `initial` waits for the first step that reaches it.

    Call `update` once per optimiser step, with quantities over the entire step. Per micro-batch, β would mean something
    else.
    """

    decay: float = 0.9
    fixed: float | None = None
    minimum: float = 0.0
    maximum: float | None = None
    eps: float = 1e-8
    steps: int = 0
    sft: float = 0.0
    kl: float = 0.0
    skipped: int = 0
    """Steps with a non-finite quantity; they do not update the averages."""
    large: int = 0
    """Steps whose λ was above LARGE."""
    kind: Literal["ema", "initial", "gradient"] = "ema"
    nats: float = 0.0
    """For kind `gradient`: the moving average of L_KL itself."""
    floor: float = FLOOR

    def update(self, sft: float, kl: float, nats: float = 0.0) -> float:
        """Update the averages and return the step's λ. `nats` is L_KL when `kl` is a gradient norm."""
        if self.fixed is not None:
            return self.fixed
        if self.kind == "initial" and not self._apart:
            self.sft, self.kl, self.steps = 0.0, 0.0, 0
        if not (math.isfinite(sft) and math.isfinite(kl) and math.isfinite(nats)):
            self.skipped += 1
        elif self.kind != "initial" or not self.steps:
            self.sft = self.decay * self.sft + (1 - self.decay) * sft
            self.kl = self.decay * self.kl + (1 - self.decay) * max(kl, 0.0)  # rounding can make a zero KL negative
            self.nats = self.decay * self.nats + (1 - self.decay) * max(nats, 0.0)
            self.steps += 1
        weight = self.weight()
        if weight > LARGE:
            self.large += 1
            if self.large == 1:
                logging.getLogger("refinery").warning(
                    "balance: λ is %.3g: the divergence has all but vanished; lambda_max bounds it", weight
                )
        return weight

    def weight(self) -> float:
        """Return λ from the current averages; 0 before the first finite step."""
        if self.fixed is not None:
            return self.fixed
        if not self.steps:
            return 0.0
        if not self._apart:
            return self.minimum
        correction = 1 - self.decay**self.steps
        ratio = (self.sft / correction) / (self.kl / correction + self.eps)
        return max(self.minimum, ratio if self.maximum is None else min(ratio, self.maximum))

    @property
    def _apart(self) -> bool:
        """Whether the averaged divergence exceeds rounding noise."""
        total = self.nats if self.kind == "gradient" else self.kl
        return total > 0 and total / (1 - self.decay**self.steps) >= self.floor

    def state(self) -> dict[str, Any]:
        """Return the state to checkpoint; `Balancer(**state)` restores it."""
        return asdict(self)


def last_layer(model: Any) -> list[torch.nn.Parameter]:
    """The trained parameters of the decoder's last layer, adapters included."""
    return [p for p in find_layers(model)[-1].parameters() if p.requires_grad]


def gradients(trainer: Any, batch: dict[str, Any], weights: list[torch.nn.Parameter]) -> tuple[Tensor, Tensor]:
    """Return this process's sums for one optimiser step, and the (2, weights) gradients of cross-entropy and
    divergence. `trainer` is a ConditionedDistillation."""
    student, sums, found = trainer.accelerator.unwrap_model(trainer.model_wrapped), [], []
    for micro in trainer.micro_batches(batch):
        own = trainer._sums(student, micro)
        sums.append(own.stack())
        found.append(torch.stack([gradient_at(term, weights) for term in (own.sft, own.kl)]))
    return torch.stack(sums).sum(0), torch.stack(found).sum(0)


def compared(trainer: Any, batch: dict[str, Any]) -> dict[str, float]:
    """Compare the gradients of mean cross-entropy and mean divergence (without λ) for one optimiser step, over all
    processes. Returns both norms, the ratio of the first to the second, and the cosine. Values may be non-finite."""
    student = trainer.accelerator.unwrap_model(trainer.model_wrapped)
    weights = [weight for weight in student.parameters() if weight.requires_grad]
    devices = [trainer.accelerator.device] if trainer.accelerator.device.type == "cuda" else []
    with torch.random.fork_rng(devices=devices), torch.enable_grad():
        _, total = gradients(trainer, batch, weights)
    counts = torch.stack([batch["answer_tokens"], batch["units"]])
    sft, kl = trainer.accelerator.reduce(total, "sum") / counts[:, None]
    names = ("sft_gradient", "kl_gradient", "gradient_ratio", "gradient_cosine")
    values = (sft.norm(), kl.norm(), sft.norm() / kl.norm(), (sft @ kl) / (sft.norm() * kl.norm()))
    return {name: float(value) for name, value in zip(names, values, strict=True)}
