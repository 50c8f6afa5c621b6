"""Weights in another dtype. Only parameters are cast: buffers such as rotary frequencies and router biases stay in
float32, as `from_pretrained` leaves them."""

import contextlib
import copy
from collections.abc import Iterator
from typing import Any


def cast_parameters(model: Any, dtype: Any) -> None:
    """Cast in place, one parameter at a time. Quantised parameters stay as they are."""
    for weight in model.parameters():
        if weight.is_floating_point():
            weight.data = weight.data.to(dtype)


def frozen_copy(model: Any, dtype: Any) -> Any:
    """Return a copy in `dtype` without gradients. No copy in the original dtype is made on the way."""
    from torch.nn import Parameter

    copies = {id(weight): Parameter(weight.detach().to(dtype, copy=True), False) for weight in model.parameters()}
    return copy.deepcopy(model, copies).eval()


@contextlib.contextmanager
def temporarily_cast(model: Any, dtype: Any) -> Iterator[None]:
    """Within the block the model computes with a copy of its weights in `dtype`."""
    originals = [(weight, weight.data) for weight in model.parameters() if weight.is_floating_point()]
    try:
        cast_parameters(model, dtype)
        yield
    finally:
        for weight, data in originals:
            weight.data = data
