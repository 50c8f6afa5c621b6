"""Elastic weight consolidation (arXiv 1612.00796): cross-entropy plus a penalty on weights that general prompts need.

    L = L_SFT + (μ/2) Σ_i F_i (θ_i - θ0_i)²        F_i = mean over (x, y) of (∂ log p(y|x) / ∂θ_i)²,  y ~ p(· | x)

F, the diagonal of the Fisher information, is computed before training on the model's own samples y (temperature 1, one
per prompt), not on reference answers. It is divided by its mean, so that μ means the same for every model. Costs one
backward pass per prompt, and memory for two more copies of the trained weights (with LoRA, one copy of the adapted
layers). Sharded weights (FSDP, ZeRO) are refused.
"""

from typing import Any

from pydantic import Field, model_validator

from refinery.params import StepName
from trainers.job import Run
from trainers.params import TrainParams

VERSION = 1
COPIES = 2
"""Extra tensors the size of the trained weights: the initial weights and F."""


class Params(TrainParams):
    prompts: StepName
    """The step or source with general prompts; its answers are not used."""
    prompt_count: int = Field(256, ge=1)
    """Maximum number of those prompts."""
    max_completion_length: int = Field(128, ge=1)
    """Maximum tokens of a sample."""
    mu: float = Field(10.0, ge=0)
    """μ; 1 to 100 are usual."""
    weight_decay: float = Field(0.0, ge=0)

    @model_validator(mode="after")
    def _whole_weights(self) -> Params:
        if self.bits:
            raise ValueError("the importance of weights is measured on whole ones: leave lora.bits out")
        return self


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from trainers.sft.anchors import Anchor, AnchoredTrainer, fisher, penalised
    from trainers.sft.trainer import supervised
    from trainers.watch.base_model import general_prompts, own_answers

    params = run.job.params
    pairs = own_answers(run, general_prompts(run, params.prompt_count), params.max_completion_length)
    trainer: Any = supervised(run, AnchoredTrainer)
    trainer.check()
    importance = fisher(trainer.model, penalised(trainer.model), pairs, run.tokenizer.pad_token_id)
    trainer.anchor = Anchor(trainer.model, params.mu, importance)
    run.notes |= {"fisher_prompts": len(pairs), "fisher_tokens": sum(len(answer) for _, answer in pairs)}
    return trainer
