"""Let a model whose layers are fused call its linear modules again, so that hooks on them see their inputs.

With a LoRA dropout of 0, unsloth gives each MLP another `forward`, and each attention block the functions `apply_qkv`
and `apply_o`, which read the layers' weights directly (unsloth/models/llama.py, `patch_peft_model`).

Layers are unfused only while the directions are measured. The callback names a layer that is still not reached.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

PLAIN_ATTENTION: dict[str, Callable[[Any, Any], Any]] = {
    "apply_qkv": lambda block, states: (block.q_proj(states), block.k_proj(states), block.v_proj(states)),
    "apply_o": lambda block, states: block.o_proj(states),
}


@contextmanager
def calling_layers(model: Any, names: Iterable[str]) -> Iterator[None]:
    """`names`: of the linear layers. The results stay the same, up to rounding."""
    blocks = {model.get_submodule(name.rpartition(".")[0]) for name in names}
    fused = [(block, name, vars(block)[name]) for block in blocks for name in _list_fused(block)]
    try:
        for block, name, _ in fused:
            setattr(block, name, PLAIN_ATTENTION.get(name) or type(block).forward.__get__(block))
        yield
    finally:
        for block, name, function in fused:
            setattr(block, name, function)


def _list_fused(block: Any) -> list[str]:
    """accelerate replaces `forward` too, to move a block's inputs to its device."""
    is_mlp = hasattr(block, "down_proj") and not hasattr(block, "_hf_hook")
    return [name for name in (*PLAIN_ATTENTION, *["forward"] * is_mlp) if name in vars(block)]
