"""Which training rows push a model towards what it says now: inner products of gradients (TracIn, arXiv:2002.08484).

A step of gradient descent on row z moves the weights by -η ∇ℓ(z), and so any other function L of them by
-η <∇ℓ(z), ∇L>. Here L is how much likelier a changed item's answer after training is than its answer before: a row with
a positive push takes the model on the way that it went, one with a negative push holds it back.

Gradients are exact and of all weights. They take the memory of a training without its optimiser, and once the weights
for each group of items. Which single items a row resembles is told by short sketches of the gradients (`Sketch`).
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
"""Tokens of a written answer that count: two answers that went apart have little in common further on."""
SHORT = 65_521
"""Numbers in a sketch: a cosine of two gradients is off by about 1/√SHORT, 0.004. Prime, so that what is folded onto
one place stands in no regular order in the weights."""


@dataclass(frozen=True, slots=True)
class Change:
    """An item that is answered otherwise since the training, as token ids."""

    prompt: list[int]
    before: list[int]
    after: list[int]


@dataclass(frozen=True, slots=True)
class Pushes:
    towards: np.ndarray
    """(groups, rows): what a step on a row adds to the log-odds of the new answers, divided by the learning rate."""
    losses: np.ndarray
    """(rows,) nats a token."""
    alone: np.ndarray
    """(items of the first group, rows): `towards` of each item by itself, nearly."""
    likeness: np.ndarray
    """(items of the first group, rows): cosines of a row's gradient and an item's; above 0 where the row pushes towards
    the new answer."""


def pushes(
    model: Any, rows: Sequence[Pair], groups: Sequence[Sequence[Change]], tick: Callable[[], None] = lambda: None
) -> Pushes:
    """`tick` is called after each change and each row. A row counts as in a training, where every token has the same
    weight: a longer answer pushes more."""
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
    """The gradient of the log-odds, a token each, of the new answer against the old one."""
    answers = change.after, change.before
    likelihoods = _likelihoods(model, [(change.prompt, answer) for answer in answers])
    after, before = likelihoods.split([len(answer) for answer in answers])
    return torch.autograd.grad(after.mean() - before.mean(), weights)


class Sketch:
    """Makes a gradient SHORT numbers long, so that inner products stay nearly what they were: each weight gets a sign
    by chance, and all are folded onto one another (feature hashing, arXiv:0902.2206). Exact where there are no more
    weights than that."""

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
    """Of each of the answers' tokens."""
    hidden, targets = states(model, rows, None)
    head = head_of(model)
    return -cross_entropy(head.cap(head.project(hidden)), targets, reduction="none")


def _product(first: Sequence[Tensor], second: Sequence[Tensor]) -> float:
    return sum(float(torch.dot(one.flatten(), other.flatten())) for one, other in zip(first, second, strict=True))
