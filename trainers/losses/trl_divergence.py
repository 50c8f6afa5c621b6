"""TRL's own divergence, which `fast_paths: false` takes where TRL has the one that is asked for."""

from typing import Any

import torch
from torch import Tensor

from refinery.models.local.head import Head, causal_model
from trainers.losses.divergences import Divergence, TokenDivergence


def takes_trl_divergence(model: Any, how: Divergence) -> bool:
    """TRL sums over the whole vocabulary, without clipping."""
    is_plain = how.top_k is None and how.estimator == "analytic" and how.token_clip is None
    return is_plain and not getattr(causal_model(model), "uses_fast_paths", True)


def distil_with_trl(
    hidden: Tensor, head: Head, teacher_hidden: Tensor, teacher_head: Head, how: Divergence
) -> TokenDivergence:
    """As `distillation` of trainers/losses/chunked.py, except that the entropy is at the loss's temperature."""
    from trl.kernels.chunked_divergence import ChunkedDivergenceFunction

    beta, teacher = {"forward": 0.0, "reverse": 1.0}.get(how.kind, how.beta), teacher_head.frozen(teacher_hidden.dtype)
    value, entropy = ChunkedDivergenceFunction.apply(
        *(hidden, head.weight, head.bias),
        *(teacher_hidden, teacher.weight, teacher.bias),
        *(beta, how.temperature),
        *(head.scale, head.softcap, teacher.scale, teacher.softcap),
    )
    whole = torch.ones_like(value)
    return TokenDivergence(value, whole, whole, entropy.detach())
