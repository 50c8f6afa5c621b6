"""The LoRA configuration of a training run."""

from typing import Any

from trainers.job import TrainJob


def build_lora_config(job: TrainJob, model: Any = None) -> Any:
    lora = job.params.lora
    if lora is None:
        return None
    from peft import LoraConfig

    layers = lora.layers or "all-linear"
    return LoraConfig(
        r=lora.rank, lora_alpha=lora.alpha, lora_dropout=lora.dropout, target_modules=layers, task_type="CAUSAL_LM"
    )
