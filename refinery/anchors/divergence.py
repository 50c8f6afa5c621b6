"""KL(p0 || p) along given answers, where p0 is the model with the weights that it had before training.

Trainers patch a model's forward pass with closures over that very model, so a copy of it may compute with the weights
in training. Here the one model runs twice, once with its trained weights swapped for their first values. That also
serves every kind of adapter, and costs the memory of the trained weights alone.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import torch
from torch import Tensor
from torch.func import functional_call

from refinery.anchors.file import Pair
from refinery.errors import UserError

PASS_TOKENS = 512
"""Tokens of one forward pass, with padding, unless a single anchor is longer."""


@contextmanager
def in_mode(model: Any, *, training: bool) -> Iterator[None]:
    before = model.training
    model.train(training)
    try:
        yield
    finally:
        model.train(before)


def group_pairs(pairs: Sequence[Pair]) -> Iterator[list[Pair]]:
    """Yield the pairs of each forward pass, those of like length together."""
    group: list[Pair] = []
    for pair in sorted(pairs, key=_count_tokens):
        if group and (len(group) + 1) * _count_tokens(pair) > PASS_TOKENS:
            yield group
            group = []
        group.append(pair)
    if group:
        yield group


def _count_tokens(pair: Pair) -> int:
    return len(pair[0]) + len(pair[1]) - 1


def predict_answers(model: Any, pairs: Sequence[Pair], weights: Mapping[str, Tensor] | None = None) -> Tensor:
    """Return the (tokens, vocabulary) logits that predict the answers. `weights` stand in for the model's own."""
    width, device = max(map(_count_tokens, pairs)), model.get_input_embeddings().weight.device
    ids = torch.tensor([[*prompt, *answer[:-1], *[0] * width][:width] for prompt, answer in pairs], device=device)
    positions = torch.arange(width, device=device)
    mask = positions < torch.tensor([[_count_tokens(pair)] for pair in pairs], device=device)
    predicts = mask & (positions >= torch.tensor([[len(prompt) - 1] for prompt, _ in pairs], device=device))

    def pick_states(_: Any, arguments: tuple[Tensor, ...]) -> tuple[Tensor] | None:
        """Logits of the prompts would be most of the memory."""
        states = arguments[0]
        return (states[predicts.to(states.device)][None],) if states.shape[:-1] == predicts.shape else None

    inputs = {"input_ids": ids, "attention_mask": mask.long(), "use_cache": False}
    with model.get_output_embeddings().register_forward_pre_hook(pick_states):
        output = model(**inputs) if weights is None else functional_call(model, dict(weights), kwargs=inputs)
    logits = getattr(output, "logits", None)
    shape = logits.shape[:-1] if isinstance(logits, Tensor) else None
    if logits is None or shape not in (predicts.shape, (1, int(predicts.sum()))):
        cure = "turn the trainer's fused loss off (in unsloth: UNSLOTH_RETURN_LOGITS=1)"
        raise UserError(f"AnchorCallback: {type(model).__name__} returns no logits for its tokens; {cure}")
    return logits[predicts.to(logits.device)] if shape == predicts.shape else logits[0]


def weigh_tokens(pairs: Sequence[Pair], step: Sequence[Pair], first_token_share: float) -> Tensor:
    """Return a weight for each answer token of `pairs`, which are some of the anchors of a `step`. Over the step, the
    weighted mean is the plain one plus `first_token_share` times the mean of the first tokens."""
    further = first_token_share * sum(len(answer) for _, answer in step) / len(step)
    return torch.tensor([1.0 if place else 1.0 + further for _, answer in pairs for place in range(len(answer))])


def measure_divergence(model: Any, initial: Mapping[str, Tensor], pairs: Sequence[Pair]) -> Tensor:
    """Return the KL divergence in nats at each of the answers' tokens. `initial`: the weights before training."""
    with torch.no_grad(), in_mode(model, training=False):
        before = predict_answers(model, pairs, initial).float().log_softmax(-1)
    now = predict_answers(model, pairs).float().log_softmax(-1)
    return torch.where(before.isneginf(), 0, before.exp() * (before - now)).sum(-1)
