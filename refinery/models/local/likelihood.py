"""Log-probabilities of given continuations on a CPU, from passes that compute shared tokens once."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import torch
from torch import Tensor

from refinery.models.local import fast_paths, passes
from refinery.models.local.head import Room, head_of
from refinery.models.local.packing import Tokens

LOGITS = 1 << 25
"""Logits that are held at a time (128 MB)."""


class TokenScores(NamedTuple):
    logprobs: Tensor
    is_greedy: Tensor


def can_score_unpadded(model: Any) -> bool:
    """In 16 bits the result would depend on which rows share a pass."""
    is_exact = model.device.type == "cpu" and model.dtype == torch.float32
    return is_exact and fast_paths.allows(model, "chunked_logits")


@torch.no_grad()
def score_unpadded(model: Any, prompts: Sequence[Tokens], continuations: Sequence[Tokens]) -> list[TokenScores]:
    """Return the scores of each continuation's tokens. No prompt may be empty."""
    share = fast_paths.allows(model, "shared_prefixes")
    hidden = passes.states(model, prompts, continuations, [0] * len(prompts), 0, together=share, share_prefix=share)
    targets, head, room = torch.tensor([token for text in continuations for token in text]), head_of(model), Room()
    logprobs, is_greedy = [], []
    for rows in torch.arange(len(targets)).split(max(1, LOGITS // len(head.weight))):
        logits = head.cap(head.project(hidden[rows], room, "logits"))
        logprobs.append(logits.gather(1, targets[rows, None])[:, 0] - logits.logsumexp(-1))
        is_greedy.append(logits.argmax(-1) == targets[rows])
    sizes = list(map(len, continuations))
    return list(map(TokenScores, torch.cat(logprobs).split(sizes), torch.cat(is_greedy).split(sizes), strict=True))
