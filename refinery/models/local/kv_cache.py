"""The KV cache: preallocated space for new tokens, rows that join and leave, and shared prefixes computed once."""

import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import takewhile
from typing import Any

import torch
from transformers import AttentionInterface, AttentionMaskInterface, DynamicCache
from transformers.cache_utils import DynamicLayer, LinearAttentionCacheLayerMixin
from transformers.integrations.sdpa_attention import sdpa_attention_forward
from transformers.masking_utils import sdpa_mask

ROOM = 64
"""Spare columns in the buffer: this many tokens fit before the cache is copied to a larger tensor."""


class Layer(DynamicLayer):
    """A cache layer that writes new tokens in place; transformers copies all keys for each token (`torch.cat`)."""

    _buffer: torch.Tensor | None = None
    """(2, rows, heads, columns, size): `keys` and `values` are views of its first columns."""

    def update(
        self, key_states: torch.Tensor, value_states: torch.Tensor, *args: Any, **options: Any
    ) -> tuple[torch.Tensor, torch.Tensor]:
        start = self.get_seq_length()
        end = start + key_states.shape[-2]
        if self._buffer is None or end > self._buffer.shape[-2]:
            self.is_initialized, self.dtype, self.device = True, key_states.dtype, key_states.device
            rows, heads, _, size = key_states.shape
            larger = key_states.new_zeros(2, rows, heads, end + ROOM, size)  # masked entries must not be NaN
            if self._buffer is not None:
                larger[..., :start, :] = self._buffer[..., :start, :]
            self._buffer = larger
        self._buffer[0, ..., start:end, :], self._buffer[1, ..., start:end, :] = key_states, value_states
        self._view(end)
        return self.keys, self.values  # type: ignore[return-value]

    def put(self, row: int, keys: torch.Tensor, values: torch.Tensor, rows: int, width: int) -> None:
        """Write one row's (heads, tokens, size) into a layer of `rows` rows, left-padded to `width`."""
        heads, tokens, size = keys.shape
        if self._buffer is None:
            self.is_initialized, self.dtype, self.device = True, keys.dtype, keys.device
            self._buffer = keys.new_zeros(2, rows, heads, width + ROOM, size)
            self._view(width)
        self._buffer[:, row, :, width - tokens : width] = torch.stack([keys, values])

    def _view(self, end: int) -> None:
        assert self._buffer is not None
        self.keys, self.values = self._buffer[0, ..., :end, :], self._buffer[1, ..., :end, :]

    def select(self, rows: Sequence[int]) -> None:
        """Keep these rows in this order. If each stays or fills a dropped row's slot, only moved rows are copied."""
        assert self._buffer is not None
        end = self.get_seq_length()
        if all(row == place or row >= len(rows) for place, row in enumerate(rows)):
            for place, row in enumerate(rows):
                if row != place:
                    self._buffer[:, place, :, :end] = self._buffer[:, row, :, :end]
            self._buffer = self._buffer[:, : len(rows)]
        else:
            self._buffer = self._buffer[:, list(rows)]
        self._view(end)

    def forget(self, columns: int) -> None:
        """Drop the first columns, which are padding in all rows."""
        assert self._buffer is not None
        end = self.get_seq_length()
        self._buffer = self._buffer[..., columns:, :]
        self._view(end - columns)

    def join(self, other: "Layer") -> None:
        """Append the rows of `other`, left-padding both to the same width."""
        assert self._buffer is not None and other._buffer is not None
        ends = self.get_seq_length(), other.get_seq_length()
        end, rows = max(ends), self._buffer.shape[1]
        _, more, heads, _, size = other._buffer.shape
        larger = self._buffer.new_zeros(2, rows + more, heads, end + ROOM, size)
        larger[:, :rows, :, end - ends[0] : end] = self._buffer[..., : ends[0], :]
        larger[:, rows:, :, end - ends[1] : end] = other._buffer[..., : ends[1], :]
        self._buffer = larger
        self._view(end)


def can_join(model: Any) -> bool:
    """Whether rows of different prompts can share one cache. False if any layer uses a sliding window, or keeps a state
    instead of a KV cache."""
    return all(type(layer) is DynamicLayer for layer in DynamicCache(config=model.config).layers)


def keeps_state(model: Any) -> bool:
    """Whether layers carry a recurrent state (linear attention), which no mask can hide from the next text."""
    return any(isinstance(layer, LinearAttentionCacheLayerMixin) for layer in DynamicCache(config=model.config).layers)


def takes_masks(model: Any) -> bool:
    """Whether the model can join rows and its attention accepts a custom mask, so that texts can share a row."""
    return can_join(model) and model.config.get_text_config()._attn_implementation in ("sdpa", FOLDED)


def rope_switch(model: Any) -> float:
    """The length beyond which LongRoPE (Phi-3.5, Phi-4-mini) takes other rotary factors; infinite for other models.
    transformers switches for a whole batch, so rows on different sides must not share one."""
    rope = vars(model.config.get_text_config()).get("rope_parameters") or {}
    per_layer = [rope, *(each for each in rope.values() if isinstance(each, dict))]
    lengths = [each["original_max_position_embeddings"] for each in per_layer if each.get("rope_type") == "longrope"]
    return min(lengths, default=math.inf)


def split_at_rope_switch(model: Any, lengths: Sequence[int]) -> list[list[int]]:
    """Return the indices of the rows up to `rope_switch`, and of those beyond it; an empty group is left out."""
    switch = rope_switch(model)
    sides = ([row for row, length in enumerate(lengths) if (length > switch) == beyond] for beyond in (False, True))
    return [rows for rows in sides if rows]


def roomy(model: Any) -> DynamicCache:
    """Return an empty cache for a model that passes `can_join`."""
    cache = DynamicCache(config=model.config)
    cache.layers = [Layer() for _ in cache.layers]
    return cache


# ---- forward passes of one token per row


def _folded(
    module: Any, query: torch.Tensor, key: torch.Tensor, value: torch.Tensor, attention_mask: Any, **options: Any
) -> tuple[torch.Tensor, None]:
    """Attention for one new token per row. transformers repeats keys and values for every query head that shares them;
    here those heads are laid out as if they were tokens."""
    rows, heads, length, size = query.shape
    shared = getattr(module, "num_key_value_groups", 1)
    if length > 1 or shared == 1 or attention_mask is None or options.get("position_bias") is not None:
        return sdpa_attention_forward(module, query, key, value, attention_mask, **options)  # type: ignore[no-any-return]
    query, attend = query.view(rows, heads // shared, shared, size), torch.nn.functional.scaled_dot_product_attention
    found = [
        attend(query[part], key[part, :, start:], value[part, :, start:], mask, scale=options.get("scaling"))
        for part, start, mask in getattr(attention_mask, "spans", [(slice(None), 0, attention_mask)])
    ]
    return torch.cat(found).reshape(rows, 1, heads, -1), None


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


FOLDED = "sdpa_folded"
AttentionInterface.register(FOLDED, _folded)
AttentionMaskInterface.register(FOLDED, sdpa_mask)


TURNED = range(4, 49)
"""Row counts for which `_turned` is faster."""


def _turned(linear: torch.nn.Linear, states: torch.Tensor) -> torch.Tensor:
    """Multiply a few rows by a large matrix: on a CPU, W xᵀ takes as little as half the time of x Wᵀ."""
    product = torch.mm(linear.weight, states.reshape(-1, states.shape[-1]).t()).t().contiguous()
    return (product if linear.bias is None else product + linear.bias).view(*states.shape[:-1], -1)


@contextmanager
def one_token(model: Any, turn: bool = True) -> Iterator[None]:
    """Speed up single-token passes of a model with "sdpa" attention. Another thread that runs the model meanwhile gets
    the same results."""
    config, turned = model.config.get_text_config(), []
    if turn and model.device.type == "cpu" and model.dtype == torch.float32:
        turned = [each for each in model.modules() if type(each) is torch.nn.Linear and "forward" not in vars(each)]
    config._attn_implementation = FOLDED
    for linear in turned:
        vars(linear)["forward"] = partial(_turned, linear)
    try:
        yield
    finally:
        config._attn_implementation = "sdpa"
        for linear in turned:
            vars(linear).pop("forward", None)


# ---- shared prefixes


def beginning(rows: Sequence[Sequence[int]]) -> int:
    """Length of the rows' shared prefix, excluding each row's last token."""
    columns = zip(*(row[:-1] for row in rows), strict=False)  # as long as the shortest
    return sum(1 for _ in takewhile(lambda column: len(set(column)) == 1, columns))


def read_once(backbone: Any, tokens: Sequence[int]) -> DynamicCache:
    """Return the KV cache of these tokens, with its autograd graph if gradients are enabled."""
    cache = DynamicCache()
    ids = torch.tensor([list(tokens)], device=next(backbone.parameters()).device)
    backbone(input_ids=ids, past_key_values=cache, use_cache=True)
    return cache


def for_each(cache: Any, rows: int) -> DynamicCache:
    """Expand the KV cache to `rows` rows, without a copy."""
    layers = [(layer.keys, layer.values) for layer in cache.layers]
    return DynamicCache([tuple(part.expand(rows, -1, -1, -1) for part in layer) for layer in layers])
