"""The sizes of a model that decide how much memory a token takes."""

import math
from dataclasses import dataclass
from typing import Any

from refinery.models.local.devices import CACHE_SHARE, find_host_memory
from refinery.models.tokens import context_of

USUAL_TOKENS = 512
"""Of a general prompt with its answer. A run's memory is announced for a batch of these, or of its own longest rows."""


@dataclass(frozen=True)
class Dimensions:
    """A language model's sizes; where its layers differ, the largest."""

    layers: int
    hidden: int
    inner: int
    """Width of the MLP, or of the experts that a token passes through."""
    key_value: int
    """Width of a token's keys in one layer."""
    vocabulary: int
    context: int | None

    @classmethod
    def of(cls, model: Any) -> Dimensions:
        config = model.config.get_text_config()
        per_layer = list(config.per_layer_config) if getattr(config, "is_heterogeneous", False) else [config]

        def largest(name: str) -> int:
            values = (getattr(each, name, None) or 0 for each in per_layer)
            return max(max(value) if isinstance(value, list | tuple) else value for value in values)

        vocabulary, hidden = model.get_output_embeddings().weight.shape
        inner, heads = largest("intermediate_size") or 4 * hidden, largest("num_attention_heads") or 1
        if active := largest("num_experts_per_tok"):
            inner = active * ((largest("moe_intermediate_size") or inner) + hidden)
        key_value = (largest("head_dim") or hidden // heads) * (largest("num_key_value_heads") or heads)
        return cls(largest("num_hidden_layers") or 1, hidden, inner, key_value, vocabulary, context_of(model.config))

    def count_cache_bytes(self, itemsize: int) -> int:
        """Return the size of one token's keys and values in all layers."""
        return 2 * self.layers * self.key_value * itemsize


def count_cache_room(model: Any) -> float:
    """Return the padded tokens that a batch's KV cache may hold. Infinite on a GPU, where running out is no end."""
    token_bytes = Dimensions.of(model).count_cache_bytes(model.dtype.itemsize)
    return CACHE_SHARE * find_host_memory() // token_bytes if model.device.type == "cpu" else math.inf
