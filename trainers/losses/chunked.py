"""Losses that never hold all logits at once: hidden states go through the output head in chunks of rows."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, NamedTuple

import torch
import torch.nn.functional as F
from torch import Tensor

from refinery.models.local.head import Head, Room
from refinery.models.local.linears import multiply
from trainers.losses.divergences import (
    Divergence,
    TokenDivergence,
    divergence,
    dots,
    entropy,
    log_total,
    softmax,
    solvable,
    solved,
)
from trainers.losses.likeliest import Likeliest

Chunk = Callable[[Tensor, slice], tuple[Tensor, ...]]
"""Maps a chunk's (n, V) logits and its slice of the N rows to (n,) tensors; the first carries the gradient."""


class Sparse(NamedTuple):
    """An (n, V) tensor that is 0 except at K indices per row."""

    places: Tensor
    """(n, K)"""
    values: Tensor
    """(n, K)"""

    def scaled(self, factors: Tensor) -> Sparse:
        return Sparse(self.places, self.values * factors[:, None])

    def dense(self, words: int) -> Tensor:
        return self.values.new_zeros(len(self.values), words).scatter_add_(-1, self.places, self.values)


Solved = tuple[tuple[Tensor, ...], Tensor | Sparse]
"""Those (n,) tensors, and the closed-form (n, V) gradient of the first with respect to the logits."""


@dataclass
class HeadGradient:
    """One (V, H) gradient for several losses that are summed: each further one would be zeroed, scaled and added.
    The losses' `scales` must be in the proportion of that sum, and the first's not all 0."""

    weight: Tensor | None = None


def by_chunks(
    hidden: Tensor,
    head: Head,
    per_chunk: Chunk,
    scales: Tensor | None = None,
    by_hand: Callable[[Tensor, slice], Solved] | None = None,
    room: Room | None = None,
    shared: HeadGradient | None = None,
) -> tuple[Tensor, ...]:
    """Apply `per_chunk` to all rows and return its outputs, each (N,).

    By passing `scales` (N,), the caller promises to use the first output only as c · Σ scales · output for a scalar c
    (say, λ times the mean over rows of a mean over tokens). The head's gradient is then accumulated in the forward
    pass; otherwise it needs every chunk's logits recomputed. `by_hand` replaces `per_chunk` when a gradient is needed:
    it returns the same outputs and the gradient without autograd, and may overwrite its logits. It is not used if the
    head has a softcap. `room`: the callbacks' per-chunk scratch buffers.
    """
    given = None if scales is None else scales.detach()
    by_hand = None if head.softcap is not None else by_hand
    options = _Options(head, per_chunk, by_hand, torch.is_grad_enabled(), room or Room(), shared)
    return _Chunked.apply(hidden, head.weight, head.bias, given, options)  # type: ignore[no-any-return]


def rows_per_chunk(vocabulary: int, cuda: bool) -> int:
    """Return 64 to 256 rows (about 10 million logits), or 256 on a GPU. Tensors of 32 MB or more go back to the system
    at once; smaller ones pile up in the heap over many chunks."""
    return 256 if cuda else max(64, min(256, 10_000_000 // vocabulary))


def dtype_of(hidden: Tensor) -> torch.dtype:
    """Return the dtype for products with `hidden`: autocast's, if enabled. Autocast is off inside the chunks. A
    CPU has no product that takes 16 bits and gives 32, so there the head is widened once, and not for each chunk."""
    device = hidden.device.type
    if device == "cpu":
        return torch.promote_types(hidden.dtype, torch.float32)
    return torch.get_autocast_dtype(device) if torch.is_autocast_enabled(device) else hidden.dtype


class _Options(NamedTuple):
    head: Head
    per_chunk: Chunk
    by_hand: Callable[[Tensor, slice], Solved] | None
    wanted: bool
    """Whether there will be a backward pass."""
    room: Room
    shared: HeadGradient | None

    def product(self, head: Head, states: Tensor, *, alone: bool) -> Tensor:
        """Return the chunk's logits before the softcap; in a new tensor if autograd will keep them."""
        return head.project(states, self.room if alone else None, "student")


class _Gradients:
    """Gradient accumulators for one pass: (N, H) for the hidden states, each row times `scales` if given; (V, H) for
    the head and (V,) for its bias, times `scales`. Gradients that are not needed are None."""

    def __init__(self, tensors: tuple[Any, ...], needed: tuple[bool, ...], shared: HeadGradient | None = None):
        shared = shared or HeadGradient()
        needed = (needed[0], needed[1] and shared.weight is None, needed[2])
        made = [torch.zeros_like(t) if n and t is not None else None for t, n in zip(tensors, needed, strict=True)]
        self.hidden, self.own_weight, self.bias = made
        if self.own_weight is not None:
            shared.weight = self.own_weight.data  # autograd would refuse a saved tensor that a later loss has added to
        self.weight = shared.weight

    def add(self, head: Head, states: Tensor, rows: slice, gradient: Tensor | Sparse) -> None:
        """Accumulate `gradient` (n, V), taken with respect to these rows' logits before the softcap."""
        if isinstance(gradient, Sparse):
            if self._few(gradient):
                return self._add_few(head, states, rows, gradient)
            gradient = gradient.dense(len(head.weight))
        if self.hidden is not None:
            self.hidden[rows] = multiply(gradient.to(states.dtype), head.weight.T).mul_(head.scale)
        if self.weight is not None and states.is_cuda and states.itemsize == 2 and self.weight.dtype == torch.float32:
            narrow = gradient.t().to(states.dtype)  # tensor cores multiply in 16 bits and sum in 32
            torch.addmm(self.weight, narrow, states, out_dtype=torch.float32, alpha=head.scale, out=self.weight)
        elif self.weight is not None:
            dtype = self.weight.dtype
            self.weight.addmm_(gradient.t().to(dtype), states.to(dtype), alpha=head.scale)
        if self.bias is not None:
            self.bias.add_(gradient.sum(0), alpha=head.scale)

    def _few(self, gradient: Sparse) -> bool:
        """Whether K head rows per token are less work than the dense product. Never on a GPU, where the order of
        additions varies and the dense product is cheap."""
        if gradient.values.is_cuda:
            return False
        return self.weight is None or gradient.values.shape[1] * self.weight.shape[1] <= len(self.weight)

    def _add_few(self, head: Head, states: Tensor, rows: slice, gradient: Sparse) -> None:
        if self.hidden is not None:
            values = gradient.values.to(head.weight.dtype)
            found = F.embedding_bag(gradient.places, head.weight, per_sample_weights=values, mode="sum")
            self.hidden[rows] = found.mul_(head.scale)
        places = gradient.places.flatten()
        if self.weight is not None:
            each = gradient.values[:, :, None].to(self.weight.dtype) * states[:, None].to(self.weight.dtype)
            self.weight.index_add_(0, places, each.flatten(0, 1), alpha=head.scale)
        if self.bias is not None:
            self.bias.index_add_(0, places, gradient.values.flatten().to(self.bias.dtype), alpha=head.scale)


class _Chunked(torch.autograd.Function):
    """Runs a `Chunk` over all rows, with only one chunk's logits in memory at a time. Gradients come from the same pass
    if `scales` are known or the head is frozen, else from a second pass. The head's gradient is accumulated in place;
    torch.utils.checkpoint would allocate a (V, H) tensor per chunk."""

    @staticmethod
    def forward(
        ctx: Any, hidden: Tensor, weight: Tensor, bias: Tensor | None, scales: Tensor | None, options: _Options
    ) -> tuple[Tensor, ...]:
        ctx.dtype, ctx.options = dtype_of(hidden), options._replace(shared=None)  # or it outlives the backward pass
        needed = ctx.needs_input_grad[:3]
        at_once = options.wanted and any(needed) and (scales is not None or not any(needed[1:]))
        found = _Gradients((hidden, weight, bias), needed, options.shared) if at_once else None
        head, parts = options.head.frozen(ctx.dtype), []
        with torch.autocast(hidden.device.type, enabled=False):
            for rows in _slices(hidden, weight):
                states = hidden[rows].to(ctx.dtype)
                if found is None:
                    product = options.product(head, states, alone=True)
                    parts.append(options.per_chunk(head.cap(product), rows))
                    continue
                outputs, gradient = _with_gradient(options, head, states, rows)
                parts.append(outputs)
                found.add(head, states, rows, gradient if scales is None else _scaled(gradient, scales[rows]))
                del gradient
        options.room.clear()
        if found is None:
            ctx.save_for_backward(hidden, weight, bias)
        else:
            ctx.save_for_backward(found.hidden, found.own_weight, found.bias, scales)
        ctx.at_once = at_once
        outputs = tuple(torch.cat(column) for column in zip(*parts, strict=True))
        ctx.mark_non_differentiable(*outputs[1:])
        return outputs

    @staticmethod
    def backward(ctx: Any, *gradients: Tensor) -> tuple[Any, ...]:
        out = gradients[0]
        if not ctx.at_once:
            return (*_again(ctx, out), None, None)
        hidden, weight, bias, scales = ctx.saved_tensors
        if scales is None:
            return hidden * out[:, None].to(hidden.dtype), None, None, None, None
        factor = _factor(out, scales)
        return (*(None if one is None else one * factor.to(one.dtype) for one in (hidden, weight, bias)), None, None)


def _scaled(gradient: Tensor | Sparse, factors: Tensor) -> Tensor | Sparse:
    return gradient.scaled(factors) if isinstance(gradient, Sparse) else gradient.mul_(factors[:, None])


def _with_gradient(options: _Options, head: Head, states: Tensor, rows: slice) -> Solved:
    """Return the chunk's outputs, and the first one's gradient with respect to the logits before the softcap."""
    if options.by_hand is not None:
        return options.by_hand(options.product(head, states, alone=True), rows)
    product = options.product(head, states, alone=False).requires_grad_()
    with torch.enable_grad():
        first, *others = options.per_chunk(head.cap(product), rows)
        (gradient,) = torch.autograd.grad(first.sum(), product)
    return (first.detach(), *(one.detach() for one in others)), gradient


def _factor(out: Tensor, scales: Tensor) -> Tensor:
    """Return c such that out = c · scales; the caller of `by_chunks` promised that it exists."""
    place = scales.abs().argmax() if len(scales) else None
    if place is None or not scales[place]:
        return out.new_zeros(())
    factor = out[place] / scales[place]
    assert not ((out - factor * scales).abs().max() > 1e-4 * out.abs().max()), "scales are not those of the loss"
    return factor


def _again(ctx: Any, out: Tensor) -> tuple[Tensor | None, ...]:
    """Gradients by a second pass over the chunks."""
    hidden, weight, bias = ctx.saved_tensors
    head, found = ctx.options.head.frozen(ctx.dtype), _Gradients((hidden, weight, bias), ctx.needs_input_grad[:3])
    with torch.autocast(hidden.device.type, enabled=False):
        for rows in _slices(hidden, weight):
            states = hidden[rows].to(ctx.dtype)
            _, gradient = _with_gradient(ctx.options, head, states, rows)
            found.add(head, states, rows, _scaled(gradient, out[rows]))
    ctx.options.room.clear()
    return found.hidden, found.own_weight, found.bias


def _slices(hidden: Tensor, weight: Tensor) -> list[slice]:
    size = rows_per_chunk(weight.shape[0], hidden.is_cuda)
    return [slice(start, start + size) for start in range(0, hidden.shape[0], size)] or [slice(0, 0)]


# ---- losses


def sample_means(values: Tensor, lengths: list[int]) -> Tensor:
    """(B,) mean of each row's tokens: `values` is (N,), row after row, `lengths` its B lengths. A row without tokens
    has mean 0. Eq 10 is their mean: a long rollout weighs no more than a short one."""
    sizes = torch.tensor(lengths, device=values.device)
    rows = torch.repeat_interleave(torch.arange(len(lengths), device=values.device), sizes)
    return values.new_zeros(len(lengths)).index_add(0, rows, values) / sizes.clamp(min=1)


def reward_to_go(values: Tensor, lengths: list[int]) -> Tensor:
    """(N,) sum of the later tokens' values within each token's own row."""
    rows = [row.flip(0).cumsum(0).flip(0) - row for row in values.split(lengths)]
    return torch.cat(rows) if rows else values


def gradient_at(term: Tensor, weights: list[torch.nn.Parameter]) -> Tensor:
    """Return the term's gradient with respect to `weights` as one vector; keeps the graph."""
    found = torch.autograd.grad(term, weights, retain_graph=True, allow_unused=True)
    parts = [torch.zeros_like(w) if g is None else g for g, w in zip(found, weights, strict=True)]
    return torch.cat([part.flatten().float() for part in parts])


def cross_entropy(
    hidden: Tensor, head: Head, targets: Tensor, scales: Tensor | None = None, temperature: float = 1.0
) -> Tensor:
    """(N,) -log p(target) at a temperature: `hidden` (N, H), `targets` (N,) token ids. Gradients go to hidden states
    and head. `scales`: see `by_chunks`."""
    return _cross_entropy(hidden, head, targets, scales, temperature)[0]


def _cross_entropy(
    hidden: Tensor,
    head: Head,
    targets: Tensor,
    scales: Tensor | None,
    temperature: float,
    told: Callable[[Tensor, Tensor, slice], tuple[Tensor, ...]] | None = None,
    shared: HeadGradient | None = None,
) -> tuple[Tensor, ...]:
    """Return the cross-entropy, plus whatever `told` computes from each chunk's logits and softmax."""
    head, left = head.at(temperature)

    def per_chunk(logits: Tensor, rows: slice) -> tuple[Tensor, ...]:
        logits = logits if left == 1.0 else logits / left
        with torch.no_grad():
            more = told(logits, logits.softmax(-1), rows) if told else ()
        return (F.cross_entropy(logits, targets[rows], reduction="none"), *more)

    def by_hand(logits: Tensor, rows: slice) -> Solved:
        p, chosen = softmax(logits, room, "p"), targets[rows, None]
        value = log_total(logits, p) - logits.gather(-1, chosen)
        more = told(logits, p, rows) if told else ()
        return (value[:, 0], *more), p.scatter_add_(-1, chosen, torch.full_like(value, -1.0))

    room = Room()
    return by_chunks(hidden, head, per_chunk, scales, by_hand if left == 1.0 else None, room, shared)


def told_cross_entropy(
    hidden: Tensor,
    head: Head,
    targets: Tensor,
    scales: Tensor | None,
    shared: HeadGradient | None = None,
    temperature: float = 1.0,
) -> tuple[Tensor, ...]:
    """Return `cross_entropy` and, without gradient, the entropy and whether the target is the top token; each (N,)."""

    def told(logits: Tensor, p: Tensor, rows: slice) -> tuple[Tensor, ...]:
        return log_total(logits, p)[:, 0] - dots(p, logits), (logits.argmax(-1) == targets[rows]).float()

    return _cross_entropy(hidden, head, targets, scales, temperature, told, shared)


@torch.no_grad()
def _projected(hidden: Tensor, head: Head, room: Room, rows: slice) -> Tensor:
    """The teacher's logits of these rows."""
    return head.cap(head.project(hidden[rows].to(head.weight.dtype), room, "teacher"))


def distillation(
    hidden: Tensor,
    head: Head,
    teacher_hidden: Tensor | Likeliest,
    teacher_head: Head | None,
    how: Divergence,
    tokens: Tensor | None = None,
    scales: Tensor | None = None,
    shared: HeadGradient | None = None,
) -> TokenDivergence:
    """Compute `divergence` from hidden states. `hidden` (N, H) and `teacher_hidden` (N, H of the teacher) cover the
    same positions; `tokens` (N,) are the next token ids, for the sampled estimator. Gradients go to `hidden` and
    `head`, not to the teacher. A random support is seeded from torch's global generator. Also returns the student's
    entropy at temperature 1. `scales`: see `by_chunks`. A teacher without a head is given by its top-k tokens."""
    whole, words, room = how.temperature, len(head.weight), Room()
    if teacher_head is None or (head.softcap is None) == (teacher_head.softcap is None):
        head, left = head.at(whole)
        teacher_head = None if teacher_head is None else teacher_head.at(whole)[0]
        how = replace(how, temperature=left)
    seed = int(torch.randint(2**40, ())) if how.support == "random" else 0
    taught: Callable[[slice], Tensor]
    if isinstance(teacher_hidden, Likeliest):
        taught = partial(teacher_hidden.logits, vocabulary=words, temperature=whole / how.temperature, room=room)
    else:
        assert teacher_head is not None
        taught = partial(_projected, teacher_hidden, teacher_head.frozen(dtype_of(teacher_hidden)), room)

    def per_chunk(logits: Tensor, rows: slice) -> tuple[Tensor, ...]:
        found = divergence(logits, taught(rows), how, None if tokens is None else tokens[rows], seed + rows.start)
        with torch.no_grad():
            spread = entropy(logits, whole / how.temperature, room)
        return found.value, found.coverage, found.student_coverage, spread

    def by_hand(logits: Tensor, rows: slice) -> Solved:
        cold = None if whole == 1.0 else entropy(logits, whole, room)
        value, coverage, student_coverage, spread, gradient = solved(logits, taught(rows), how, room)
        found = Sparse(*gradient) if isinstance(gradient, tuple) else gradient
        return (value, coverage, student_coverage, spread if cold is None else cold), found

    ready = solvable(how, words)
    return TokenDivergence(*by_chunks(hidden, head, per_chunk, scales, by_hand if ready else None, room, shared))
