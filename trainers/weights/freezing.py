"""Train only the decoder's last layers. Light: torch is imported on first use."""

from typing import Any


def freeze_layers(model: Any, share: float) -> None:
    """Freeze all but the layers above this share of them. The last one is always trained."""
    from refinery.models.local.head import find_layers

    layers = find_layers(model)
    model.requires_grad_(False)
    layers[int(share * len(layers)) :].requires_grad_(True)
    # Gradient checkpointing calls this, and the backward pass would then go through all frozen layers. Only the
    # reentrant kind needs it, which TRL takes for adapters alone.
    vars(model)["enable_input_require_grads"] = lambda: None
