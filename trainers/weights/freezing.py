"""Train only the decoder's last layers. Light: torch is imported on first use."""

from typing import Any


def freeze_layers(model: Any, share: float) -> None:
    """Freeze all but the layers above this share of them. The last one is always trained."""
    from refinery.models.local.head import find_layers

    layers = find_layers(model)
    model.requires_grad_(False)
    layers[int(share * len(layers)) :].requires_grad_(True)
