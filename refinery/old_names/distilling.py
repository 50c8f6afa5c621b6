"""Old signatures for sampling rollouts and distilling along them."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import torch
from transformers import TemperatureLogitsWarper, TopKLogitsWarper, TopPLogitsWarper

from refinery.models.local.decoding import Batch
from refinery.old_names import Alike
from trainers.distill import rollouts, trainer
from trainers.distill.params import BalancedParams, DistillParams, Source
from trainers.losses.divergences import Divergence
from trainers.watch.loop import Loop


@dataclass(frozen=True)
class Manner:
    """Sampling settings and stop conditions."""

    limit: int
    ends: Sequence[int]
    pad: int
    temperature: float = 1.0
    top_k: int = 0
    top_p: float = 1.0

    def warpers(self) -> list[Any]:
        found: list[Any] = [TemperatureLogitsWarper(self.temperature)] if self.temperature != 1.0 else []
        found += [TopKLogitsWarper(self.top_k)] if self.top_k else []
        return found + ([TopPLogitsWarper(self.top_p)] if self.top_p < 1.0 else [])


@torch.inference_mode()
def sample(model: Any, prompts: Sequence[Sequence[int]], manner: Manner) -> list[list[int]]:
    """Sample the same tokens as `generate` under torch's seed; like it, draw noise for finished rows too."""
    batch, live = Batch(model, prompts, manner.pad), list(range(len(prompts)))
    answers: list[list[int]] = [[] for _ in prompts]
    for step in range(manner.limit):
        logits = batch.logits
        for warper in manner.warpers():
            logits = warper(None, logits)
        noise = logits.new_empty(len(prompts), logits.shape[-1]).exponential_()
        tokens = (logits.softmax(-1) / noise[live]).argmax(-1).tolist()
        for row, token in zip(live, tokens, strict=True):
            answers[row].append(token)
        going = [place for place, token in enumerate(tokens) if token not in manner.ends]
        if not going or step + 1 == manner.limit:
            break
        live = [live[place] for place in going]
        batch.step([tokens[place] for place in going], going)
    return answers


@dataclass(frozen=True)
class Settings:
    """Settings that a trainer now reads from its DistillParams."""

    how: Divergence
    supervised: bool
    sft_steps: int = 0
    source: Source = "student"
    on_policy: float = 1.0
    rollouts: int = 1
    rollout_temperature: float = 1.0
    skip_tokens: int = 0
    by_tokens: bool = False
    importance_cap: float | None = None
    gradients_every: int | None = None


def _params(settings: Settings) -> DistillParams:
    kind = BalancedParams if settings.supervised else DistillParams
    same = {name: value for name, value in vars(settings).items() if name in kind.model_fields}
    reduction = "tokens" if settings.by_tokens else "rows"
    return kind.model_validate({**same, "rollout_source": settings.source, "reduction": reduction})


class Rollouts(rollouts.Rollouts, metaclass=Alike):
    _tokenize_prompts: Any = Loop._tokenize_prompts

    def __init__(self, *, settings: Settings, **options: Any):
        self.settings = settings
        super().__init__(params=_params(settings), **options)


class ConditionedDistillation(trainer.ConditionedDistillation, metaclass=Alike):
    def __init__(self, *, settings: Settings, **options: Any):
        self.settings = settings
        super().__init__(params=_params(settings), how=settings.how, sft_steps=settings.sft_steps, **options)
