"""Readings of a model in training. None takes a random number of the run's."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from inspect import signature
from statistics import median
from typing import Any

import torch
from torch import Tensor

from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.errors import UserError
from refinery.models.local import fast_paths
from refinery.models.local.head import causal_model, head_of
from refinery.models.local.packing import Pair
from refinery.models.local.reasoning import decode_reply
from refinery.models.replies import without_thinking
from refinery.models.tokens import context_of
from trainers import processes
from trainers.data import Row, prepare, prompt_ids, spread
from trainers.job import Run, learnt
from trainers.params import DRIFT_ROWS, DRIFT_TOKENS
from trainers.sft.trainer import states_unpadded
from trainers.steering.marks import Marker
from trainers.steering.pace import SCORED_ROWS, TASK_TOKENS, TaskFit
from trainers.teachers import evaluating
from trainers.watch.base_model import in_compute_dtype, sample

PASS_ROWS = 16


@dataclass(frozen=True)
class DriftReference:
    """The base model's greedy answers to general prompts. With its log-probabilities on the host, the model itself need
    not be kept."""

    pairs: list[Pair]
    logprobs: list[Tensor]
    """(tokens, vocabulary) for each answer."""


@torch.no_grad()
def record_reference(base: Any, run: Run) -> DriftReference:
    outcomes = read_source(SourceSpec(shipped=run.job.params.drift_prompts or "general_prompts"))[-DRIFT_ROWS:]
    examples = [outcome.example for outcome in outcomes if outcome.example]
    prompts = prompt_ids(examples, run.tokenizer, max_length=context_of(base.config) or 1 << 30)
    # memory is planned for max_length; the shorter half is read in any case
    longest = max(run.job.params.max_length - DRIFT_TOKENS, median(map(len, prompts)))
    prompts = [prompt for prompt in prompts if len(prompt) <= longest]
    answers = processes.shared(partial(sample, base, run.tokenizer, prompts, DRIFT_TOKENS, "drift", temperature=0))
    pairs = [(prompt, answer) for prompt, answer in zip(prompts, answers, strict=True) if answer]
    return DriftReference(pairs, [logprobs.cpu() for logprobs in _predict_answers(base, pairs)])


@torch.no_grad()
def measure_drift(model: Any, reference: DriftReference) -> float:
    """Return KL(base || model) in nats, as a mean over the tokens of the base's answers."""
    total = 0.0
    for now, before in zip(_predict_answers(model, reference.pairs), reference.logprobs, strict=True):
        width = min(now.shape[1], before.shape[1])  # another trainer may have resized the embeddings
        now, before = now[:, :width], before[:, :width].to(now.device)
        total += float(torch.where(before.isneginf(), 0, before.exp() * (before - now)).sum())
    return abs(total) / sum(map(len, reference.logprobs))  # rounding leaves equal models on either side of 0


@torch.no_grad()
def measure_fit(model: Any, rows: Sequence[Row]) -> TaskFit:
    # a document has no prompt, and nothing predicts its first token
    rows = [row if row.prompt else replace(row, prompt=row.answer[:1], answer=row.answer[1:]) for row in rows]
    pairs = [(row.prompt, row.answer[:TASK_TOKENS]) for row in rows]
    loss, exact = 0.0, 0
    for logprobs, (_, answer) in zip(_predict_answers(model, pairs), pairs, strict=True):
        targets = torch.tensor(answer, device=logprobs.device)
        loss -= float(logprobs.gather(1, targets[:, None]).sum())
        exact += bool((logprobs.argmax(1) == targets).all())
    return TaskFit(loss / sum(len(answer) for _, answer in pairs), exact / len(pairs), len(pairs))


class ScoredRows:
    """The rows whose generated answers tell when a run ends: validation rows, or without any, training rows."""

    def __init__(self, run: Run):
        self.run, job = run, run.job
        self.split, rows = "training", spread(run.prepared.rows, SCORED_ROWS)
        with suppress(UserError):  # there are none, or all are too long
            some = spread(job.validation, SCORED_ROWS)
            rows = prepare(some, run.tokenizer, max_length=job.params.max_length, answered=False).rows
            self.split = "validation"
        by_id = {each.id: each for each in (job.validation if self.split == "validation" else learnt(job))}
        examples, self.prompts = [by_id[row.id] for row in rows], [row.generation_prompt for row in rows]
        references = [without_thinking(each.answer).strip() for each in examples]
        self.marker = Marker(job.params.end_by, [each.question for each in examples], references)

    def count_right(self, trainer: Any) -> int:
        """Of greedy answers."""
        run, model = self.run, trainer.accelerator.unwrap_model(trainer.model)
        limit, at_once = run.job.params.max_completion_length, run.job.params.batch_size * run.job.params.rollouts
        at_once = SCORED_ROWS if model.device.type == "cpu" else at_once  # a card's memory is planned for the rollouts
        with in_compute_dtype(trainer, model):
            answers = sample(model, run.tokenizer, self.prompts, limit, "score", at_once, temperature=0)
        texts = (decode_reply(run.tokenizer, ids).strip() for ids in answers)
        marks = self.marker.mark([without_thinking(text, run.prepared.ending.thinks_first).strip() for text in texts])
        return sum(map(bool, marks))


def _predict_answers(model: Any, pairs: Sequence[Pair]) -> Iterator[Tensor]:
    """Yield each answer's (tokens, vocabulary) log-probabilities. Sharded weights are whole only within the model's own
    forward pass, which all processes must then run."""
    device = next(model.parameters()).device
    unpadded = processes.count() == 1 and device.type == "cpu" and fast_paths.allows(model, "chunked_logits")
    with evaluating(model):
        for start in range(0, len(pairs), PASS_ROWS):
            batch = pairs[start : start + PASS_ROWS]
            for logits in _logits_together(model, batch) if unpadded else _logits_by_row(model, batch, device):
                yield logits.float().log_softmax(-1)


def _logits_together(model: Any, pairs: Sequence[Pair]) -> Iterator[Tensor]:
    lengths = [len(answer) for _, answer in pairs]
    hidden = states_unpadded(model, pairs).split(lengths)
    head, rows = head_of(model), TASK_TOKENS // max(lengths)  # each product reads the whole head
    for start in range(0, len(pairs), rows):
        with torch.autocast("cpu", enabled=False):  # rounded logits would read as drift
            logits = head.cap(head.project(torch.cat(hidden[start : start + rows])))
        yield from logits.split(lengths[start : start + rows])


def _logits_by_row(model: Any, pairs: Sequence[Pair], device: torch.device) -> Iterator[Tensor]:
    for prompt, answer in pairs:
        ids = torch.tensor([[*prompt, *answer[:-1]]], device=device)
        kept = {"logits_to_keep": len(answer)} if _keeps_logits(model) else {}
        yield model(input_ids=ids, use_cache=False, **kept).logits[0, -len(answer) :]


def _keeps_logits(model: Any) -> bool:
    inner = causal_model(getattr(model, "module", model))
    return "logits_to_keep" in signature(type(inner).forward).parameters
