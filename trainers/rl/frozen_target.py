"""The frozen model that a rewriter writes for: it scores texts, generates answers and gives yes/no verdicts."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import torch
from torch import Tensor

from refinery.models import tokens
from refinery.models.local.head import Head
from refinery.models.local.packing import Pair, states
from refinery.models.local.reasoning import decode_reply
from refinery.records import Message
from trainers.job import Run
from trainers.losses.chunked import cross_entropy
from trainers.teachers import Teacher
from trainers.watch.base_model import sample

Ids = list[int]


class Target:
    """The weights before training: under LoRA the trained model with its adapter off, else a separate copy.

    `attach` it to the trainer before first use. A text after a prompt is tokenised separately, because joint
    tokenisation could move the boundary between them.
    """

    def __init__(self, run: Run, size: int):
        """`size`: rows per forward pass."""
        self.tokenizer, self.size = run.tokenizer, size
        self.ending = run.prepared.ending
        self.teacher = Teacher.before(run)
        self.trainer: Any = None

    def attach(self, trainer: Any) -> None:
        self.trainer = trainer
        if self.teacher.frozen is not None:
            self.teacher.frozen.to(trainer.accelerator.device)

    @property
    def _student(self) -> Any:
        return self.trainer.accelerator.unwrap_model(self.trainer.model)

    # ---- texts as ids

    def chat(self, messages: list[Message]) -> Ids:
        """Tokenise the chat up to and including the assistant header, plus the template's answer prefix."""
        return [*tokens.prompt_ids(self.tokenizer, messages, {}), *self.words(self.ending.lead)]

    def words(self, text: str) -> Ids:
        """Tokenise the text alone, without special tokens."""
        return tokens.continuation_ids(self.tokenizer, text) if text else []

    # ---- queries

    def mean_log_probs(self, pairs: Sequence[Pair]) -> list[float | None]:
        """(1/|y|) Σ_t log p(y_t | x, y_<t) for each (x, y); None where y is empty."""
        found: list[float | None] = [None] * len(pairs)
        asked = [i for i, (_, text) in enumerate(pairs) if text]
        asked.sort(key=lambda i: len(pairs[i][0]) + len(pairs[i][1]))  # batch similar lengths together
        for start in range(0, len(asked), self.size):
            some = asked[start : start + self.size]
            with self._reading([pairs[i] for i in some]) as (hidden, head, targets):
                values = -cross_entropy(hidden, head, targets)
            for i, own in zip(some, values.split([len(pairs[i][1]) for i in some]), strict=True):
                found[i] = own.cpu().double().mean().item()
        return found

    def next_probs(self, prompts: Sequence[Ids], ids: Sequence[int]) -> list[list[float]]:
        """For each prompt, the probability of each of `ids` as the next token."""
        found: list[list[float]] = []
        for start in range(0, len(prompts), self.size):
            with self._reading([(prompt, [0]) for prompt in prompts[start : start + self.size]]) as (hidden, head, _):
                found += head.cap(head.project(hidden)).cpu().double().softmax(-1)[:, list(ids)].tolist()
        return found

    def vectors(self, texts: Sequence[Ids]) -> Tensor:
        """Return (n, H) unit vectors: each text's mean last hidden state, without a prompt. No text may be empty."""
        found: list[Tensor] = []
        for start in range(0, len(texts), self.size):
            some = texts[start : start + self.size]
            with self._reading([(text[:1], [*text[1:], 0]) for text in some]) as (hidden, _, _):  # a state per token
                found += [own.cpu().double().mean(0) for own in hidden.split([len(text) for text in some])]
        return torch.nn.functional.normalize(torch.stack(found), dim=-1)

    def says(self, prompts: Sequence[Ids], limit: int, seed: int) -> list[str]:
        """One sample at temperature 1 for each prompt, of `limit` tokens at most."""
        with self.teacher.active(self._student) as model, self.trainer.accelerator.autocast():
            found = sample(model, self.tokenizer, prompts, limit, f"target/{seed}")
        return [decode_reply(self.tokenizer, ids).strip() for ids in found]

    @contextmanager
    def _reading(self, pairs: Sequence[Pair]) -> Iterator[tuple[Tensor, Head, Tensor]]:
        """Yield the hidden states that predict each pair's second text, the output head, and that text's tokens."""
        on = self.trainer.accelerator.autocast()
        with torch.no_grad(), self.teacher.active(self._student) as model, on:
            hidden, targets = states(model, pairs, self.tokenizer.pad_token_id)
            yield hidden, self.teacher.head(self._student), targets
