"""Attribute a model's changed answers to training rows by inner products of gradients (TracIn, arXiv:2002.08484).

A gradient step on row z changes the weights by -η ∇ℓ(z), and so changes any other function L of them by -η <∇ℓ(z), ∇L>.
Here L is the log-odds of a changed item's new answer (after training) against its old one. A row with a positive push
moves the model towards the new answer; a row with a negative push holds it back.

Gradients are exact and cover all weights. They need the memory of a training run without its optimiser, plus one copy
of the weights per group of items. Similarity between a row and single items comes from short gradient sketches
(`Sketch`).
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.nn.functional import cross_entropy, pad

from refinery.models.local.head import head_of
from refinery.models.local.packing import Pair, states

FIRST = 64
"""Leading tokens of a generated answer that count: once two answers diverge, the rest has little in common."""
SHORT = 65_521
"""Length of a sketch: the cosine of two gradients is off by about 1/√SHORT, 0.004. Prime, so that the weights folded
onto one index form no regular pattern."""


@dataclass(frozen=True, slots=True)
class Change:
    """An item whose answer changed in training, as token ids."""

    prompt: list[int]
    before: list[int]
    after: list[int]


@dataclass(frozen=True, slots=True)
class Pushes:
    towards: np.ndarray
    """(groups, rows): what a step on a row adds to the log-odds of the new answers, divided by the learning rate."""
    losses: np.ndarray
    """(rows,) nats per token."""
    alone: np.ndarray
    """(items of the first group, rows): approximate `towards` of each single item."""
    likeness: np.ndarray
    """(items of the first group, rows): cosine of a row's gradient and an item's; positive if the row pushes towards
    the new answer."""


def pushes(
    model: Any, rows: Sequence[Pair], groups: Sequence[Sequence[Change]], tick: Callable[[], None] = lambda: None
) -> Pushes:
    """Return each row's push on each group of changes. `tick` is called after each change and each row. As in training,
    every token has the same weight, so a longer answer pushes more."""
    model.eval()
    weights = [weight for weight in model.parameters() if weight.requires_grad]
    sketch, items = Sketch(weights), list[Tensor]()
    directions = []
    for number, group in enumerate(groups):
        total = [torch.zeros_like(weight) for weight in weights] if group else []
        for change in group:
            gradients = _direction(model, weights, change)
            for own, gradient in zip(total, gradients, strict=True):
                own.add_(gradient, alpha=1 / len(group))
            items += [sketch(gradients)] if number == 0 else []
            tick()
        directions.append(total)
    mean = fmean(len(answer) for _, answer in rows)
    towards, losses = np.zeros((len(groups), len(rows))), np.zeros(len(rows))
    alone, sizes = np.zeros((len(items), len(rows)), dtype=np.float32), np.zeros(len(rows), dtype=np.float32)
    singles = torch.stack(items) if items else torch.zeros(0, SHORT)
    for place, row in enumerate(rows):
        nats = -_likelihoods(model, [row])
        gradients = torch.autograd.grad(nats.sum() / mean, weights)
        towards[:, place] = [-_product(gradients, direction) if direction else 0.0 for direction in directions]
        losses[place] = nats.mean().item()
        if items:
            short = sketch(gradients)
            alone[:, place], sizes[place] = -(singles @ short).cpu(), short.norm().item()
        tick()
    both = np.outer(singles.norm(dim=1).cpu(), sizes)
    return Pushes(towards, losses, alone, likeness=alone / np.maximum(both, 1e-12))


def _direction(model: Any, weights: list[Tensor], change: Change) -> Sequence[Tensor]:
    """Return the gradient of the per-token log-odds of the new answer against the old one."""
    answers = change.after, change.before
    likelihoods = _likelihoods(model, [(change.prompt, answer) for answer in answers])
    after, before = likelihoods.split([len(answer) for answer in answers])
    return torch.autograd.grad(after.mean() - before.mean(), weights)


class Sketch:
    """Compresses a gradient to SHORT numbers and nearly preserves inner products: each weight gets a random sign, and
    the vector is folded onto itself (feature hashing, arXiv:0902.2206). Exact for at most SHORT weights."""

    def __init__(self, weights: Sequence[Tensor]):
        chance = torch.Generator().manual_seed(0)
        draws = (torch.randint(2, weight.shape, generator=chance, dtype=torch.int8) for weight in weights)
        self._signs = [(2 * draw - 1).to(weight.device) for draw, weight in zip(draws, weights, strict=True)]

    def __call__(self, gradients: Sequence[Tensor]) -> Tensor:
        total, start = gradients[0].new_zeros(SHORT), 0
        for signs, gradient in zip(self._signs, gradients, strict=True):
            end = start + gradient.numel()
            total += pad((gradient * signs).flatten(), (start, -end % SHORT)).view(-1, SHORT).sum(0)
            start = end % SHORT
        return total


def _likelihoods(model: Any, rows: Sequence[Pair]) -> Tensor:
    """Return the log-likelihood of each answer token."""
    hidden, targets = states(model, rows, None)
    head = head_of(model)
    return -cross_entropy(head.cap(head.project(hidden)), targets, reduction="none")


def _product(first: Sequence[Tensor], second: Sequence[Tensor]) -> float:
    return sum(float(torch.dot(one.flatten(), other.flatten())) for one, other in zip(first, second, strict=True))
