"""The KV cache: preallocated space for new tokens, rows that join and leave, and shared prefixes computed once."""

import functools
import inspect
import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from itertools import takewhile
from typing import Any

import torch
from transformers import DynamicCache
from transformers.cache_utils import DynamicLayer, LinearAttentionCacheLayerMixin

from refinery.models.local.attention import FOLDED, with_own_attention
from refinery.models.local.head import causal_model
from refinery.models.local.linears import with_turned_products

ROOM = 64
"""Spare columns in the buffer: this many tokens fit before the cache is copied to a larger tensor."""


class Layer(DynamicLayer):
    """A cache layer that writes new tokens in place; transformers copies all keys for each token (`torch.cat`)."""

    _buffer: torch.Tensor | None = None
    """(2, slots, heads, columns, size): `keys` and `values` are views of its first `_rows` slots and first columns."""
    _rows = 0

    def update(
        self, key_states: torch.Tensor, value_states: torch.Tensor, *args: Any, **options: Any
    ) -> tuple[torch.Tensor, torch.Tensor]:
        start = self.get_seq_length()
        rows, heads, tokens, size = key_states.shape
        end = start + tokens
        if self._buffer is None or end > self._buffer.shape[-2]:
            self.is_initialized, self.dtype, self.device = True, key_states.dtype, key_states.device
            larger = key_states.new_zeros(2, rows, heads, end + ROOM, size)  # masked entries must not be NaN
            if self._buffer is not None:
                larger[..., :start, :] = self._buffer[:, :rows, :, :start]
            self._buffer = larger
        self._buffer[0, :rows, :, start:end], self._buffer[1, :rows, :, start:end] = key_states, value_states
        self._view(rows, end)
        return self.keys, self.values  # type: ignore[return-value]

    def put(self, row: int, keys: torch.Tensor, values: torch.Tensor, rows: int, width: int) -> None:
        """Write one row's (heads, tokens, size) into a layer of `rows` rows, left-padded to `width`."""
        heads, tokens, size = keys.shape
        if self._buffer is None:
            self.is_initialized, self.dtype, self.device = True, keys.dtype, keys.device
            self._buffer = keys.new_zeros(2, rows, heads, width + ROOM, size)
            self._view(rows, width)
        self._buffer[:, row, :, width - tokens : width] = torch.stack([keys, values])

    def _view(self, rows: int, end: int) -> None:
        assert self._buffer is not None
        self._rows, self.keys, self.values = rows, self._buffer[0, :rows, :, :end], self._buffer[1, :rows, :, :end]

    def select(self, rows: Sequence[int]) -> None:
        """Keep these rows in this order. If each stays or fills a dropped row's slot, only moved rows are copied."""
        assert self._buffer is not None
        end = self.get_seq_length()
        if all(row == place or row >= len(rows) for place, row in enumerate(rows)):
            for place, row in enumerate(rows):
                if row != place:
                    self._buffer[:, place, :, :end] = self._buffer[:, row, :, :end]
        else:
            self._buffer = self._buffer[:, list(rows)]
        self._view(len(rows), end)

    def forget(self, columns: int) -> None:
        """Drop the first columns, which are padding in all rows."""
        assert self._buffer is not None
        end = self.get_seq_length()
        self._buffer = self._buffer[..., columns:, :]
        self._view(self._rows, end - columns)

    def join(self, other: Layer) -> None:
        """Append the rows of `other`, left-padding both to the same width. If they fit the slots of rows that have
        left, only they are copied."""
        assert self._buffer is not None and other._buffer is not None
        ends = self.get_seq_length(), other.get_seq_length()
        end, rows, total = max(ends), self._rows, self._rows + other._rows
        _, slots, heads, _, size = self._buffer.shape
        if total <= slots and end == ends[0]:
            self._buffer[:, rows:total, :, : end - ends[1]] = 0
        else:
            larger = self._buffer.new_zeros(2, total, heads, end + ROOM, size)
            larger[:, :rows, :, end - ends[0] : end] = self._buffer[:, :rows, :, : ends[0]]
            self._buffer = larger
        self._buffer[:, rows:total, :, end - ends[1] : end] = other._buffer[:, : other._rows, :, : ends[1]]
        self._view(total, end)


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


def name_cache_argument(model: Any) -> str:
    """Return the keyword under which the model takes its cache. transformers 5.24 renamed it, and a model that brings
    its own code may still have the old one."""
    kind: Any = type(causal_model(model))
    return _name_cache_argument(kind)


@functools.cache
def _name_cache_argument(kind: Any) -> str:
    return "cache" if "cache" in inspect.signature(kind.forward).parameters else "past_key_values"


# ---- shared prefixes


def beginning(rows: Sequence[Sequence[int]]) -> int:
    """Length of the rows' shared prefix, excluding each row's last token."""
    columns = zip(*(row[:-1] for row in rows), strict=False)  # as long as the shortest
    return sum(1 for _ in takewhile(lambda column: len(set(column)) == 1, columns))


def read_once(backbone: Any, tokens: Sequence[int]) -> DynamicCache:
    """Return the KV cache of these tokens, with its autograd graph if gradients are enabled."""
    cache = DynamicCache()
    ids = torch.tensor([list(tokens)], device=next(backbone.parameters()).device)
    backbone(input_ids=ids, use_cache=True, **{name_cache_argument(backbone): cache})
    return cache


def for_each(cache: Any, rows: int) -> DynamicCache:
    """Expand the KV cache to `rows` rows, without a copy."""
    layers = [(layer.keys, layer.values) for layer in cache.layers]
    return DynamicCache([tuple(part.expand(rows, -1, -1, -1) for part in layer) for layer in layers])


@contextmanager
def one_token(model: Any, turn: bool = True) -> Iterator[None]:
    """Speed up single-token passes of a model with "sdpa" attention. `turn`: for a row count in `linears.TURNED`."""
    with with_turned_products(model) if turn else nullcontext(), with_own_attention(model):
        yield
