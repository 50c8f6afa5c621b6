"""Decoding and scoring on tensors: what TransformersModel runs. Importing this imports torch.

With the same noise in a logits processor, transformers' `generate` produces the same texts but takes about twice the
CPU time on short answers, because finished rows stay in its batch (tests/bench/decoding.py).

Sampling takes one uniform number for each (request, position) from a counter-based generator, so that a row gets the
same tokens in any batch, and from `generate`, which decodes the models that refinery/models/local/batch.py cannot.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import torch

from refinery.models.interface import FinishReason, Sampling
from refinery.models.local import fast_paths
from refinery.models.local.batch import Batch, left_padded, padded_logits, positions
from refinery.models.local.devices import is_out_of_memory, release_memory
from refinery.models.local.dimensions import count_cache_room
from refinery.models.local.kv_cache import can_join, rope_switch, split_at_rope_switch
from refinery.models.local.likelihood import can_score_unpadded, score_unpadded
from refinery.models.local.meter import report_tokens
from refinery.models.local.passes import pays
from refinery.models.local.reasoning import decode_plain, decode_reply, rewrite_reasoning
from refinery.models.quiet import quiet
from refinery.models.tokens import end_tokens

__all__ = ["Batch", "Decoder", "Row", "can_join", "decode", "left_padded", "noise", "positions", "score", "text_of"]

NEUTRAL = {"do_sample": False, "num_beams": 1, "repetition_penalty": 1.0, "no_repeat_ngram_size": 0, "min_length": 0}
"""Overrides a checkpoint's generation settings: a row's Sampling alone decides its tokens."""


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

    @property
    def length(self) -> int:
        return len(self.prompt) + len(self.tokens)

    @property
    def full_length(self) -> int:
        return len(self.prompt) + self.limit


class Decoder:
    """Continuous batching: a row leaves when it ends, and others may join at any time without affecting the rest. A row
    that cannot share the running batch waits for the next one. After running out of memory, a batch keeps to half
    as many padded tokens, so one long row does not slow the short ones after it."""

    def __init__(self, model: Any, tokenizer: Any):
        self.model, self.tokenizer = model, tokenizer
        self.joins = fast_paths.allows(model, "kv_cache")
        """Whether rows can enter a running batch."""
        self.ends_early: Callable[[Row], bool] | None = None
        """Asked after each token of a row that would go on."""
        self._steps = self.joins or fast_paths.allows(model, "decoder")
        self._ends, self._pad = end_tokens(model, tokenizer), tokenizer.pad_token_id or 0
        self._switch, self._token_budget = rope_switch(model), count_cache_room(model)
        self._active: list[Row] = []
        self._waiting: list[Row] = []
        self._batch: Batch | None = None
        self._next: tuple[list[int], list[int]] = ([], [])
        """The arguments of the batch's next step."""

    @property
    def rows(self) -> list[Row]:
        """The unfinished rows."""
        return [*self._active, *self._waiting]

    def count_room(self, batch_size: int) -> int:
        """Return how many rows to add now. Joining may copy the cache, so it waits for a quarter of the slots."""
        free = batch_size - len(self.rows)
        return free if not self.rows or (self.joins and free >= max(1, batch_size // 4)) else 0

    def join(self, rows: list[Row]) -> None:
        self._waiting += rows

    @torch.inference_mode()
    def step(self) -> list[Row]:
        """Generate one token for every row of the batch. Return the rows that ended, by themselves or at the limit."""
        while True:
            try:
                return self._step() if self._steps else self._generate()
            except RuntimeError as error:
                if not is_out_of_memory(error) or len(self._active) < 2:
                    raise
            self._token_budget = len(self._active) * max(row.full_length for row in self._active) // 2
            ended = [row for row in self._active if row.finish is not None]
            self._waiting[:0] = [row for row in self._active if row.finish is None]
            self._active, self._batch = [], None
            release_memory()
            if ended:
                return ended

    def _step(self) -> list[Row]:
        if self._batch is not None:
            self._batch.step(*self._next)
        if self._waiting and (self.joins or self._batch is None):
            self._admit()
        assert self._batch is not None
        rows = self._active
        sides = [row.length > self._switch for row in rows]
        chosen = self._extend(rows, self._batch.logits)
        crossed = [
            row.finish is None and (row.length > self._switch) != at for row, at in zip(rows, sides, strict=True)
        ]
        self._waiting += [row for row, left in zip(rows, crossed, strict=True) if left]  # their cache is stale
        going = _going([row.finish is None and not left for row, left in zip(rows, crossed, strict=True)])
        self._active = [rows[i] for i in going]
        self._next = [chosen[i] for i in going], going
        if not going:
            self._batch = None
        return [row for row in rows if row.finish is not None]

    def _take(self, fits: Sequence[bool]) -> list[Row]:
        """Activate and return the waiting rows that fit, as many as there is room for."""
        taken, width = set[int](), max((row.full_length for row in self._active), default=0)
        for index in (index for index, fit in enumerate(fits) if fit):
            width, count = max(width, self._waiting[index].full_length), len(self._active) + len(taken)
            if count and (count + 1) * width > self._token_budget:
                break  # later rows do not pass it, or it would wait forever
            taken.add(index)
        rows = [row for index, row in enumerate(self._waiting) if index in taken]
        self._waiting = [row for index, row in enumerate(self._waiting) if index not in taken]
        self._active = [*self._active, *rows]
        return rows

    def _admit(self) -> None:
        kinds = [row.length > self._switch for row in self.rows]
        fits = [kind == kinds[0] for kind in kinds[len(self._active) :]]
        if self._active and not all(fits):
            return  # let the batch run out, or the other kind would wait forever
        if rows := self._take(fits):
            texts = [row.prompt + row.tokens for row in rows]
            worth = pays(self.model, len(set(map(tuple, texts))) * max(map(len, texts)))
            grouped = self.joins and worth and fast_paths.allows(self.model, "shared_prefixes")
            new = Batch(self.model, texts, self._pad, own_cache=self.joins, grouped=grouped)
            self._batch = new if self._batch is None else self._batch.with_(new)

    def _extend(self, rows: list[Row], logits: torch.Tensor) -> list[int]:
        """Choose each row's next token, add it, and return the tokens. `logits`: (rows, vocabulary)."""
        uniform = [row.noise[len(row.tokens)] for row in rows]
        chosen = choose(penalised(logits, rows), [row.sampling for row in rows], uniform)
        for row, token in zip(rows, chosen, strict=True):
            _grow(row, token, self._ends, self.tokenizer)
            if row.finish is None and self.ends_early and self.ends_early(row):
                row.finish = "stop"
        report_tokens(len(rows), sum(row.finish is not None for row in rows))
        return chosen

    def _generate(self) -> list[Row]:
        """Decode a batch to its end with transformers' `generate`. Rows of equal length need no padding."""
        pads = self._switch == math.inf and fast_paths.allows(self.model, "left_padding")
        rows = self._take([pads or row.length == self._waiting[0].length for row in self._waiting])

        def force_choice(ids: torch.Tensor, scores: torch.Tensor) -> torch.Tensor:
            going = [index for index, row in enumerate(rows) if row.finish is None]
            forced = torch.zeros_like(scores)
            if going:
                forced[going, self._extend([rows[index] for index in going], scores[going].float())] = 1.0
            return forced

        def finished(ids: torch.Tensor, scores: Any, **_: Any) -> torch.Tensor:
            return torch.tensor([row.finish is not None for row in rows], device=ids.device)

        ids, mask = left_padded([row.prompt + row.tokens for row in rows], self._pad, self.model.device)
        limits = {"max_new_tokens": max(row.limit for row in rows), "pad_token_id": self._pad, **NEUTRAL}
        with quiet():
            self.model.generate(
                input_ids=ids,
                attention_mask=mask,
                logits_processor=[force_choice],
                stopping_criteria=[finished],
                **limits,
            )
        self._active = []
        return rows


def decode(model: Any, tokenizer: Any, rows: list[Row]) -> None:
    """Decode every row, in place, until it ends."""
    decoder = Decoder(model, tokenizer)
    decoder.join(rows)
    while decoder.rows:
        decoder.step()


def _going(stays: Sequence[bool]) -> list[int]:
    """Return the indices of the rows that stay. To move few rows, the last ones fill the slots of those that leave."""
    going = [index for index, stay in enumerate(stays) if stay]
    free = [index for index, stay in enumerate(stays[: len(going)]) if not stay]
    order = list(range(len(going)))
    for slot, last in zip(free, going[len(going) - len(free) :], strict=True):
        order[slot] = last
    return order


@torch.inference_mode()
def score(model: Any, pairs: list[tuple[list[int], list[int]]], pad: int = 0) -> list[list[float]]:
    """Log-probabilities, in nats, of each token of `target` after `prompt`, for (prompt, target) token ids."""
    if pairs and all(map(all, pairs)) and can_score_unpadded(model):
        return [each.logprobs.tolist() for each in score_unpadded(model, *zip(*pairs, strict=True))]
    texts, padded = [[*prompt, *target] for prompt, target in pairs], fast_paths.allows(model, "left_padding")
    batches = split_at_rope_switch(model, list(map(len, texts))) if padded else [[row] for row in range(len(texts))]
    logprobs: list[list[float]] = [[] for _ in pairs]
    for rows in batches:
        if padded:
            batch = padded_logits(model, [texts[row] for row in rows], pad, max(len(pairs[row][1]) for row in rows) + 1)
        else:
            batch = model(input_ids=torch.tensor([texts[rows[0]]], device=model.device)).logits
        for logits, row in zip(batch, rows, strict=True):
            target = pairs[row][1]
            logits = logits[-len(target) - 1 : -1].float()  # (tokens, vocabulary): each predicts the token after it
            chosen = logits.gather(-1, torch.tensor(target, device=logits.device)[:, None])[:, 0]
            logprobs[row] = (chosen - logits.logsumexp(-1)).tolist()
    return logprobs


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
        values = _sort_nucleus(logits, max(sampling.top_p for sampling in samplings))
        below = values.softmax(-1).cumsum(-1) <= column([1 - sampling.top_p for sampling in samplings])
        counts = below[:, :-1].sum(-1, keepdim=True) * column([sampling.top_p < 1 for sampling in samplings])
        least = values.gather(-1, counts)
        cut, tied = logits < least, (counts > torch.searchsorted(values, least))[:, 0]
        if tied.any():  # torch's sort decides which tied tokens at the cutoff stay
            first = torch.arange(size, device=logits.device) < counts[tied]
            cut[tied] = first.scatter(-1, logits[tied].sort(-1).indices, first)
        logits = logits.masked_fill(cut, -torch.inf)
    return logits


def _sort_nucleus(logits: torch.Tensor, top_p: float) -> torch.Tensor:
    """As `_ascending`, but the tokens that are too unlikely to be within `top_p` come first in any order."""
    if logits.device.type != "cpu" or logits.dtype != torch.float32:
        return _ascending(logits)
    unlikely = (logits.softmax(-1) < (1 - top_p) / logits.shape[-1] / 2).numpy()  # together half of what is cut
    rows = zip(logits.detach().numpy(), unlikely, strict=True)
    return torch.from_numpy(np.stack([np.concatenate([row[low], np.sort(row[~low])]) for row, low in rows]))


def _ascending(logits: torch.Tensor) -> torch.Tensor:
    """Each row sorted. On a CPU numpy does that many times faster than torch, which also sorts the indices."""
    if logits.device.type == "cpu" and logits.dtype == torch.float32:
        return torch.from_numpy(np.sort(logits.detach().numpy()))
    return logits.sort(-1).values


def text_of(tokenizer: Any, tokens: list[int], after: list[int]) -> str:
    """Decode `tokens` as they read after the token `after`, if any. Without it, Llama 2-style tokenizers strip the
    leading space."""
    if not after:
        return decode_reply(tokenizer, tokens)
    return decode_plain(tokenizer, [*after, *tokens])[len(decode_plain(tokenizer, after)) :]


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
    recent = decode_plain(tokenizer, row.tokens[-row.tail - 4 :])  # a token has at least one byte
    if not any(stop in recent for stop in row.sampling.stop):
        return False
    block, answer = (
        ("", text_of(tokenizer, row.tokens, row.after)) if row.after else rewrite_reasoning(tokenizer, row.tokens)
    )
    found = [place for stop in row.sampling.stop if (place := answer.find(stop)) >= 0]
    if found:
        row.text = block + answer[: min(found)]
    return bool(found)
