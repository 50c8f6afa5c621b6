"""Gradient projection (arXiv 2103.09762): keep updates away from the inputs that general prompts give each layer.

    G ← G − G U Uᵀ,      U: the first right singular vectors of the layer's inputs on general prompts

An update ΔW changes a layer's output by ΔW x. Most of x is common to all prompts, so most of a plain update changes
all answers alike. Adam scales each weight's step afterwards, and so lets a little through.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Any

import torch
from torch import Tensor
from torch.nn import Linear
from torch.nn.functional import linear

from refinery.anchors.file import Pair

TOKENS = 2048
"""From which the directions are taken."""
HELD_TOKENS = 1024
"""Inputs that wait in host memory before they are reduced to their directions."""
MAX_SHARE = 0.25
"""Of a layer's input width: the task needs the rest."""


class _Inputs:
    """A running truncated SVD."""

    def __init__(self, rank: int):
        self.rank, self.parts = rank, list[Tensor]()

    def add(self, inputs: Tensor) -> None:
        if sum(map(len, self.parts)) > HELD_TOKENS + self.rank:
            values, directions = self.decompose()
            self.parts = [(directions * values).T]
        # not in one call: from a slice on an Apple GPU, torch 2.13 then reads the wrong address (pytorch#194344)
        self.parts.append(inputs.to("cpu").to(torch.bfloat16, copy=True))

    def decompose(self) -> tuple[Tensor, Tensor]:
        """Return the singular values and the (width, rank) directions."""
        inputs = torch.cat([part.float() for part in self.parts]).nan_to_num(0, 0, 0)
        with torch.random.fork_rng(devices=[]):
            torch.default_generator.manual_seed(0)
            _, values, directions = torch.svd_lowrank(inputs, min(self.rank + 12, *inputs.shape), niter=1)
        return values[: self.rank], directions[:, : self.rank].contiguous()


@torch.no_grad()
def measure_directions(
    layers: Mapping[str, Linear], forward: Callable[[list[int]], object], pairs: Sequence[Pair], rank: int
) -> dict[str, Tensor]:
    """Return (width, rank) directions on the host, by the name of each layer that the first `pairs` reach. `forward`
    runs the model on one text."""
    by_layer: dict[str, _Inputs] = {}
    last_read: list[Any] = [None, None]

    def record(name: str, layer: Linear, arguments: tuple[Tensor, ...]) -> None:
        if arguments[0] is last_read[0]:  # queries, keys and values read one tensor
            by_layer[name] = last_read[1]
            return
        inputs = by_layer.setdefault(name, _Inputs(min(rank, int(MAX_SHARE * layer.in_features))))
        inputs.add(arguments[0].reshape(-1, layer.in_features)[-new_tokens:])
        last_read[:] = arguments[0], inputs

    with ExitStack() as hooks:
        for name, layer in layers.items():
            hooks.enter_context(layer.register_forward_pre_hook(partial(record, name)))
        for ids, shared in _list_texts(pairs):
            new_tokens = len(ids) - shared
            forward(ids)
    directions = {inputs: inputs.decompose()[1] for inputs in set(by_layer.values())}
    return {name: directions[inputs] for name, inputs in by_layer.items()}


def _list_texts(pairs: Sequence[Pair]) -> Iterator[tuple[list[int], int]]:
    """Yield texts with the length of the beginning that an earlier one has too: a system prompt counts once."""
    earlier, tokens = list[list[int]](), 0
    for prompt, answer in pairs:
        ids = [*prompt, *answer[:-1]]
        shared = max((_count_shared(ids, each) for each in earlier), default=0)
        yield ids, shared
        earlier.append(ids)
        if (tokens := tokens + len(ids) - shared) >= TOKENS:
            return


def _count_shared(ids: list[int], other: list[int]) -> int:
    """A text's last token always counts as new."""
    limit = min(len(ids), len(other)) - 1
    return next((index for index in range(limit) if ids[index] != other[index]), limit)


class Bases:
    """Moves each basis to a device once, however many layers share it and however often they ask."""

    def __init__(self) -> None:
        self._moved: dict[tuple[int, Any], tuple[Tensor, Tensor]] = {}

    def place(self, basis: Tensor, device: Any) -> Tensor:
        if (key := (id(basis), device)) not in self._moved:
            self._moved[key] = basis, basis.to(device)  # the original is held so that no other gets its id
        return self._moved[key][1]


def project_away(basis: Tensor, matrix: Tensor, multiply: Callable[[Tensor, Tensor], Tensor] = linear) -> Tensor:
    """Return the (outputs, width) matrix without its part along the (width, rank) basis. `multiply`: what
    torch's `linear` computes."""
    basis, whole = basis.to(matrix.device), matrix.float()
    with torch.autocast(matrix.device.type, enabled=False):
        return (whole - multiply(multiply(whole, basis.T), basis)).to(matrix.dtype)
