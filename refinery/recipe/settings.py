"""Training settings for a model, its rows and this machine. Downloads the model's small files, and no weights."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.lab import MODELS
from refinery.models import weights
from refinery.models.loading import tokenizer_of
from refinery.models.local.devices import Machine, find_machine, format_bytes
from refinery.models.quiet import quiet
from refinery.models.replies import THOUGHTS
from refinery.models.tokens import context_of, switch
from refinery.recipe.rows import Rows
from refinery.records import Example
from refinery.versions import needed_by
from trainers import data, fitting
from trainers.fitting import Workload
from trainers.job import TrainJob, course
from trainers.memory_estimate import estimate_inference, skeleton
from trainers.methods import lwf

REFERENCE_SIZE, REFERENCE_RATE, REFERENCE_STEPS = 135e6, 1e-4, 45
"""Measured on SmolLM2-135M-Instruct (docs/results.md). The rate falls with the square root of the size, which gives
the usual 1e-5 to 2e-5 at 7B, and the lab's 1e-3 at 1M."""
LORA_FACTOR, MAX_RATE = 10, 1e-3
"""Adapters take about ten times the rate of full fine-tuning."""
MAX_LENGTH = 8192
REASONING_TOKENS = 1024
"""Added to every token limit for a model that always reasons before it answers."""


@dataclass(frozen=True)
class Settings:
    machine: Machine
    parameters: int
    is_lab: bool
    chat_template_kwargs: dict[str, Any]
    reasons: bool
    """Whether the model may write reasoning before its answers."""
    learning_rate: float
    epochs: float
    batch_size: int
    max_length: int
    memory_savers: dict[str, Any]
    """Parameters that make training fit and change its result: lora, or none."""
    memory: int
    """Estimated bytes of training with them."""
    answer_tokens: int
    """Token limit of an answer to a domain prompt."""
    general_prompts: int
    general_tokens: int
    """Token limit of the model's own answer to a general prompt."""
    generation_batch_size: int

    @property
    def is_slow(self) -> bool:
        """Whether generating text costs much time here."""
        return self.machine.device == "cpu" and not self.is_lab


def choose_learning_rate(parameters: int, *, lora: bool) -> float:
    rate = REFERENCE_RATE * math.sqrt(REFERENCE_SIZE / parameters) * (LORA_FACTOR if lora else 1)
    return float(f"{min(rate, MAX_RATE):.0e}")


def choose_batch_size(rows: int) -> int:
    return 8 if rows < 2000 else 16 if rows < 20_000 else 32


def choose_epochs(rows: Rows, parameters: int) -> float:
    """Enough for a minimum number of steps, which small models need more of. A fact must be seen more often than a
    format, and prose is soon learnt by heart."""
    count = rows.count_in("train")
    slowness = max(1.0, (REFERENCE_SIZE / parameters) ** (1 / 3))
    least = 10 if rows.recall_only else 5 if rows.kind == "facts" else 2 if count < 10_000 else 1
    most = slowness * (3 if rows.kind in ("prose", "numbers") else 10)
    for_steps = min(most, REFERENCE_STEPS * slowness * choose_batch_size(count) / count)
    return max(least, round(2 * for_steps) / 2)


def choose_settings(
    model: str, rows: Rows | None, machine: Machine | None = None, *, repairs: bool = False
) -> Settings:
    """`repairs`: training starts from other weights, with the model beside them as the teacher. Raises UserError if
    the model is not found, is no chat model, or fits this machine in no way."""
    with needed_by("choosing settings"):
        machine = machine or find_machine()
        tokenizer, shapes = _load_shapes(model)
    is_lab, parameters = model in MODELS, shapes.num_parameters()
    examples = (
        [*rows.sample[:500], *rows.longest] if rows else [Example("", [{"role": "user", "content": "?"}], ".", ".")]
    )
    template = tokenizer.get_chat_template()
    plain_rows = not any(THOUGHTS.search(row.answer) for row in examples)
    switches = {"enable_thinking": False} if "enable_thinking" in template and plain_rows else {}
    switch(tokenizer, switches, f"model {model}")
    reasoning = REASONING_TOKENS if plain_rows and not switches and data.Chat(tokenizer).ending.thinks_first else 0

    context = min(context_of(shapes.config) or MAX_LENGTH, MAX_LENGTH)
    tokenised = data.prepare(examples, tokenizer, max_length=context).rows
    answers = sorted(len(row.answer) for row in tokenised)
    least_tokens = {"facts": 32, "numbers": 128}.get(rows.kind, 16) if rows else 16
    answer_tokens = max(least_tokens, _round_up(1.25 * answers[len(answers) * 95 // 100], 16)) + reasoning
    slow = machine.device == "cpu" and not is_lab
    general_tokens = (96 if slow or is_lab else 256) + reasoning
    longest = max(max(row.tokens, len(row.prompt) + answer_tokens) for row in tokenised)
    max_length = min(context, _round_up(max(longest, 384 + general_tokens), 128))

    batch_size = choose_batch_size(rows.count_in("train")) if rows else 8
    shape = {"batch_size": batch_size, "max_length": max_length, "max_completion_length": general_tokens}
    anchor = {"prompts": "general", "kl_rows": batch_size // (2 if repairs else 4), "init": model if repairs else None}
    params = lwf.Params.model_validate({**shape, **anchor})
    epochs = choose_epochs(rows, parameters) if rows else 1
    # the divergence on a prompt is higher at its second visit than at its first, so longer trainings get more prompts
    is_short = rows is not None and not repairs and rows.count_in("train") * epochs / batch_size < 50
    savers, memory = _fit(model, params, examples, tokenizer, shapes, machine)
    return Settings(
        machine=machine,
        parameters=parameters,
        is_lab=is_lab,
        chat_template_kwargs=switches,
        reasons=not switches and THOUGHTS.search(template) is not None,
        learning_rate=choose_learning_rate(parameters, lora="lora" in savers),
        epochs=epochs,
        batch_size=batch_size,
        max_length=max_length,
        memory_savers=savers,
        memory=memory,
        answer_tokens=min(answer_tokens, context // 2),
        general_prompts=(64 if is_short else 128) if slow else 400,
        general_tokens=general_tokens,
        generation_batch_size=_fit_generation(model, shapes, max_length, machine),
    )


def _round_up(value: float, step: int) -> int:
    return math.ceil(value / step) * step


def _load_shapes(model: str) -> tuple[Any, Any]:
    """Return the tokenizer, and the model without its weights."""
    place = weights.folder(model, fetch=True, weights=False)
    if wrong := weights.no_writer(model):
        raise UserError(f"--model {wrong}")
    try:
        with quiet():
            tokenizer, shapes = tokenizer_of(str(place)), skeleton(str(place), None, False)
    except (OSError, ValueError, KeyError) as error:
        raise UserError(f"model {model}: {weights.why(model, None, error)}") from error
    if not tokenizer.chat_template:
        raise UserError(f"model {model} has no chat template; name an instruction-tuned model (often ...-Instruct)")
    return tokenizer, shapes


def _fit(
    model: str, params: lwf.Params, examples: Sequence[Example], tokenizer: Any, shapes: Any, machine: Machine
) -> tuple[dict[str, Any], int]:
    """Return the first of full fine-tuning, LoRA and (on CUDA) LoRA over 4-bit weights that fits, and the estimated
    bytes. Micro-batch and gradient checkpointing are chosen when training begins, so the spec suits other cards too."""
    job = TrainJob("estimate", "lwf", params, 0, model, examples, "", Path(), "")
    workload = Workload(job, course(job, tokenizer), shapes)
    adapters: list[dict[str, Any]] = [{}, {"lora": True}, *([{"lora": {"bits": 4}}] * (machine.device == "cuda"))]
    for adapter in adapters:
        chosen = fitting.choose_settings(workload.changed(adapter), machine)
        assert chosen is not None
        if fitting.fits(needed := chosen.memory, machine.memory):
            return adapter, needed
    raise UserError(
        f"model {model}: even with LoRA and one row at a time, training needs about {format_bytes(needed)}, "
        f"too much for {machine}; take a smaller model, or shorter rows"
    )


def _fit_generation(model: str, shapes: Any, length: int, machine: Machine) -> int:
    """Return how many rows of `length` tokens fit beside the weights. Raises UserError if not even one does."""
    one = estimate_inference(shapes, 1, length, narrow=machine.auto_is_bfloat16)
    if one.total > machine.memory:
        needs = f"generation and evaluation need about {format_bytes(one.total)}"
        raise UserError(f"model {model}: {needs}, too much for {machine}; take a smaller model")
    return max(1, min(80, int((machine.memory / (1 + fitting.ROOM) - one.weights) / one.activations)))
