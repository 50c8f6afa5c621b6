"""The model before training: its samples and its next-token distributions.

Sampling uses the counter-based noise of refinery/models/local/decoding.py, so it does not touch the training RNG and
gives the same samples after an interruption.
"""

from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any

import torch
from torch import Tensor

from refinery.errors import UserError
from refinery.models.interface import Sampling
from refinery.models.local import decoding
from refinery.models.local.head import Head, check_head
from refinery.models.local.packing import Pair
from refinery.models.tokens import context_of, end_tokens
from refinery.records import digest
from trainers.data import prompt_ids
from trainers.job import Run
from trainers.losses.chunked import by_chunks
from trainers.losses.targets import token_kl
from trainers.teachers import Teacher, evaluating
from trainers.weights.casting import temporarily_cast

BATCH = 32
"""Answers generated per batch."""


def original(run: Run) -> Teacher:
    """Return the model before training. Raises UserError if its kind of output head is not supported."""
    first = run.prepared.rows[0]
    check_head(run.model, first.prompt + first.answer)
    return Teacher.before(run)


def sample(
    model: Any, tokenizer: Any, prompts: Sequence[list[int]], limit: int, name: str, at_once: int = BATCH, **how: Any
) -> list[list[int]]:
    """Sample one answer of at most `limit` tokens per prompt, with the end token if it finished. `name` seeds the
    noise: the same name and prompt give the same numbers. `how`: fields of refinery.models.interface.Sampling; the
    default temperature is 1."""
    context = context_of(model.config) or 1 << 30
    rows = []
    for index, prompt in enumerate(prompts):
        own = min(limit, context - len(prompt))
        if own < 1:
            raise UserError(f"a prompt of {len(prompt)} tokens leaves no room in the context of {context}")
        noise, sampling = decoding.noise(digest([name, index, prompt]), own), Sampling(**{"temperature": 1.0, **how})
        rows.append(decoding.Row(index, list(prompt), sampling, own, noise, 0))
    with evaluating(model):
        for start in range(0, len(rows), at_once):
            decoding.decode(model, tokenizer, rows[start : start + at_once])
    return [row.tokens + row.end for row in rows]


def in_compute_dtype(trainer: Any, model: Any) -> AbstractContextManager[None]:
    """For generating: autocast would cast every weight and the whole cache again for each token."""
    dtype = torch.bfloat16 if trainer.args.bf16 else torch.float16 if trainer.args.fp16 else None
    return temporarily_cast(model, dtype) if dtype else nullcontext()


def sample_rollouts(trainer: Any, model: Any, prompts: Sequence[list[int]], at_once: int) -> list[list[int]]:
    """Sample as a TRL trainer's `generation_config` says. The rollouts do not depend on `at_once`."""
    config = trainer.generation_config
    name = f"rollouts/{trainer.args.seed}/{trainer.state.global_step}/{trainer.accelerator.process_index}"
    how = {each: getattr(config, each) for each in ("temperature", "top_k", "top_p")}
    with in_compute_dtype(trainer, model):
        return sample(model, trainer._tokenizer, prompts, config.max_new_tokens, name, at_once, **how)


def ended(model: Any, tokenizer: Any, answers: Sequence[list[int]]) -> list[bool]:
    """Return for each answer whether it finished with an end token."""
    ends = end_tokens(model, tokenizer)
    return [bool(ids) and ids[-1] in ends for ids in answers]


def own_answers(run: Run, prompts: Sequence[list[int]], limit: int) -> list[Pair]:
    """Pair the prompts with the model's sampled answers. Call it before the run's model is trained."""
    answers = sample(run.model, run.tokenizer, prompts, limit, f"before/{run.job.seed}")
    return [(prompt, answer) for prompt, answer in zip(prompts, answers, strict=True) if answer]


def general_prompts(run: Run, count: int) -> list[list[int]]:
    """Return `count` prompts from the rows that `prompts` names, chosen by the digest of seed and row so that appending
    rows changes few."""
    examples = sorted(run.job.extra["prompts"], key=lambda example: digest([run.job.seed, example.id]))
    return prompt_ids(examples[:count], run.tokenizer, max_length=run.job.params.max_length)


@torch.no_grad()
def both_kl(hidden: Tensor, head: Head, before: Tensor, head_before: Head) -> tuple[Tensor, Tensor]:
    """(N,) KL(before || now) and KL(now || before), without gradients."""
    frozen = head_before.frozen(before.dtype)

    def per_chunk(logits: Tensor, rows: slice) -> tuple[Tensor, ...]:
        return token_kl(logits, frozen.cap(frozen.project(before[rows])))

    forward, reverse = by_chunks(hidden, head, per_chunk)
    return forward, reverse
