"""Learning without forgetting (arXiv 1606.09282): cross-entropy, and closeness to the model before training on general
prompts.

    L = L_SFT + μ · (1/N) Σ_t KL( p0(· | x, y_<t) || p(· | x, y_<t) ),      y ~ p0(· | x)

Each step adds `kl_rows` general prompts, with answers sampled once from the model before training, at temperature 1.
Summed along such answers, the divergence is an unbiased estimate of the sequence-level KL. It covers the full
vocabulary. Keeps the model before training in memory too (no extra memory with LoRA: the adapter is turned off).

With `init`, p0 is still the spec's model: training then brings damaged weights back to it on general prompts, while the
cross-entropy holds what they learnt.
"""

import math
from typing import Any, Literal

from pydantic import Field, model_validator

from refinery.params import StepName
from trainers.job import Run
from trainers.memory.use import MemoryUse, MicroBatch
from trainers.params import TrainParams

VERSION = 1
GENERAL_PROMPT = 64
"""Tokens that the memory estimate assumes for a prompt with its chat template."""


class Params(TrainParams):
    prompts: StepName
    """The step or source with general prompts."""
    answers: Literal["sampled", "stored"] = "sampled"
    """sampled: each training run samples y itself. stored: y is each row's response, whole, as from a `generate` step
    of the spec's model, so that all methods and seeds share them; prompt_count and max_completion_length do not
    apply."""
    prompt_count: int = Field(256, ge=1)
    """Maximum number of those prompts."""
    max_completion_length: int = Field(128, ge=1)
    """Maximum tokens of an answer to them."""
    kl_rows: int | None = Field(None, ge=1)
    """General prompts per step. Default: batch_size."""
    kl_start: float = Field(0, ge=0, lt=1)
    """Share of the steps that pass before the general prompts are added. Those steps are faster and learn more, and the
    rest must bring the model back. The run then takes its whole budget, and its drift is read only where it ends."""
    mu: float = Field(1.0, ge=0)
    """μ, the weight of the KL divergence. Higher keeps more general skill, and learns the task more slowly."""
    protected_rank: int = Field(0, ge=0, le=1024)
    """Gradient projection (arXiv 2103.09762): each linear layer's gradient loses its part along this many directions,
    the commonest of the layer's inputs on the general prompts, and a quarter of its width at most. A step then does
    less, so `learning_rate: auto` takes 1.5 to 2.5 times its rate. Embeddings and stacked experts are not
    protected."""

    @model_validator(mode="after")
    def _protects_only_the_base(self) -> Params:
        if self.init and self.protected_rank and "protected_rank" not in self.list_open_keys():
            raise ValueError("`protected_rank` would keep the damage of `init` in place; remove it")
        return self

    @property
    def rate_factor(self) -> float:
        return 2.5 if self.protected_rank else 1.0

    @property
    def first_token_share(self) -> float:
        """The further weight of the divergence at the answers' first tokens, as a share of `mu`."""
        return 0.0

    def count_unanchored_steps(self, steps: int) -> int:
        return int(self.kl_start * steps)

    def declare_memory(self, batch: MicroBatch) -> MemoryUse:
        sampled = [batch.within_context(GENERAL_PROMPT + self.max_completion_length)]
        lengths = batch.other_lengths.get("prompts", sampled) if self.answers == "stored" else sampled
        rows = math.ceil((self.kl_rows or self.batch_size) * batch.rows / self.batch_size)
        tokens = super().declare_memory(batch).tokens + batch.count_tokens(lengths, rows)
        return MemoryUse(tokens, frozen="base" if self.init else "start", directions=self.protected_rank)


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from trainers.sft.lwf import lwf

    return lwf(run)
