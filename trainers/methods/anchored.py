"""Anchored SFT: cross-entropy on your rows, while the model is held to its own answers to general prompts.

    L = L_SFT + μ · ( mean KL over all tokens + ¼ · mean KL at the first tokens )

KL( base || model ) is taken along the base's answers to general prompts, the anchors. This is lwf with that second
term, with gradient projection, and with the settings that docs/results.md measures. With `init` or `kl_start` it has no
second term.

Without `prompts` it adds the sources and steps that make its anchors to the spec; `refinery plan` lists them. To change
one, name it with only the keys to change, as in `sources: {general: {limit: 40}}`.
"""

from typing import Any, Literal

from pydantic import Field

from refinery.anchors.file import FIRST_TOKEN_SHARE
from refinery.params import StepName, auto
from trainers.methods import lwf
from trainers.methods.lwf import build

__all__ = ["Params", "build"]

VERSION = lwf.VERSION + 1


class Params(lwf.Params):
    prompts: StepName | None = None  # type: ignore[assignment]
    """A step or source with anchors of your own. Default: shipped prompts, as the base model answers them."""
    answers: Literal["sampled", "stored"] = auto("stored")
    """stored: the response of each row of `prompts`. sampled: the base model answers them before training. auto is
    stored, unless `prompts` is a source."""
    scale: Literal["small", "large"] = "small"
    """large suits a GPU: more and longer anchors, as many in a step as rows, from the first step on."""
    kl_rows: int | None = auto(None, ge=1)
    """Anchors per step. auto is half of `batch_size`, and down to a quarter for short rows; more drift less."""
    kl_start: float = auto(0, ge=0, lt=1)
    """As for lwf. auto is 0.67 over 128 steps or more of a FAQ's variants, with full weights; else 0."""
    mu: float = Field(3.0, ge=0)
    protected_rank: int = auto(128, ge=0, le=1024)
    """As for lwf. auto is 128; with `init` it is 0, since the projection would keep the damage in place."""
    adam_beta1: float = Field(0.5, ge=0, lt=1)
    """The divergence pulls like a spring, and with the usual momentum of 0.9 the weights swing past the base."""
    max_drift: float | None = Field(0.15, gt=0)
    max_grad_norm: float = Field(1000.0, gt=0)
    """Clipping at the usual 1 gives every gradient one size, so that steps would not shrink once the task is learnt."""
    damping: bool = auto(True)
    """auto is true, except over a FAQ's variants."""
    freeze_layers: float = auto(0.0, ge=0, lt=1)
    """auto is 0.5 over a FAQ's variants, with full weights; else 0."""

    @property
    def first_token_share(self) -> float:
        """In a repair, and after steps without anchors, those tokens start far from the base. Both were measured
        without it."""
        return 0.0 if self.init or self.kl_start else FIRST_TOKEN_SHARE

    def choose_auto(self, rows: Any) -> dict[str, Any]:
        return {"protected_rank": 0} if self.init else {}
