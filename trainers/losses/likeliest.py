"""Logits from the top log-probabilities that a server returns, for a divergence: the top tokens keep their own
probabilities, and all other tokens share the rest."""

import math
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import torch
from torch import Tensor

from refinery.models.local.head import Room

LEAST = 1e-7
"""Minimum total mass of all other tokens: servers compute in float32, where less is rounding noise."""


class Likeliest(NamedTuple):
    """Top tokens at N positions. A position with fewer known tokens is padded by repeating one of them."""

    words: Tensor
    """(N, K) ids"""
    log_p: Tensor
    """(N, K)"""
    others: Tensor
    """(N,) log-probability of each other token, assuming that they are equally likely."""

    @classmethod
    def of(cls, places: Sequence[Mapping[int, float]], vocabulary: int) -> Likeliest:
        """Build from each position's log-probabilities by token. Tokens beyond the student's vocabulary are padding."""
        words, log_p, others = [], [], []
        most = max(map(len, places), default=0)
        for place in places:
            known = {word: value for word, value in place.items() if word < vocabulary}
            rest = max(LEAST, 1 - math.fsum(map(math.exp, known.values())))
            others.append(math.log(rest / max(1, vocabulary - len(known))))
            first = next(iter(known))
            filled = [*known, *[first] * (most - len(known))]
            words.append(filled)
            log_p.append([known[word] for word in filled])
        ids, values = torch.tensor(words, dtype=torch.long), torch.tensor(log_p)
        return cls(ids.reshape(len(places), most), values.reshape(len(places), most), torch.tensor(others))

    @classmethod
    def joined(cls, parts: Sequence[Likeliest], device: torch.device) -> Likeliest:
        """Concatenate the parts."""
        most = max((part.words.shape[1] for part in parts), default=0)
        return cls(
            torch.cat([_wide(part.words, most) for part in parts]).to(device),
            torch.cat([_wide(part.log_p, most) for part in parts]).to(device),
            torch.cat([part.others for part in parts]).to(device),
        )

    def logits(self, rows: slice, vocabulary: int, temperature: float, room: Room) -> Tensor:
        """Return (n, V) logits divided by the temperature. Unless that is 1, the tail's total mass is only a bound."""
        log_p = self.log_p[rows]
        found = room("teacher", len(log_p), vocabulary, log_p).copy_(self.others[rows, None].expand(-1, vocabulary))
        return found.scatter_(-1, self.words[rows], log_p).div_(temperature)


def _wide(values: Tensor, width: int) -> Tensor:
    """Pad to (n, width) by repeating each row's first value."""
    if not len(values):
        return values.new_zeros(0, width)
    return torch.cat([values, values[:, :1].expand(-1, width - values.shape[1])], -1)
