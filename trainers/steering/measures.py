"""Two readings of a model in training. Each takes forward passes alone, and no random number of the run's."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from inspect import signature
from statistics import median
from typing import Any

import torch
from torch import Tensor

from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.models.local import fast_paths
from refinery.models.local.head import causal_model, head_of
from refinery.models.local.packing import Pair
from refinery.models.tokens import context_of
from trainers import processes
from trainers.data import Row, prompt_ids
from trainers.job import Run
from trainers.params import DRIFT_ROWS, DRIFT_TOKENS
from trainers.sft.trainer import states_unpadded
from trainers.steering.pace import TASK_TOKENS, TaskFit
from trainers.teachers import evaluating
from trainers.watch.base_model import sample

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
