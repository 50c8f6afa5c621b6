"""Cross-entropy on peft's orthogonal subspace factors (trainers/methods/osf.py)."""

from typing import Any

from peft import OSFConfig, get_peft_model
from torch.nn import Linear
from transformers import TrainerCallback

from refinery.errors import UserError
from trainers.job import Run
from trainers.processes import refuse_split
from trainers.sft.trainer import SupervisedTrainer, supervised
from trainers.weights.lora import list_adapted_modules


class Merge(TrainerCallback):
    def __init__(self, factored: Any):
        self.factored = factored

    def on_train_end(self, *_: Any, **__: Any) -> None:
        self.factored.merge_and_unload()  # `unload` would discard the training


def build_subspace_trainer(run: Run, frozen_share: float) -> SupervisedTrainer:
    """Raises UserError for a model without `nn.Linear`, such as GPT-2."""
    linear = ((name, each) for name, each in list_adapted_modules(run.model).items() if isinstance(each, Linear))
    if not (layers := [name for name, each in linear if frozen_share * min(each.weight.shape) >= 1]):
        raise UserError(f"{run.job.name}: osf needs linear layers, and {type(run.model).__name__} has none; take lora")
    # This changes the model in place. The trainer gets it unwrapped, so that its checkpoints hold all that it needs.
    factored = get_peft_model(run.model, OSFConfig(effective_rank=frozen_share, target_modules=layers))
    trainer: SupervisedTrainer = supervised(run)
    refuse_split(trainer.accelerator, "the factors of osf")
    trainer.add_callback(Merge(factored))
    return trainer
