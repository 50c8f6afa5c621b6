"""The log-probabilities of rollouts on a CPU, where TRL's padded batch is mostly wasted: it computes a prompt once for
each of its rollouts, and logits for the prompts and the padding too."""

from typing import Any

import torch
from torch import Tensor

from refinery.models.local import fast_paths, passes
from refinery.models.local.head import head_of
from trainers.losses.chunked import told_cross_entropy


def score_rollouts(model: Any, ids: Tensor, mask: Tensor, width: int, temperature: float) -> tuple[Tensor, Tensor]:
    """Return the log p and, without gradient, the entropy of each token in the last `width` columns; 0 where masked."""
    is_scored = mask[:, -width:].bool()
    is_read = is_scored.clone()
    is_read[0, 0] = True  # where every rollout is masked, the loss still needs a gradient
    rows = is_read.any(-1).nonzero()[:, 0]
    prompts = [ids[row, :-width][mask[row, :-width].bool()].tolist() for row in rows]
    rollouts = [ids[row, -width:][is_read[row]].tolist() for row in rows]
    shares = fast_paths.allows(model, "shared_prefixes")
    hidden = passes.states(model, prompts, rollouts, [0] * len(rows), 0, together=shares, share_prefix=shares)
    targets = ids[:, -width:][is_read]
    loss, entropy, _ = told_cross_entropy(hidden, head_of(model), targets, None, temperature=temperature)
    blank = torch.zeros(is_read.shape, dtype=loss.dtype)
    return blank.masked_scatter(is_read, -loss) * is_scored, blank.masked_scatter(is_read, entropy) * is_scored
