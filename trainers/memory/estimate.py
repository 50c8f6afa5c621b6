"""Estimate a training run's peak memory by formula, from the model's configuration and the longest row.

    weights       4 bytes (full fine-tuning, in float32) or 2 (under LoRA in 16 bits; with `bits`, linear layers take
                  0.52 or 1), and again for a frozen teacher or the reference of a KL penalty; 4 per trained weight for
                  an EMA teacher, unless it is offloaded
    training      12 bytes per trained weight: its gradient and the two moments of AdamW, in float32; 6 if the
                  moments are in 8 bits, except for embeddings, and 4 if they can be paged out
    method        what a method keeps besides: a copy for l2sp, a copy and the Fisher diagonal for ewc, the
                  protected directions for lwf
    activations   rows x tokens x layers x what a layer saves for the backward pass, for the longest row and
                  full-length rollouts; with gradient_checkpointing one hidden state per layer plus one layer and its
                  gradients. Rows that are packed, or that a CPU computes without padding
                  (refinery/models/local/passes.py), count at their actual length. A teacher's pass needs no gradients
                  and holds one layer at a time; it counts only where that is more than the student's. A family
                  without fused attention (Gemma 2, gpt-oss) also saves heads x tokens scores for each token
    buffers       autocast's 16-bit copy of each float32 weight, a chunk of logits, the head's gradient before it is
                  accumulated, the KV cache of rollouts, DDP's buckets or the layers that FSDP has gathered

The first three are exact. The others are checked on a simulated GPU (tests/gpu/), and leave out the CUDA context,
kernels' workspaces and fragmentation.
"""

import math
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

from refinery.models.files.reference import ModelRef
from refinery.models.loading import skeleton as skeleton
from refinery.models.local.devices import Machine
from refinery.models.local.dimensions import Dimensions
from refinery.models.tokens import context_of
from refinery.spec import catalog
from trainers.job import Course, TrainJob
from trainers.memory.use import CUDA_PADDING, Frozen, MemoryUse, MicroBatch
from trainers.params import TrainParams
from trainers.weights.lora import adapted_shapes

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
class _Student:
    """The trained model, as it lies on one device."""

    weights: int
    trained: int
    changed: int
    """Weights of the layers that training changes; with LoRA, more than are `trained`."""
    head: int
    width: int
    """Bytes of a weight that is not quantised."""
    size: int
    """Bytes, without an adapter."""
    narrow: bool
    """Whether it computes in 16 bits."""
    shards: int

    @classmethod
    def of(cls, params: TrainParams, model: Any, machine: Machine, shards: int) -> _Student:
        narrow = machine.resolve_dtype(params.dtype) != "float32"
        weights, head = model.num_parameters(), model.get_output_embeddings().weight.numel()
        if params.lora is None:
            return cls(weights, weights, weights, head, 4, 4 * weights, narrow, shards)
        adapted, width = adapted_shapes(model, params.lora.layers), 2 if narrow else 4
        trained, changed = params.lora.rank * sum(map(sum, adapted)), sum(map(math.prod, adapted))
        return cls(
            weights, trained, changed, head, width, count_weight_bytes(model, width, params.bits), narrow, shards
        )


def count_weight_bytes(model: Any, width: int, bits: int | None = None) -> int:
    """`width`: bytes of a weight that `bits` does not quantise."""
    saved = sum(map(math.prod, _linear(model))) * (width - HELD[bits]) if bits else 0
    return int(model.num_parameters() * width - int(saved))


def declare_memory(job: TrainJob, course: Course, model: Any, machine: Machine) -> MemoryUse:
    """Ask the job's method. A plug-in may also say it with TEACHER and COPIES."""
    from refinery.models.local.passes import WORK

    params, method, step_rows = job.params, catalog.method(job.method), job.params.batch_size // machine.count
    unpadded_from = WORK / model.num_parameters() if machine.device == "cpu" else math.inf
    rows, context = math.gcd(step_rows, params.micro_batch_size or 0), context_of(model.config)
    padding = CUDA_PADDING if machine.auto_is_bfloat16 else 1
    use = params.declare_memory(
        MicroBatch(rows, step_rows, course.prepared.rows, context, course.other_lengths, unpadded_from, padding)
    )
    frozen: Frozen = "" if job.teacher_server else use.frozen or ("start" if method.TEACHER else "")
    return replace(use, frozen=frozen, copies=use.copies or method.COPIES)


def estimate_training(
    job: TrainJob, course: Course, model: Any, machine: Machine, *, sharded: bool = False
) -> Footprint:
    """Estimate the memory on each of the machine's devices. `model`: from `skeleton`. `sharded`: FSDP, not DDP."""
    params, sizes, use = job.params, Dimensions.of(model), declare_memory(job, course, model, machine)
    student = _Student.of(params, model, machine, machine.count if sharded else 1)
    layer, shards, is_lora = _layer_bytes(sizes, narrow=student.narrow), student.shards, params.lora is not None
    layer += _score_bytes(model, max(row.tokens for row in course.prepared.rows) + use.rollout_tokens)
    saved = 4 * sizes.layers * sizes.hidden + 3 * layer // 2 if params.gradient_checkpointing else sizes.layers * layer
    activations = max(use.tokens * saved, use.teacher_tokens * layer)

    casts = 2 * student.trained * student.narrow * (2 if use.frozen == "reference" and not is_lora else 1)
    buffers = _logits(use, sizes.vocabulary, machine, narrow=student.narrow)
    buffers += _weight_buffers(params, model, student, sizes.layers)
    if sharded:  # embeddings, head and two layers are whole at a time, and so are their gradients
        buffers += 2 * 4 * (2 * student.head + 2 * student.weights // sizes.layers)
    else:
        buffers += casts + GRADIENT * student.trained * (machine.count > 1)
    generation = casts // shards + _generation(use, course, sizes, narrow=student.narrow)
    buffers = max(
        buffers, generation - activations - GRADIENT * student.trained // shards
    )  # gradients are freed by then
    widths = [sizes.hidden] * 3 + [sizes.inner]  # the inputs of attention, its output, the MLP and its output
    bases = 4 * sizes.layers * sum(width * min(use.directions, width // 4) for width in widths)
    return Footprint(
        (student.size + 4 * student.trained * is_lora) // shards + _frozen_bytes(use, params, student, machine),
        _training(params, student.trained, model) // shards,
        4 * max(0, use.copies - is_lora) * student.changed + bases,  # adapters start at zero, so they need no copy
        activations,
        buffers,
    )


def _frozen_bytes(use: MemoryUse, params: TrainParams, student: _Student, machine: Machine) -> int:
    width, whole = 2 if student.narrow else 4, student.weights if params.lora is None else 0
    if use.frozen == "other":
        return width * _count_weights(*use.teacher)
    average = 4 * student.trained // student.shards
    return {
        "": 0,
        "start": width * whole,  # never sharded
        "reference": 4 * whole // student.shards,
        "base": student.size if params.bits else width * student.weights,
        "average": average,
        "offloaded average": average if machine.device == "cpu" else 2 * 4 * student.head,  # and one tensor in transit
    }[use.frozen]


def _weight_buffers(params: TrainParams, model: Any, student: _Student, layers: int) -> int:
    """The head's gradient; under LoRA, a dequantised layer, and the copy of the experts' weights that peft adds to."""
    if params.lora is None:
        return 2 * GRADIENT * student.head
    experts = student.width * sum(weight.numel() for weight in model.parameters() if weight.dim() == 3)
    dequantised = 2 * 4 * max(map(math.prod, _linear(model)), default=0) if params.bits else 0
    return 3 * experts // layers + (0 if params.gradient_checkpointing else experts) + dequantised


def estimate_inference(model: Any, rows: int, tokens: int, *, narrow: bool, bits: int | None = None) -> Footprint:
    """Estimate the memory to generate or score `rows` of `tokens` each: the weights, the KV cache and the logits. The
    decoder grows its cache a layer at a time, and halves a batch whose prompts do not fit. `model`: from `skeleton`."""
    sizes, width = Dimensions.of(model), 2 if narrow else 4
    cache = 2 * (sizes.layers + 1) * sizes.key_value * width * tokens
    return Footprint(count_weight_bytes(model, width, bits), 0, 0, rows * (cache + LOGIT * sizes.vocabulary))


@lru_cache(maxsize=8)
def _count_weights(teacher: str, revision: str | None) -> int:
    return int(ModelRef(teacher, revision).load_shapes()[1].num_parameters())


def _layer_bytes(sizes: Dimensions, *, narrow: bool) -> int:
    """What one layer saves per token for the backward pass. Norms compute in float32, and under autocast each linear
    layer keeps its own copy of its input."""
    return 36 * sizes.hidden + 8 * sizes.inner if narrow else 40 * sizes.hidden + 16 * sizes.inner


def _score_bytes(model: Any, width: int) -> int:
    """What a layer with eager attention saves per token in a row of `width` tokens: the softmax in float32, and up to
    two more copies of the scores."""
    config = model.config.get_text_config()
    return 8 * getattr(config, "num_attention_heads", 0) * width if config._attn_implementation == "eager" else 0


def _logits(use: MemoryUse, vocabulary: int, machine: Machine, *, narrow: bool) -> int:
    """Bytes of the larger of two chunks: that of trainers/losses/chunked.py, and on a GPU TRL's tile, whose buffer has
    its full width whatever the vocabulary."""
    ours = LOGIT * min(use.tokens, 256) * vocabulary
    if machine.device == "cpu" or not use.uses_trl_head:
        return ours
    tile = min(use.tokens, 4096) * ((2 if narrow else 4) * TILE + LOGIT * min(vocabulary, TILE))
    return max(ours, tile)


def _generation(use: MemoryUse, course: Course, sizes: Dimensions, *, narrow: bool) -> int:
    """Bytes to sample a step's rollouts: the KV cache (twice, since it is copied as it grows), one layer on the
    prompts, and sampling."""
    prompt = max(len(row.prompt) for row in course.prepared.rows)
    tokens = min(prompt + use.rollout_tokens, sizes.context or 1 << 30)
    cache = sizes.count_cache_bytes(2 if narrow else 4)
    each = 2 * tokens * cache + prompt * _layer_bytes(sizes, narrow=narrow) + 2 * LOGIT * sizes.vocabulary
    return use.rollouts * each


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
