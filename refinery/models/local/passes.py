"""Forward passes on a CPU, where computing is the bottleneck: rows of similar length share a batch, so that there is
little padding, and the prompts' shared prefix (a system turn, a task's fixed text) is computed once.

States and gradients equal those of a padded batch, up to rounding.
"""

import math
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import torch
from torch import Tensor
from transformers import DynamicCache

from refinery.models.local.attention import with_own_attention
from refinery.models.local.head import backbone, causal_model
from refinery.models.local.kv_cache import (
    beginning,
    can_join,
    for_each,
    name_cache_argument,
    read_once,
    roomy,
    rope_switch,
    takes_masks,
)
from refinery.models.local.linears import with_onednn
from refinery.models.local.packing import Tokens, by_rope_side, cost, lay_rows
from refinery.models.local.prefix_tree import PrefixTree, lay_trees

WORK = 2e10
"""Parameters times tokens below which a forward pass is mostly overhead, so a separate pass is not worthwhile."""


def enough(model: Any) -> float:
    """Minimum tokens that justify a separate pass on a CPU, where compute is expensive; infinite on other devices."""
    return WORK / model.num_parameters() if next(model.parameters()).device.type == "cpu" else math.inf


def pays(model: Any, tokens: int) -> bool:
    return tokens >= enough(model)


def states(
    model: Any,
    prompts: Sequence[Tokens],
    continuations: Sequence[Tokens],
    skips: Sequence[int],
    pad: int,
    together: bool = False,
    share_prefix: bool = True,
    least: float | None = None,
) -> Tensor:
    """(N, H) hidden states that predict the continuations' tokens, after the first `skips` of each, row after row.
    `together`: continuations of equal prompts share a row (refinery/models/local/packing.py). That and `share_prefix`
    need the fast path shared_prefixes. `least`: the tokens that justify a pass, by default `enough`."""
    inner = causal_model(model)
    compute = partial(_states, inner, pad=pad, together=together, share_prefix=share_prefix, least=least)
    with with_onednn(inner) if share_prefix and not _recomputes(inner) else nullcontext():
        return by_rope_side(inner, compute, prompts, continuations, skips)


def _recomputes(inner: Any) -> bool:
    """Whether the backward pass runs the layers again: without a KV cache, and outside our context managers."""
    return bool(inner.training) and any(getattr(each, "gradient_checkpointing", False) for each in inner.modules())


def _attending_in_blocks(inner: Any) -> AbstractContextManager[None]:
    applies = inner.is_backend_compatible() and takes_masks(inner) and not _recomputes(inner)
    return with_own_attention(inner) if applies else nullcontext()


def _states(
    inner: Any,
    prompts: Sequence[Tokens],
    continuations: Sequence[Tokens],
    skips: Sequence[int],
    *,
    pad: int,
    together: bool,
    share_prefix: bool,
    least: float | None,
) -> Tensor:
    share_prefix &= len(prompts[0]) + len(continuations[0][:-1]) <= rope_switch(inner)  # a prefix alone may be below it
    in_trees = share_prefix and (torch.is_grad_enabled() or not together)
    if in_trees and (trees := _plant_trees(inner, prompts, continuations)):
        return states_in_trees(inner, prompts, continuations, skips, trees)
    common = _common(inner, prompts, least) if share_prefix else 0
    start = read_once(backbone(inner), prompts[0][:common]) if common else None
    found: list[Tensor] = [torch.empty(0)] * len(prompts)
    for group in _groups(inner, _rows(inner, prompts, continuations, common, together), least):
        rows, names = zip(*((text, name) for name, row in enumerate(group) for text in row.texts), strict=True)
        own = [prompts[text][common:] for text in rows]
        layout = lay_rows(own, [continuations[text] for text in rows], [0] * len(rows), names)
        inputs: dict[str, Any] = layout.inputs(pad, next(inner.parameters()).device)
        if start is not None:
            if (mask := inputs.get("attention_mask")) is not None:
                inputs["attention_mask"] = torch.cat([mask.new_ones(*mask.shape[:-1], common), mask], dim=-1)
            inputs[name_cache_argument(backbone(inner))] = for_each(start, len(layout.lines))
            if "position_ids" in inputs:
                inputs["position_ids"] = inputs["position_ids"] + common
        made = layout.pick(backbone(inner)(**inputs, use_cache=start is not None).last_hidden_state)
        parts = made.split([len(continuations[row]) for row in rows])
        for row, part in zip(rows, parts, strict=True):
            found[row] = part[skips[row] :]
    return torch.cat(found)


def _plant_trees(inner: Any, prompts: Sequence[Tokens], continuations: Sequence[Tokens]) -> list[PrefixTree]:
    """Lay the texts into lines in which equal beginnings stand once; [] if that does not pay.

    Every backward pass writes a gradient of all weights, which costs as much as some dozens of tokens. A line takes
    one pass and has no padding.
    """
    texts = [[*prompt, *text[:-1]] for prompt, text in zip(prompts, continuations, strict=True)]
    prefix, longest = beginning(prompts), inner.config.get_text_config().hidden_size
    if not prefix or not pays(inner, sum(map(len, texts))):
        return []
    trees = lay_trees(texts, longest)
    return [] if len(trees) > 1 and prefix > longest / 4 else trees  # each line repeats the prefix


def states_in_trees(
    inner: Any,
    prompts: Sequence[Tokens],
    continuations: Sequence[Tokens],
    skips: Sequence[int],
    trees: list[PrefixTree],
) -> Tensor:
    """As `states`."""
    device, parts = next(inner.parameters()).device, dict[int, Tensor]()
    for tree in trees:
        with _attending_in_blocks(inner):
            hidden = backbone(inner)(**tree.inputs(device), use_cache=False).last_hidden_state[0]
        for text, columns in tree.columns.items():
            first = len(prompts[text]) - 1
            parts[text] = hidden[columns[first + skips[text] : first + len(continuations[text])]]
    return torch.cat([parts[text] for text in range(len(prompts))])


def prefill(model: Any, prompts: Sequence[Tokens], pad: int, least: float | None = None) -> tuple[DynamicCache, Tensor]:
    """Return the prompts' left-padded KV cache and their next-token logits (rows, vocabulary)."""
    inner = causal_model(model)
    width, device = max(map(len, prompts)), next(inner.parameters()).device
    shares = width <= rope_switch(inner)
    if shares and least is None and (trees := _plant_trees(inner, prompts, [()] * len(prompts))):
        return _prefill_trees(model, trees, len(prompts), width)
    common = _common(inner, prompts, least) if shares else 0
    start = read_once(backbone(inner), prompts[0][:common]) if common else None
    cache: Any = roomy(model)
    logits: dict[int, Tensor] = {}
    for group in _groups(inner, _rows(inner, prompts, [()] * len(prompts), common, together=False), least):
        texts, longest = [row.texts[0] for row in group], group[-1].length
        gaps = [longest - row.length for row in group]  # between the shared prefix and the rest
        ids = torch.tensor([[pad] * gap + [*prompts[text][common:]] for gap, text in zip(gaps, texts, strict=True)])
        seen = torch.tensor([[True] * common + [False] * gap + [True] * (longest - gap) for gap in gaps])
        ids, seen = ids.to(device), seen.to(device)
        own: Any = DynamicCache() if start is None else for_each(start, len(group))
        out = model(
            input_ids=ids,
            attention_mask=seen.long(),
            position_ids=(seen.cumsum(-1) - 1).clamp(min=0)[:, common:],
            use_cache=True,
            logits_to_keep=1,
            **{name_cache_argument(model): own},
        )
        for row, text in enumerate(texts):
            logits[text] = out.logits[row, -1].float()
            for layer, made in zip(cache.layers, own.layers, strict=True):
                layer.put(text, made.keys[row][:, seen[row]], made.values[row][:, seen[row]], len(prompts), width)
    return cache, torch.stack([logits[text] for text in range(len(prompts))])


def _prefill_trees(model: Any, trees: list[PrefixTree], rows: int, width: int) -> tuple[DynamicCache, Tensor]:
    """As `prefill`. Most prompts share the template's system turn, although one with its own ends the common prefix."""
    cache: Any = roomy(model)
    logits: dict[int, Tensor] = {}
    for tree in trees:
        own: Any = DynamicCache()
        last = torch.tensor([columns[-1] for columns in tree.columns.values()], device=model.device)
        inputs = {**tree.inputs(model.device), name_cache_argument(model): own}
        with _attending_in_blocks(causal_model(model)):
            out = model(**inputs, use_cache=True, logits_to_keep=last)
        for index, (text, columns) in enumerate(tree.columns.items()):
            logits[text], taken = out.logits[0, index].float(), torch.tensor(columns, device=model.device)
            for layer, made in zip(cache.layers, own.layers, strict=True):
                layer.put(text, made.keys[0][:, taken], made.values[0][:, taken], rows, width)
    return cache, torch.stack([logits[text] for text in range(rows)])


def _common(inner: Any, prompts: Sequence[Tokens], least: float | None = None) -> int:
    """Length of the prompts' shared prefix, or 0 if caching it is impossible or would not save time. Each prompt keeps
    its last token, whose state predicts the answer's first token."""
    size = beginning(prompts)
    saved = size * (len(prompts) - 1)
    return size if saved >= (least or enough(inner)) and not _recomputes(inner) and can_join(inner) else 0


@dataclass(slots=True)
class _Row:
    length: int
    texts: list[int] = field(default_factory=list)


def _rows(
    inner: Any, prompts: Sequence[Tokens], continuations: Sequence[Tokens], common: int, together: bool
) -> list[_Row]:
    """Assign the texts to rows, and return the rows from shortest to longest."""
    hidden, found, last = inner.config.get_text_config().hidden_size, [], dict[tuple[int, ...], _Row]()
    for text, (prompt, continuation) in enumerate(zip(prompts, continuations, strict=True)):
        more, alone = len(continuation), len(prompt) - common + len(continuation)
        row = last.get(tuple(prompt)) if together else None
        if row is None or cost(row.length + more, hidden) > cost(row.length, hidden) + cost(alone, hidden):
            found.append(row := _Row(alone - more))
            if together:
                last[tuple(prompt)] = row
        row.length += more
        row.texts.append(text)
    return sorted(found, key=lambda row: row.length)


def _groups(model: Any, rows: Sequence[_Row], least: float | None) -> list[list[_Row]]:
    """Split the rows, shortest first, into groups that each justify a forward pass. A further pass reads all weights
    again, so a group goes on while its padding costs less."""
    groups: list[list[_Row]] = [[]]
    tokens, least = 0, least or enough(model)
    for row in rows:
        padding = len(groups[-1]) * row.length - tokens
        if tokens >= least and (padding >= least / 4 or tokens >= 8 * least):
            groups.append([])
            tokens = 0
        groups[-1].append(row)
        tokens += row.length
    return groups
