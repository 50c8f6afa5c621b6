"""The rows that are being decoded: their cache, mask and next-token logits.

Rows are padded on the left and masked, with positions counted from each row's first token, so that a row is computed
as it would be alone.
"""

from collections.abc import Sequence
from contextlib import nullcontext
from typing import Any

import torch
from transformers import DynamicCache

from refinery.models.local.attention import mask_one_token
from refinery.models.local.kv_cache import can_join, name_cache_argument, one_token, roomy, takes_masks
from refinery.models.local.linears import TURNED, pack_weights, with_onednn
from refinery.models.local.passes import prefill

PACK_AT = 4
"""The step at which a batch packs the weights; a label or a probe has ended by then."""


class Batch:
    """Left-padded active rows: their KV cache, mask and next-token logits. Equal prompts are computed once."""

    def __init__(
        self, model: Any, prompts: Sequence[Sequence[int]], pad: int, *, own_cache: bool = True, grouped: bool = False
    ):
        """`own_cache`: keep keys and values in refinery/models/local/kv_cache.py's layers if the model can; only such
        batches can be joined. `grouped`: read the prompts as refinery/models/local/passes.py does."""
        places: dict[tuple[int, ...], int] = {}
        order = [places.setdefault(tuple(prompt), len(places)) for prompt in prompts]
        ids, mask = left_padded(list(places), pad, model.device)
        self.model, self.mask, self._plain = model, mask.bool(), own_cache and can_join(model)
        self.cache: Any = roomy(model) if self._plain else DynamicCache(config=model.config)
        self._sdpa = self._plain and takes_masks(model)
        """Whether the model accepts a ready-made mask, so that it need not be rebuilt for every token."""
        self._steps, self._packed = 0, dict[torch.nn.Linear, torch.Tensor]()
        if self._sdpa and len(places) > 1 and grouped:
            with with_onednn(model):
                self.cache, self.logits = prefill(model, list(places), pad)
        else:
            self.logits = self._forward(ids, positions(mask))
        if len(places) < len(prompts):
            self.logits = self.logits[order]
            self._select(order)

    def with_(self, other: Batch) -> Batch:
        """Append the rows of `other`, left-padding both batches to the same width."""
        for layer, new in zip(self.cache.layers, other.cache.layers, strict=True):
            layer.join(new)
        width = max(self.mask.shape[1], other.mask.shape[1])
        masks = [torch.nn.functional.pad(each.mask, (width - each.mask.shape[1], 0)) for each in (self, other)]
        self.mask = torch.cat(masks)
        self.logits = torch.cat([self.logits, other.logits])
        return self

    def step(self, tokens: Sequence[int], keep: Sequence[int]) -> None:
        """Continue with the rows `keep` (indices into the current rows), whose next tokens are `tokens`."""
        if len(keep) < len(self.mask):
            self._select(keep)
            spare = int(self.mask.any(0).int().argmax())  # columns that are padding in every row
            if self._plain and spare * 8 >= self.mask.shape[1]:
                self.mask = self.mask[:, spare:]
                for layer in self.cache.layers:
                    layer.forget(spare)
        self._steps += 1
        if self._plain and self._steps == PACK_AT:
            self._packed = pack_weights(self.model)  # valid as long as the cache is
        position = self.mask.sum(-1, keepdim=True)  # (rows, 1)
        self.mask = torch.cat([self.mask, self.mask.new_ones(len(keep), 1)], dim=-1)
        self.logits = self._forward(torch.tensor(tokens, device=self.mask.device)[:, None], position)

    def _select(self, rows: Sequence[int]) -> None:
        self.mask = self.mask[list(rows)]
        if not self._plain:
            return self.cache.reorder_cache(torch.tensor(rows, device=self.mask.device))  # recurrent states too
        for layer in self.cache.layers:
            layer.select(rows)

    def _forward(self, ids: torch.Tensor, positions: torch.Tensor) -> torch.Tensor:
        """Logits (rows, vocabulary) float32 after the last of `ids` (rows, length)."""
        alone = self._sdpa and ids.shape[1] == 1
        with (
            with_onednn(self.model, self._packed) if self._plain else nullcontext(),
            one_token(self.model, turn=len(ids) in TURNED) if alone else nullcontext(),
        ):
            out = self.model(
                input_ids=ids,
                attention_mask=mask_one_token(self.mask) if alone else self.mask.long(),
                position_ids=positions,
                use_cache=True,
                logits_to_keep=1,
                **{name_cache_argument(self.model): self.cache},
            )
        return out.logits[:, -1].float()


def left_padded(rows: Sequence[Sequence[int]], pad: int, device: Any) -> tuple[torch.Tensor, torch.Tensor]:
    """(ids, mask), both (rows, longest) int64, the mask 0 where padded."""
    longest = max(map(len, rows))
    ids = torch.tensor([[pad] * (longest - len(row)) + list(row) for row in rows], device=device)
    mask = torch.tensor([[0] * (longest - len(row)) + [1] * len(row) for row in rows], device=device)
    return ids, mask


def positions(mask: torch.Tensor) -> torch.Tensor:
    """Each row's positions counted from its first real token."""
    return (mask.cumsum(-1) - 1).clamp(min=0)


def padded_logits(model: Any, rows: Sequence[Sequence[int]], pad: int, last: int) -> torch.Tensor:
    """Logits (rows, last, vocabulary) of the rows' last tokens, from one left-padded pass."""
    ids, mask = left_padded(rows, pad, model.device)
    inputs = {"input_ids": ids, "attention_mask": mask, "position_ids": positions(mask)}
    return model(**inputs, use_cache=False, logits_to_keep=last).logits[:, -last:]  # type: ignore[no-any-return]
