"""Attention that skips what its mask hides: for one new token a row, and for several texts in one row."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import Any

import torch
from transformers import AttentionInterface, AttentionMaskInterface
from transformers.integrations.sdpa_attention import repeat_kv, sdpa_attention_forward
from transformers.masking_utils import sdpa_mask


def _folded(
    module: Any, query: torch.Tensor, key: torch.Tensor, value: torch.Tensor, attention_mask: Any, **options: Any
) -> tuple[torch.Tensor, None]:
    """Attention for one new token per row. transformers repeats keys and values for every query head that shares them;
    here those heads are laid out as if they were tokens."""
    rows, heads, length, size = query.shape
    shared = getattr(module, "num_key_value_groups", 1)
    if hasattr(attention_mask, "blocks") and options.get("position_bias") is None:
        return _attend_in_blocks(query, key, value, attention_mask.blocks, options), None
    saves_work = shared > 1 or hasattr(attention_mask, "spans")
    if length > 1 or not saves_work or attention_mask is None or options.get("position_bias") is not None:
        return sdpa_attention_forward(module, query, key, value, attention_mask, **options)  # type: ignore[no-any-return]
    query, attend = query.view(rows, heads // shared, shared, size), torch.nn.functional.scaled_dot_product_attention
    if shared == 1 and query.dtype == torch.bfloat16:  # on a CPU, torch takes twice as long for one query as for two
        query = query.repeat(1, 1, 2, 1)
    found = [
        attend(query[part], key[part, :, start:], value[part, :, start:], mask, scale=options.get("scaling"))
        for part, start, mask in getattr(attention_mask, "spans", [(slice(None), 0, attention_mask)])
    ]
    return torch.cat(found)[:, :, :shared].reshape(rows, 1, heads, -1), None


def _attend_in_blocks(
    query: torch.Tensor, key: torch.Tensor, value: torch.Tensor, blocks: list[Any], options: dict[str, Any]
) -> torch.Tensor:
    dropout, scale = options.get("dropout", 0.0), options.get("scaling")
    attend = partial(torch.nn.functional.scaled_dot_product_attention, dropout_p=dropout, scale=scale, enable_gqa=True)
    dtype = value.dtype
    if value.requires_grad and value.device.type == "cpu":  # its backward pass takes over twice as long in bfloat16
        query, key, value = (each.to(torch.promote_types(dtype, torch.float32)) for each in (query, key, value))
    with torch.autocast("cpu", enabled=False) if value.dtype != dtype else nullcontext():
        parts = [
            attend(part, key.index_select(2, columns), value.index_select(2, columns), attn_mask=mask).transpose(1, 2)
            for part, (columns, mask) in zip(query.split(BLOCK, dim=2), blocks, strict=True)
        ]
    return torch.cat(parts, dim=1).to(dtype)


BLOCK = 64


def mask_in_blocks(seen: torch.Tensor) -> torch.Tensor:
    """Return the attention mask of one row that holds several texts, of `seen` (from, to). It carries `blocks`: for
    every BLOCK tokens, the columns that any of them sees, and their mask. A CPU computes masked products too."""
    mask, parts = seen[None, None], seen.split(BLOCK)
    visible = [part.any(0).nonzero()[:, 0] for part in parts]
    vars(mask)["blocks"] = [(columns, part[:, columns]) for part, columns in zip(parts, visible, strict=True)]
    return mask


SPAN_COST = 64
"""A further call of attention costs as much on a CPU as reading this many cached tokens."""


def mask_one_token(seen: torch.Tensor) -> torch.Tensor:
    """Return the attention mask for one new token a row, of `seen` (rows, columns). On a CPU it carries `spans`:
    neighbouring rows, and the first column that is not padding in all of them. `_folded` reads no earlier one."""
    mask = seen[:, None, None]
    if seen.device.type != "cpu":
        return mask
    groups: list[list[int]] = []  # first row, last row, first column
    for row, start in enumerate(seen.int().argmax(-1).tolist()):
        first, _, least = groups[-1] if groups else (0, 0, 0)
        if groups and max(start - least, (least - start) * (row - first)) < SPAN_COST:
            groups[-1] = [first, row, min(least, start)]
        else:
            groups.append([row, row, start])
    vars(mask)["spans"] = [(slice(a, b + 1), start, mask[a : b + 1, ..., start:]) for a, b, start in groups]
    return mask


def _attend_in_linear_memory(
    module: Any, query: torch.Tensor, key: torch.Tensor, value: torch.Tensor, attention_mask: Any, **options: Any
) -> tuple[torch.Tensor, None]:
    """transformers' attention. Without a mask it hands torch fewer key heads than query heads. On CUDA only flash
    attention, which needs Ampere and 16 bits, takes that without a matrix of heads x tokens² scores. So elsewhere the
    keys are repeated for the memory-efficient kernel, as transformers does with a mask."""
    groups = query.shape[1] // key.shape[1]
    if groups > 1 and query.shape[2] > 1 and attention_mask is None and query.is_cuda:
        if value.dtype == torch.float32 or torch.cuda.get_device_capability(query.device)[0] < AMPERE:
            key, value = repeat_kv(key, groups), repeat_kv(value, groups)
    return sdpa_attention_forward(module, query, key, value, attention_mask, **options)  # type: ignore[no-any-return]


def avoid_math_kernel() -> None:
    """For all models of this process with "sdpa" attention; results are the same. The name stays, since transformers
    and TRL decide by it how to build masks."""
    AttentionInterface.register("sdpa", _attend_in_linear_memory)


AMPERE = 8
"""Its compute capability."""
FOLDED = "sdpa_folded"
AttentionInterface.register(FOLDED, _folded)
AttentionMaskInterface.register(FOLDED, sdpa_mask)


@contextmanager
def with_own_attention(model: Any) -> Iterator[None]:
    """For a model with "sdpa" attention. Another thread that runs the model meanwhile gets the same results."""
    config = model.config.get_text_config()
    config._attn_implementation = FOLDED
    try:
        yield
    finally:
        config._attn_implementation = "sdpa"
