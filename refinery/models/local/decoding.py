"""Decoding and scoring on tensors: what TransformersModel runs. Importing this imports torch.

With the same noise in a logits processor, transformers' `generate` produces the same texts but takes about twice the
CPU time on short answers, because finished rows stay in its batch (tests/bench/decoding.py).

Rows are padded on the left and masked, with positions counted from each row's first token, so that a row is computed
as it would be alone. Sampling takes one uniform number for each (request, position) from a counter-based generator.
"""

from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import torch
from transformers import DynamicCache

from refinery.models.interface import FinishReason, Sampling
from refinery.models.local.kv_cache import TURNED, can_join, one_token, roomy, takes_masks
from refinery.models.local.passes import pays, prefill
from refinery.models.tokens import end_tokens


@dataclass(slots=True)
class Row:
    """One answer being generated."""

    index: int
    prompt: list[int]
    sampling: Sampling
    limit: int
    """Maximum answer length in tokens: max_tokens, or the remaining context."""
    noise: np.ndarray
    """(limit,) uniform numbers in [0, 1), one for each position."""
    tail: int
    """How many of the last tokens can hold the end of a stop text."""
    tokens: list[int] = field(default_factory=list)
    finish: FinishReason | None = None
    text: str | None = None
    after: list[int] = field(default_factory=list)
    """The token before the answer, if the answer starts in the middle of a text."""
    end: list[int] = field(default_factory=list)
    """The end token, if one ended the answer."""


class Decoder:
    """Continuous batching: a row leaves when it ends, and others may join at any time without affecting the rest."""

    def __init__(self, model: Any, tokenizer: Any):
        self.model, self.tokenizer = model, tokenizer
        self.rows: list[Row] = []
        self._ends = end_tokens(model, tokenizer)
        self._batch: Batch | None = None

    @torch.inference_mode()
    def join(self, rows: list[Row]) -> None:
        if rows:
            new = Batch(self.model, [row.prompt for row in rows], self.tokenizer.pad_token_id or 0)
            self._batch = new if not self.rows or self._batch is None else self._batch.with_(new)
            self.rows = [*self.rows, *rows]

    @torch.inference_mode()
    def step(self) -> list[Row]:
        """Generate one token for every row. Return the rows that ended, by themselves or at their limit."""
        assert self._batch is not None
        uniform = [row.noise[len(row.tokens)] for row in self.rows]
        logits = penalised(self._batch.logits, self.rows)
        chosen = choose(logits, [row.sampling for row in self.rows], uniform)
        for row, token in zip(self.rows, chosen, strict=True):
            _grow(row, token, self._ends, self.tokenizer)
        going = _going(self.rows)
        ended = [row for row in self.rows if row.finish is not None]
        self.rows = [self.rows[i] for i in going]
        if self.rows:
            self._batch.step([chosen[i] for i in going], going)
        else:
            self._batch = None
        return ended


def decode(model: Any, tokenizer: Any, rows: list[Row]) -> None:
    """Decode every row, in place, until it ends."""
    decoder = Decoder(model, tokenizer)
    decoder.join(rows)
    while decoder.rows:
        decoder.step()


def _going(rows: Sequence[Row]) -> list[int]:
    """Return the indices of the unfinished rows. To move few rows, the last ones fill the slots of finished rows."""
    going = [place for place, row in enumerate(rows) if row.finish is None]
    free = [place for place, row in enumerate(rows[: len(going)]) if row.finish is not None]
    found = list(range(len(going)))
    for place, last in zip(free, going[len(going) - len(free) :], strict=True):
        found[place] = last
    return found


class Batch:
    """Left-padded active rows: their KV cache, mask and next-token logits. Equal prompts are computed once."""

    def __init__(self, model: Any, prompts: Sequence[Sequence[int]], pad: int):
        places: dict[tuple[int, ...], int] = {}
        order = [places.setdefault(tuple(prompt), len(places)) for prompt in prompts]
        ids, mask = left_padded(list(places), pad, model.device)
        self.model, self.mask, self._plain = model, mask.bool(), can_join(model)
        self.cache: Any = roomy(model) if self._plain else DynamicCache(config=model.config)
        self._sdpa = takes_masks(model)
        """Whether the model accepts a ready-made mask, so that it need not be rebuilt for every token."""
        if self._sdpa and len(places) > 1 and pays(model, ids.numel()):
            self.cache, self.logits = prefill(model, list(places), pad)
        else:
            self.logits = self._forward(ids, positions(mask))
        if len(places) < len(prompts):
            self.logits = self.logits[order]
            self._select(order)

    def with_(self, other: "Batch") -> "Batch":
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
        position = self.mask.sum(-1, keepdim=True)  # (rows, 1)
        self.mask = torch.cat([self.mask, self.mask.new_ones(len(keep), 1)], dim=-1)
        self.logits = self._forward(torch.tensor(tokens, device=self.mask.device)[:, None], position)

    def _select(self, rows: Sequence[int]) -> None:
        self.mask = self.mask[list(rows)]
        if not self._plain:
            return self.cache.batch_select_indices(torch.tensor(rows, device=self.mask.device))
        for layer in self.cache.layers:
            layer.select(rows)

    def _forward(self, ids: torch.Tensor, positions: torch.Tensor) -> torch.Tensor:
        """Logits (rows, vocabulary) float32 after the last of `ids` (rows, length)."""
        alone = self._sdpa and ids.shape[1] == 1
        with one_token(self.model, turn=len(ids) in TURNED) if alone else nullcontext():
            out = self.model(
                input_ids=ids,
                attention_mask=self.mask[:, None, None] if alone else self.mask.long(),
                position_ids=positions,
                past_key_values=self.cache,
                use_cache=True,
                logits_to_keep=1,
            )
        return out.logits[:, -1].float()


@torch.inference_mode()
def score(model: Any, pairs: list[tuple[list[int], list[int]]], pad: int = 0) -> list[list[float]]:
    """Log-probabilities, in nats, of each token of `target` after `prompt`, for (prompt, target) token ids."""
    ids, mask = left_padded([[*prompt, *target] for prompt, target in pairs], pad, model.device)
    longest = max(len(target) for _, target in pairs)
    out = model(
        input_ids=ids,
        attention_mask=mask,
        position_ids=positions(mask),
        use_cache=False,
        logits_to_keep=longest + 1,
    )
    found = []
    for logits, (_, target) in zip(out.logits, pairs, strict=True):
        own = logits[-len(target) - 1 : -1].float()  # (tokens, vocabulary): each row predicts the token after it
        chosen = own.gather(-1, torch.tensor(target, device=own.device)[:, None])[:, 0]
        found.append((chosen - own.logsumexp(-1)).tolist())
    return found


def noise(name: str, length: int) -> np.ndarray:
    """(length,) uniform numbers in [0, 1) for the positions of the request with digest `name`.

    Uses the raw output of numpy's Philox, whose stream never changes: a longer answer's noise extends a shorter one's.
    """
    words = np.random.Philox(key=int(name[:32], 16)).random_raw(length)
    return (words >> np.uint64(11)) * 2.0**-53


def penalised(logits: torch.Tensor, rows: list[Row]) -> torch.Tensor:
    """Apply each row's repetition_penalty to `logits` (rows, vocabulary) in place, and return them."""
    for place, row in enumerate(rows):
        if (penalty := row.sampling.repetition_penalty) != 1:
            seen = torch.tensor([*{*row.prompt, *row.tokens}], device=logits.device)
            own = logits[place, seen]
            logits[place, seen] = torch.where(own > 0, own / penalty, own * penalty)
    return logits


def choose(logits: torch.Tensor, samplings: list[Sampling], uniform: list[float]) -> list[int]:
    """The next token of each row of `logits` (rows, vocabulary) float32.

    Temperature 0 takes the argmax. Otherwise take the token at which the cumulative probability, in vocabulary order
    and after temperature, top_k and top_p, exceeds the row's `uniform` number.
    """
    tokens = logits.argmax(-1)
    drawn = [i for i, sampling in enumerate(samplings) if sampling.temperature > 0]
    if drawn:
        rows = torch.tensor(drawn, device=logits.device)
        kept = warp(logits[rows], [samplings[i] for i in drawn])
        kept = kept.cpu() if kept.device.type == "mps" else kept  # Apple's GPUs have no float64
        totals = kept.double().softmax(-1).cumsum(-1)
        at = torch.tensor([[uniform[i]] for i in drawn], dtype=totals.dtype, device=totals.device)
        passed = torch.searchsorted(totals, at * totals[:, -1:], right=True)[:, 0]
        tokens[rows] = passed.clamp(max=logits.shape[-1] - 1).to(tokens.device)
    return tokens.tolist()


def warp(logits: torch.Tensor, samplings: list[Sampling]) -> torch.Tensor:
    """Logits (rows, vocabulary) divided by temperature, and -inf outside top_k, then outside top_p.

    Matches transformers' warpers: ties with the k-th token stay, and top_p keeps the smallest set of top tokens that
    reaches it, at least one.
    """

    def column(values: list[Any]) -> torch.Tensor:
        return torch.tensor(values, device=logits.device)[:, None]

    logits = logits / column([sampling.temperature for sampling in samplings])
    size = logits.shape[-1]
    if any(0 < sampling.top_k < size for sampling in samplings):
        counts = column([min(sampling.top_k, size) or size for sampling in samplings])
        least = _ascending(logits).gather(-1, size - counts)
        logits = logits.masked_fill(logits < least, -torch.inf)
    if any(sampling.top_p < 1 for sampling in samplings):
        values = _ascending(logits)
        below = values.softmax(-1).cumsum(-1) <= column([1 - sampling.top_p for sampling in samplings])
        counts = below[:, :-1].sum(-1, keepdim=True) * column([sampling.top_p < 1 for sampling in samplings])
        least = values.gather(-1, counts)
        cut, tied = logits < least, (counts > torch.searchsorted(values, least))[:, 0]
        if tied.any():  # torch's sort decides which tied tokens at the cutoff stay
            first = torch.arange(size, device=logits.device) < counts[tied]
            cut[tied] = first.scatter(-1, logits[tied].sort(-1).indices, first)
        logits = logits.masked_fill(cut, -torch.inf)
    return logits


def _ascending(logits: torch.Tensor) -> torch.Tensor:
    """Each row sorted. On a CPU numpy does that many times faster than torch, which also sorts the indices."""
    if logits.device.type == "cpu" and logits.dtype == torch.float32:
        return torch.from_numpy(np.sort(logits.detach().numpy()))
    return logits.sort(-1).values


def left_padded(rows: Sequence[Sequence[int]], pad: int, device: Any) -> tuple[torch.Tensor, torch.Tensor]:
    """(ids, mask), both (rows, longest) int64, the mask 0 where padded."""
    longest = max(map(len, rows))
    ids = torch.tensor([[pad] * (longest - len(row)) + list(row) for row in rows], device=device)
    mask = torch.tensor([[0] * (longest - len(row)) + [1] * len(row) for row in rows], device=device)
    return ids, mask


def positions(mask: torch.Tensor) -> torch.Tensor:
    """Each row's positions counted from its first real token."""
    return (mask.cumsum(-1) - 1).clamp(min=0)


def text_of(tokenizer: Any, tokens: list[int], after: list[int]) -> str:
    """Decode `tokens` as they read after the token `after`, if any. Without it, Llama 2-style tokenizers strip the
    leading space."""

    def text(ids: list[int]) -> str:
        return str(tokenizer.decode(ids, skip_special_tokens=True, clean_up_tokenization_spaces=False))

    return text([*after, *tokens])[len(text(after)) :] if after else text(tokens)


def _grow(row: Row, token: int, ends: set[int], tokenizer: Any) -> None:
    """Add a token to a row and see whether the row ends with it. The end token is not part of the answer."""
    if token in ends:
        row.finish, row.end = "stop", [token]
        return
    row.tokens.append(token)
    if row.tail and _stopped(row, tokenizer):
        row.finish = "stop"
    elif len(row.tokens) >= row.limit:
        row.finish = "length"


def _stopped(row: Row, tokenizer: Any) -> bool:
    """Whether a stop text has just been completed; if so, row.text ends before the first."""
    recent = text_of(tokenizer, row.tokens[-row.tail - 4 :], [])  # a token has at least one byte
    if not any(stop in recent for stop in row.sampling.stop):
        return False
    text = text_of(tokenizer, row.tokens, row.after)
    found = [place for stop in row.sampling.stop if (place := text.find(stop)) >= 0]
    if found:
        row.text = text[: min(found)]
    return bool(found)
