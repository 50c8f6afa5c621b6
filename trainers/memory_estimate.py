"""Estimate a training run's peak memory by formula, from the model's configuration and the longest row.

    weights       4 bytes (full fine-tuning, in float32) or 2 (under LoRA in bfloat16; with `bits`, linear layers take
                  0.52 or 1), and again for a frozen teacher or the reference of a KL penalty; 4 per trained weight for
                  an EMA teacher, unless it is offloaded
    training      12 bytes per trained weight: its gradient and the two moments of AdamW, in float32; 6 if the
                  moments are in 8 bits, except for embeddings, and 4 if they can be paged out
    method        what a method keeps besides: a copy for l2sp, a copy and the Fisher diagonal for ewc
    activations   rows x tokens x layers x what a layer saves for the backward pass, for the longest row and
                  full-length rollouts; with gradient_checkpointing one hidden state per layer plus one layer and its
                  gradients. Rows that are packed, or that a CPU computes without padding
                  (refinery/models/local/passes.py), count at their actual length. A teacher's pass needs no gradients
                  and holds one layer at a time; it counts only where that is more than the student's
    buffers       autocast's bfloat16 copy of each float32 weight, a chunk of logits, the head's gradient before it is
                  accumulated, the KV cache of rollouts, DDP's buckets or the layers that FSDP has gathered

The first three are exact. The others are checked on a simulated GPU (tests/gpu/), and leave out the CUDA context,
kernels' workspaces and fragmentation.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from statistics import fmean, pstdev
from typing import Any

from refinery.errors import UserError
from refinery.models.loading import skeleton, tokenizer_of
from refinery.models.local.devices import Machine
from refinery.models.quiet import quiet
from refinery.models.tokens import context_of, switch
from refinery.models.weights import why
from refinery.spec import catalog
from trainers.distill.params import BalancedParams, DistillParams, OtherModel
from trainers.job import Course, TrainJob
from trainers.params import TrainParams
from trainers.weights.lora import adapted_shapes

GENERAL_PROMPT = 64
"""Tokens assumed for a general prompt with its chat template."""
GRADIENT = 4
MOMENTS = {"adamw": 8, "adamw_8bit": 2, "paged_adamw_8bit": 0}
HELD = {4: 0.5 + 1 / 64 + 1 / 64 / 64, 8: 1.0}
"""Bytes per weight, by bit width. 4 bits add one byte per 64 weights, and 4 bytes per 256 of those blocks."""
TILE = 32768
"""Logits per token that TRL computes at a time."""
LOGIT = 20
"""Bytes per logit of a chunk: the product, and float32 temporaries of softmax and its gradient."""


@dataclass(frozen=True)
class Footprint:
    """Bytes."""

    weights: int
    training: int
    method: int
    activations: int
    buffers: int = 0

    @property
    def resident(self) -> int:
        """What no batch size changes."""
        return self.weights + self.training + self.method

    @property
    def total(self) -> int:
        return self.resident + self.activations + self.buffers


@dataclass(frozen=True)
class Dimensions:
    """A language model's sizes; where its layers differ, the largest."""

    layers: int
    hidden: int
    inner: int
    """Width of the MLP, or of the experts that a token passes through."""
    key_value: int
    """Width of a token's keys in one layer."""
    vocabulary: int
    context: int | None

    @classmethod
    def of(cls, model: Any) -> "Dimensions":
        config = model.config.get_text_config()
        per_layer = list(config.per_layer_config) if getattr(config, "is_heterogeneous", False) else [config]

        def largest(name: str) -> int:
            values = (getattr(each, name, None) or 0 for each in per_layer)
            return max(max(value) if isinstance(value, list | tuple) else value for value in values)

        vocabulary, hidden = model.get_output_embeddings().weight.shape
        inner, heads = largest("intermediate_size") or 4 * hidden, largest("num_attention_heads") or 1
        if active := largest("num_experts_per_tok"):
            inner = active * ((largest("moe_intermediate_size") or inner) + hidden)
        key_value = (largest("head_dim") or hidden // heads) * (largest("num_key_value_heads") or heads)
        return cls(largest("num_hidden_layers") or 1, hidden, inner, key_value, vocabulary, context_of(model.config))


def load_shapes(
    model: str, revision: str | None, trust_remote_code: bool, switches: Mapping[str, Any]
) -> tuple[Any, Any]:
    """Return (tokenizer with the chat template's `switches`, skeleton). Raises UserError if either cannot be loaded."""
    try:
        with quiet():
            tokenizer = tokenizer_of(model, revision=revision, trust_remote_code=trust_remote_code)
            shapes = skeleton(model, revision, trust_remote_code)
    except (OSError, ValueError, KeyError) as error:
        raise UserError(f"model {model}: {why(model, revision, error)}") from error
    switch(tokenizer, switches, f"model {model}")
    return tokenizer, shapes


def footprint(job: TrainJob, course: Course, model: Any, on_gpu: bool) -> Footprint:
    """Estimate the memory on one CUDA card with bfloat16, or on a CPU. `model`: from `skeleton`."""
    return estimate_training(job, course, model, Machine("cuda" if on_gpu else "cpu", 0))


def estimate_training(
    job: TrainJob, course: Course, model: Any, machine: Machine, *, sharded: bool = False
) -> Footprint:
    """Estimate the memory on each of the machine's devices. `model`: from `skeleton`. `sharded`: FSDP, not DDP."""
    params, method, sizes = job.params, catalog.method(job.method), Dimensions.of(model)
    narrow = params.dtype == "bfloat16" or (params.dtype == "auto" and machine.auto_is_bfloat16)
    weights = sum(weight.numel() for weight in model.parameters())
    adapted = [] if params.lora is None else adapted_shapes(model, params.lora.layers)
    trained = weights if params.lora is None else params.lora.rank * sum(sum(shape) for shape in adapted)
    width = 2 if params.lora is not None and narrow and machine.auto_is_bfloat16 else 4
    student = weights * width
    if params.bits:
        student -= int(sum(rows * columns for rows, columns in _linear(model)) * (width - HELD[params.bits]))
    copies = method.COPIES
    pulled = weights if params.lora is None else sum(rows * columns for rows, columns in adapted)
    if copies and params.lora is not None:
        copies -= 1  # adapters start at zero, so no copy is needed
    shards, head = machine.count if sharded else 1, model.get_output_embeddings().weight.numel()
    asked = "teacher_prompt" in type(params).model_fields or bool(method.TEACHER)
    rewarded = bool(getattr(params, "beta", 0)) and hasattr(params, "num_generations")
    casts = 2 * trained if narrow else 0
    match getattr(params, "teacher", "frozen"):
        case _ if job.teacher_server is not None:
            teacher = 0
        case OtherModel(model=other, revision=revision):
            teacher = (2 if narrow else 4) * _count_weights(other, revision)
        case "ema" if machine.device != "cpu" and params.teacher_offload:
            teacher = 2 * 4 * head  # its head, and one tensor in transit
        case "ema":
            teacher = 4 * trained // shards
        case _ if params.init and job.method == "lwf":  # it loads the spec's model, quantised alike
            teacher = student if params.bits else weights * (2 if narrow else 4)
        case _ if params.lora is None and (job.method == "dpo" or rewarded):  # TRL's reference is in float32
            teacher, casts = 4 * weights // shards, 2 * casts
        case "frozen" if params.lora is None and asked:  # never sharded
            teacher = weights * (2 if narrow else 4)
        case _:
            teacher = 0
    rows = math.gcd(params.batch_size // machine.count, params.micro_batch_size or 0)
    tokens, teacher_tokens = _tokens(params, course, rows, sizes.context, weights if machine.device == "cpu" else 0)
    layers, layer = sizes.layers, _layer_bytes(sizes, narrow=narrow)
    saved = 4 * layers * sizes.hidden + 3 * layer // 2 if params.gradient_checkpointing else layers * layer
    activations = max(tokens * saved, teacher_tokens * layer)

    buffers = casts + _logits(params, tokens, sizes.vocabulary, machine)
    if params.lora is None:
        buffers += 2 * GRADIENT * head
    else:  # a layer is dequantised, or peft adds an adapter to a copy of the experts' weights
        experts = width * sum(weight.numel() for weight in model.parameters() if weight.dim() == 3)
        buffers += 3 * experts // layers + (0 if params.gradient_checkpointing else experts)
        buffers += 2 * 4 * max(map(math.prod, _linear(model)), default=0) if params.bits else 0
    if sharded:  # embeddings, head and two layers are whole at a time, and so are their gradients
        buffers += 2 * 4 * (2 * head + 2 * weights // layers) - casts
    elif machine.count > 1:
        buffers += GRADIENT * trained
    generation = casts // shards + _generation(params, course, sizes, machine.count, narrow=narrow)
    buffers = max(buffers, generation - activations - GRADIENT * trained // shards)  # gradients are freed by then
    return Footprint(
        (student + (0 if params.lora is None else 4 * trained)) // shards + teacher,
        _training(params, trained, model) // shards,
        4 * copies * pulled,
        activations,
        buffers,
    )


def estimate_inference(model: Any, rows: int, tokens: int, *, narrow: bool) -> Footprint:
    """Estimate the memory to generate or score `rows` of `tokens` each. `model`: from `skeleton`."""
    weights = (2 if narrow else 4) * sum(weight.numel() for weight in model.parameters())
    return Footprint(weights, 0, 0, _decoding(Dimensions.of(model), rows, tokens, tokens, narrow=narrow))


@lru_cache(maxsize=8)
def _count_weights(teacher: str, revision: str | None) -> int:
    return int(load_shapes(teacher, revision, False, {})[1].num_parameters())


def _layer_bytes(sizes: Dimensions, *, narrow: bool) -> int:
    """What one layer saves per token for the backward pass. Norms compute in float32, and under autocast each linear
    layer keeps its own copy of its input."""
    return 36 * sizes.hidden + 8 * sizes.inner if narrow else 40 * sizes.hidden + 16 * sizes.inner


def _logits(params: TrainParams, tokens: int, vocabulary: int, machine: Machine) -> int:
    """Bytes of the larger of two chunks: that of trainers/losses/chunked.py, and on a GPU TRL's tile, whose buffer has
    its full width whatever the vocabulary."""
    ours = LOGIT * min(tokens, 256) * vocabulary
    if machine.device == "cpu" or isinstance(params, DistillParams):
        return ours
    tile = min(tokens, 4096) * ((2 if machine.auto_is_bfloat16 else 4) * TILE + LOGIT * min(vocabulary, TILE))
    return max(ours, tile)


def _generation(params: Any, course: Course, sizes: Dimensions, processes: int, *, narrow: bool) -> int:
    """Bytes to sample the rollouts of a step, which are generated together whatever the micro-batch."""
    if isinstance(params, DistillParams):
        samples = (
            params.rollouts if params.rollout_source != "stored" and params.rollout_engine == "transformers" else 0
        )
    else:
        samples = getattr(params, "num_generations", 0) * getattr(params, "steps_per_generation", 1)
    if not samples:
        return 0
    prompt = max(len(row.prompt) for row in course.prepared.rows)
    tokens = _within(sizes.context, prompt + params.max_completion_length)
    return _decoding(sizes, params.batch_size // processes * samples, prompt, tokens, narrow=narrow)


def _decoding(sizes: Dimensions, rows: int, prompt: int, tokens: int, *, narrow: bool) -> int:
    """Bytes of the KV cache (twice, since it is copied as it grows), one layer on the prompts, and sampling."""
    cache = 2 * sizes.layers * sizes.key_value * (2 if narrow else 4)
    return rows * (2 * tokens * cache + prompt * _layer_bytes(sizes, narrow=narrow) + 2 * LOGIT * sizes.vocabulary)


def _training(params: TrainParams, trained: int, model: Any) -> int:
    """Gradients and moments."""
    found = trained * (GRADIENT + MOMENTS[params.optimizer])
    if params.optimizer == "adamw_8bit" and params.lora is None:
        found += model.get_input_embeddings().weight.numel() * (MOMENTS["adamw"] - MOMENTS["adamw_8bit"])
    return found


def _linear(model: Any) -> list[tuple[int, int]]:
    """Return the shapes of the layers that `bits` quantises: all linear ones except the head."""
    import torch

    head = model.get_output_embeddings()
    layers = (each for each in model.modules() if isinstance(each, torch.nn.Linear) and each is not head)
    return [(layer.out_features, layer.in_features) for layer in layers]


def _tokens(params: Any, course: Course, rows: int, context: int | None, on_cpu: int) -> tuple[int, int]:
    """Return the tokens of the student's and the teacher's pass over `rows` rows. `on_cpu`: the model's parameter count
    when training on a CPU, else 0."""
    every = course.prepared.rows
    tokens = learnt = _batch([row.tokens for row in every], rows, on_cpu, params.packing)
    if every[0].rejected:  # both answers are padded to the longest of either
        tokens = 2 * rows * max(len(row.prompt) + max(len(row.answer), len(row.rejected)) for row in every)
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
    return tokens, taught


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
