"""Write the trained weights into a checkpoint folder."""

from pathlib import Path
from typing import Any

from refinery.models.loading import load, lost, refuse
from trainers import processes
from trainers.job import Run


def gather_and_save(trainer: Any, run: Run, folder: Path) -> None:
    """Save the model. Sharded weights are gathered first, which needs all processes."""
    split = processes.split(trainer.accelerator)
    whole = trainer.accelerator.get_state_dict(trainer.deepspeed or trainer.model) if split else None
    processes.load_whole_models()
    if trainer.accelerator.is_main_process:
        save(trainer, run, folder, whole)


def save(trainer: Any, run: Run, folder: Path, whole: dict[str, Any] | None) -> None:
    """Save weights and tokenizer in the compute dtype. An adapter is saved both separately and merged."""
    model = trainer.accelerator.unwrap_model(trainer.model) if whole is None else _filled(run, whole)
    if run.adapter is not None:
        model.save_pretrained(folder / "adapter")
        if run.job.params.bits is None:
            model = model.merge_and_unload()
        else:  # merge into the unquantised model
            dtype = "bfloat16" if run.arguments["bf16"] else "float32"
            model = _before(run, dtype, adapter=str(folder / "adapter"))
    write_weights(model, run.tokenizer, folder, bfloat16=run.arguments["bf16"])


def _before(run: Run, dtype: str, **options: Any) -> Any:
    """Load the model from before training on the CPU, with the current generation settings."""
    model = load(run.job.model, dtype, device="cpu", **run.job.load_options, **options)[0]
    model.generation_config = run.model.generation_config
    return model


def _filled(run: Run, whole: dict[str, Any]) -> Any:
    """Return a new model on the CPU with these weights, including adapters if they were trained."""
    model = _before(run, "float32")
    if run.adapter is not None:
        from peft import get_peft_model

        model = get_peft_model(model, run.adapter)
    missing, unexpected = model.load_state_dict(whole, strict=False)
    refuse("gathered weights", lost(model, missing), set(unexpected))
    return model


def write_weights(model: Any, tokenizer: Any, folder: Path, *, bfloat16: bool) -> None:
    import torch

    model.to(torch.bfloat16 if bfloat16 else torch.float32).save_pretrained(folder)
    tokenizer.save_pretrained(folder)
