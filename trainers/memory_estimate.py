"""Estimate a training run's memory by formula, from the model's configuration and the longest row.

    weights       4 bytes (full fine-tuning, in float32) or 2 (under LoRA in bfloat16; with `bits`, linear layers take
                  0.52 or 1), and again for a frozen teacher or the reference of a KL penalty; 4 per trained weight for
                  an EMA teacher, unless it is offloaded
    training      12 bytes per trained weight: its gradient and the two moments of AdamW, in float32; 6 if the
                  moments are in 8 bits, except for embeddings, and 4 if they can be paged out
    method        what a method keeps besides: a copy for l2sp, a copy and the Fisher diagonal for ewc
    activations   rows x tokens x layers x (16 hidden + 2 inner) x bytes of the compute dtype, for the longest row and
                  full-length rollouts; with gradient_checkpointing one hidden state per layer plus one full layer. Rows
                  that are packed, or that a CPU computes without padding (refinery/models/local/passes.py),
                  count at their actual length. A teacher's pass needs no gradients and holds one layer at a time; it
                  counts only where that is more than the student's

Activations are the roughest part: they exclude attention kernels, generation caches and fragmentation.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean, pstdev
from typing import Any

from refinery.spec.catalog import METHODS, module
from trainers.distill.params import BalancedParams, DistillParams, OtherModel
from trainers.job import Course, TrainJob
from trainers.params import TrainParams

GENERAL_PROMPT = 64
"""Tokens assumed for a general prompt with its chat template."""
GRADIENT = 4
MOMENTS = {"adamw": 8, "adamw_8bit": 2, "paged_adamw_8bit": 0}
HELD = {4: 0.5 + 1 / 64 + 1 / 64 / 64, 8: 1.0}
"""Bytes per weight, by bit width. 4 bits add one byte per 64 weights, and 4 bytes per 256 of those blocks."""


@dataclass(frozen=True)
class Footprint:
    """Bytes."""

    weights: int
    training: int
    method: int
    activations: int

    @property
    def total(self) -> int:
        return self.weights + self.training + self.method + self.activations


def skeleton(model: str, revision: str | None, trust_remote_code: bool) -> Any:
    """The model without weights: its configuration and the shapes of its parameters."""
    import torch
    from transformers import AutoConfig, AutoModelForCausalLM

    from refinery.models.transformers import resolve

    config = AutoConfig.from_pretrained(resolve(model), revision=revision, trust_remote_code=trust_remote_code)
    with torch.device("meta"):
        return AutoModelForCausalLM.from_config(config, trust_remote_code=trust_remote_code)


def footprint(job: TrainJob, course: Course, model: Any, on_gpu: bool) -> Footprint:
    """Estimate one process's memory; with several, each needs this for its share of the micro-batch. `model`: from
    `skeleton`."""
    params, method = job.params, module(METHODS, job.method)
    narrow = params.dtype == "bfloat16" or (params.dtype == "auto" and on_gpu)
    sizes = {name: weight.numel() for name, weight in model.named_parameters()}
    weights = sum(sizes.values())
    adapted = [] if params.lora is None else _linear(model, params.lora.layers)
    trained = weights if params.lora is None else params.lora.rank * sum(sum(shape) for shape in adapted)
    width = 2 if params.lora is not None and narrow and params.dtype != "float32" else 4
    own = weights * width
    if params.bits:
        own -= int(sum(rows * columns for rows, columns in _linear(model)) * (width - HELD[params.bits]))
    copies = getattr(method, "COPIES", 0)
    pulled = weights if params.lora is None else sum(rows * columns for rows, columns in adapted)
    if copies and params.lora is not None:
        copies -= 1  # adapters start at zero, so no copy is needed
    asked = "teacher_prompt" in type(params).model_fields or hasattr(method, "TEACHER")
    teacher = params.lora is None and (asked or bool(getattr(params, "beta", 0) and hasattr(params, "num_generations")))
    match getattr(params, "teacher", "frozen"):
        case _ if job.teacher_server is not None:
            frozen = 0
        case OtherModel(model=other, revision=revision):
            frozen = (2 if narrow else 4) * skeleton(other, revision, False).num_parameters()
        case "ema" if on_gpu and params.teacher_offload:
            frozen = 2 * 4 * model.get_output_embeddings().weight.numel()  # its head, and one tensor in transit
        case "ema":
            frozen = 4 * trained
        case _ if params.init and hasattr(method, "TEACHER"):  # lwf loads the spec's model, quantised alike
            frozen = own if params.bits else weights * (2 if narrow else 4)
        case "live":
            frozen = 0
        case _:
            frozen = weights * (2 if narrow else 4) if teacher else 0
    return Footprint(
        own + (0 if params.lora is None else trained * 4) + frozen,
        _training(params, trained, model),
        4 * copies * pulled,
        _activations(job, course, model.config.get_text_config(), 2 if narrow else 4, 0 if on_gpu else weights),
    )


def _training(params: TrainParams, trained: int, model: Any) -> int:
    """Gradients and moments."""
    found = trained * (GRADIENT + MOMENTS[params.optimizer])
    if params.optimizer == "adamw_8bit" and params.lora is None:
        found += model.get_input_embeddings().weight.numel() * (MOMENTS["adamw"] - MOMENTS["adamw_8bit"])
    return found


def _linear(model: Any, layers: Sequence[str] | None = None) -> list[tuple[int, int]]:
    """Return the shapes of all linear layers except the head, or of those named in `layers`."""
    import torch

    head = model.get_output_embeddings()
    return [
        (module.out_features, module.in_features)
        for name, module in model.named_modules()
        if isinstance(module, torch.nn.Linear)
        and module is not head
        and (layers is None or name.rpartition(".")[2] in layers)
    ]


def _activations(job: TrainJob, course: Course, config: Any, width: int, on_cpu: int) -> int:
    """`on_cpu`: the model's parameter count when training on a CPU, else 0."""
    params, every = job.params, course.prepared.rows
    rows = params.micro_batch_size or params.batch_size
    context = getattr(config, "max_position_embeddings", None)
    tokens = learnt = _batch([row.tokens for row in every], rows, on_cpu, params.packing)
    taught = 0
    if isinstance(params, DistillParams):
        own = [_rolled_out(params, len(row.prompt), len(row.answer), context) for row in every]
        shown = [_rolled_out(params, len(row.teacher_prompt), len(row.answer), context) for row in every]
        tokens, taught = _batch(own, rows, on_cpu), _batch(shown, rows, on_cpu)
        if isinstance(params, BalancedParams):
            tokens += learnt
        elif params.SUPERVISED:  # one phase after the other
            tokens = max(tokens, learnt)
    elif hasattr(params, "kl_rows"):  # lwf's general rows, spread over the micro-batches
        general = math.ceil((params.kl_rows or params.batch_size) * rows / params.batch_size)
        tokens += general * _within(context, GENERAL_PROMPT + params.max_completion_length)
    elif several := getattr(params, "num_generations", None):  # rollouts of every row, and their length
        asked = max(max(len(row.prompt), len(row.teacher_prompt)) for row in every)
        tokens = (params.rollouts_per_pass or rows * several) * _within(context, asked + params.max_completion_length)
    hidden, layers = config.hidden_size, config.num_hidden_layers
    inner = getattr(config, "intermediate_size", None) or 4 * hidden
    layer = 16 * hidden + 2 * inner
    kept = layers * hidden + layer if params.gradient_checkpointing else layers * layer
    return int(max(tokens * kept, taught * layer) * width)


def _batch(lengths: Sequence[int], rows: int, on_cpu: int, packed: bool = False) -> int:
    """Tokens of a batch of `rows` rows, padded to the longest. Without padding, a count that few batches exceed: the
    mean plus two standard deviations."""
    from refinery.models.local.passes import WORK

    padded = rows * max(lengths)
    if not packed and padded * on_cpu < WORK:
        return padded
    return min(padded, round(rows * fmean(lengths) + 2 * pstdev(lengths) * rows**0.5))


def _rolled_out(params: DistillParams, prompt: int, answer: int, context: int | None) -> int:
    """Tokens of one row's rollouts, each with the prompt."""
    if params.rollout_source == "stored":
        return prompt + answer
    drawn = params.rollouts * _within(context, prompt + params.max_completion_length)
    return drawn if params.on_policy == 1 else max(drawn, prompt + answer)


def _within(context: int | None, tokens: int) -> int:
    return min(tokens, context or tokens)
