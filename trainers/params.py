"""Parameters that every training method shares. Light: nothing here imports torch."""

import math
from typing import Annotated, Any, ClassVar, Literal, Self

from pydantic import BaseModel, ConfigDict, Field, ModelWrapValidatorHandler, field_validator, model_validator

from refinery.params import OpParams, StepName, auto, fingerprinted, list_marked_fields
from trainers.memory.use import MemoryUse, MicroBatch
from trainers.setup import Conditions, Setup

WATCHING = frozenset(
    "save_every report_to probe_every probe_prompts probe_rows gradients_every heldout_every heldout_rows vllm "
    "teacher_offload".split()
)
"""Parameters that do not affect the weights, and so are not part of a checkpoint's identity (for exceptions within
vllm, see RlParams.shaping)."""


# what a divergence is made of (trainers/losses/divergences.py)
Kind = Literal["forward", "reverse", "jsd"]
Support = Literal["teacher", "student", "random"]
Tail = Literal["renorm", "bucket", "full"]
Estimator = Literal["analytic", "sampled", "rao_blackwell"]

LearningRate = Annotated[float, Field(gt=0)] | Literal["auto"]
Dtype = Literal["auto", "float32", "bfloat16", "float16"]
FixedSchedule = Literal["cosine", "linear", "constant"]
DRIFT_ROWS, DRIFT_TOKENS = 16, 24


class LoraParams(BaseModel):
    """Train low-rank adapters on the language model's linear layers and experts; `lora: {}` takes the defaults.

    The saved checkpoint holds the merged weights, so it loads like any other model; the adapter is saved in `adapter/`.
    """

    model_config = ConfigDict(extra="forbid")

    rank: int = Field(16, ge=1)
    alpha: int = Field(32, gt=0)
    """Adapters are scaled by alpha / rank."""
    dropout: float = Field(0.0, ge=0, lt=1)
    layers: list[str] | None = None
    """Names of the linear layers to adapt (`[q_proj, v_proj]`). Default: all of them. Names match inside the language
    model only. `gate_proj`, `up_proj`, `down_proj` and `experts` also select stacked experts, which are adapted only
    with `dropout: 0`. Mamba's `out_proj` is never adapted."""
    bits: Literal[4, 8] | None = None
    """QLoRA: hold the model's linear layers in 4 bits (nf4, double quantisation) or 8 while the adapters are trained.
    The adapters are merged into the unquantised weights. Needs bitsandbytes."""
    merge: bool = True
    """false: a checkpoint is its adapter alone, a few megabytes, and is scored on the base. Only the weights that
    `train.select.among` chooses are merged. An adapter that was trained on other full weights is always merged."""


def smaller_divisors(number: int) -> list[int]:
    """12 gives 6, 4, 3, 2, 1."""
    return [divisor for divisor in range(number // 2, 0, -1) if number % divisor == 0]


def or_switch(schema: dict[str, Any]) -> None:
    schema["anyOf"].append({"type": "boolean"})


class TrainParams(OpParams):
    """Parameters that a `tune:` grid may vary and `train.defaults` may set, for any method. Those that are `auto`
    follow from the rows (docs/steering.md)."""

    PRESETS: ClassVar[dict[str, dict[str, Any]]] = {}
    """For methods with a `preset`: each preset's defaults for the parameters that are not given."""
    PACKS: ClassVar[bool] = True
    """Whether the method can pack rows."""
    SUPERVISED: ClassVar[bool] = True
    """Whether cross-entropy on the response is part of the loss."""
    BUDGET_FACTOR: ClassVar[int] = 1
    """`epochs: auto` is this many times plain SFT's, for a method that learns more slowly."""
    PROBED_KEYS: ClassVar[frozenset[str]] = frozenset()
    """If a method trains other parameters than the model's, the keys that shape them. `learning_rate: auto` then tries
    rates with the method itself."""

    learning_rate: LearningRate = "auto"
    """auto measures one in a few steps, before training."""
    rate_multiple: float = Field(1.0, gt=0)
    """Multiplies the rate that `learning_rate: auto` measures. A rate that is written as a number stays."""
    epochs: float = auto(3, gt=0)
    """Passes over the rows. Batches span passes, so every batch is full; 0.5 is half a pass. auto: as many as make 800
    steps, but 2 to 20; at most 4 for long answers, and at least 10 for facts."""
    max_steps: int | None = Field(None, ge=1)
    """Maximum optimiser steps; the learning rate schedule shrinks to fit."""
    stop_after: float = Field(1.0, gt=0, le=1)
    """Stop after this share of the steps and take that checkpoint; the schedule still spans all steps. Under
    `train.tune`, values such as [0.25, 0.5, 1] share one training run."""
    batch_size: int = auto(16, ge=1)
    """Rows per optimiser step, over all processes. auto is 8, 16 from 2,000 rows, and 32 from 20,000."""
    micro_batch_size: int | None = Field(None, ge=1)
    """Rows per forward pass and process; gradients are accumulated up to `batch_size`. Results do not depend on it.
    Default: the whole batch. It is lowered automatically until training fits the device."""
    packing: bool = False
    """Concatenate short rows of a micro-batch, with no attention between them, to avoid padding. Only for methods that
    train on given answers alone; rows per step and results do not change."""
    optimizer: Literal["adamw", "adamw_8bit", "paged_adamw_8bit"] = "adamw"
    """The 8-bit optimisers keep AdamW's moments in a quarter of the memory; the paged one moves them to CPU memory when
    GPU memory runs short. They need bitsandbytes."""
    adam_beta1: float = Field(0.9, ge=0, lt=1)
    """AdamW's momentum."""
    weight_decay: float = Field(0.01, ge=0)
    warmup_ratio: float = Field(0.03, ge=0, lt=1)
    schedule: Literal[FixedSchedule, "until_learnt"] = auto("cosine")
    """How the learning rate changes. until_learnt warms up for four steps, whatever `warmup_ratio` is, holds the rate
    until the task is learnt or stops improving, and then lets it fall; `epochs` and `max_steps` are its budget. auto
    is until_learnt; but cosine for pairs and documents, and if the spec fixes both the rate and the length."""
    min_epochs: float = auto(1.0, ge=0)
    """`schedule: until_learnt` makes at least this many passes, if its budget allows. auto is 5 for facts, else 1."""
    rewritten_epochs: float | None = auto(None, gt=0)
    """At most this many passes if a step has rewritten the answers. `schedule: until_learnt` then reads training rows,
    whose loss keeps falling while they are learnt by heart. Where every row kept its answer, `epochs` holds.
    auto is 2 for worked solutions."""
    drift_prompts: Literal["general_prompts", "lab_prompts"] | None = auto(None)
    """Log the drift during training: the KL divergence from the base model along its answers to the last 16 of these
    shipped prompts. A source that trains on the same file leaves them out with a `limit` of 384 or less. It is
    read every 8 steps, less often from step 128 on, and shown beside the loss in the terminal and the report. auto
    is general_prompts, or lab_prompts for a shipped model; null turns it off."""
    max_drift: float | None = Field(None, gt=0)
    """A drift that rises above this, in nats a token, halves the learning rate, up to three times. If it still rises,
    training stops."""
    damping: bool = True
    """With `max_drift` and `schedule: until_learnt`, a measured rate falls as the method's other terms come to outweigh
    the cross-entropy. It is multiplied by the square of the cross-entropy's share of the last four steps' loss, and by
    0.1 at least."""
    max_grad_norm: float = Field(1.0, gt=0)
    max_length: int = auto(1024, ge=8)
    """Maximum tokens of prompt and answer together, or of the prompt alone if no response is used; capped at the
    model's context. Longer rows are dropped and counted as `too_long`, never truncated. auto has room for the longest
    row, up to 8,192."""
    turns: Literal["last", "all"] = auto("last")
    """Which answers of a dialogue to train on: the last, with the others as context, or all, each as a separate row
    with the preceding turns. auto is all."""
    lora: LoraParams | None = Field(None, json_schema_extra=or_switch)
    """None trains every weight; true takes the defaults, false is none."""
    freeze_layers: float = Field(0.0, ge=0, lt=1)
    """Freeze this share of the decoder's layers, from the input on, and with them the embeddings and the head. The
    backward pass ends above them; the memory estimate does not count that saving. Not with `lora`."""
    dtype: Dtype = "auto"
    """The compute dtype. auto is bfloat16 on a GPU that supports it, else float32. float16, with loss scaling, is for
    NVIDIA cards without bfloat16, such as the T4: a step that overflows is skipped, halves the scale, and is counted in
    the manifest's `steps_broken`. bfloat16 on a CPU without instructions for it gets a warning. Trained weights and
    optimiser state are in float32."""
    save_dtype: Dtype = "auto"
    """The checkpoint's dtype. auto is the compute dtype if that keeps 90% of the update, else float32, and then
    it is never scored in a dtype that rounds the update away. 16 bits, if you set them, halve disk and host memory; the
    manifest's `update_kept` is then the share that survives, and `model/adapter` still has all of LoRA's."""
    gradient_checkpointing: bool = False
    """Recompute activations in the backward pass: less memory, a third more time. Turned on automatically if needed."""
    save_every: int = Field(100, ge=1)
    """Optimiser steps between checkpoints: the most that an interruption can cost. Slow steps are also saved every 15
    minutes, unless saving would take over 5% of the time."""
    report_to: tuple[Literal["tensorboard", "wandb", "mlflow", "trackio"], ...] = ()
    """Run trackers that get every step's metrics, and then the benchmark scores and the report. Default: none."""
    probe_every: int | None = Field(None, ge=1)
    """Optimiser steps between probes of the divergence from the model before training. None turns probes off."""
    probe_prompts: StepName | None = None
    """The step whose first prompts are probed. Default: the training rows."""
    probe_rows: int = Field(32, ge=1)
    """How many prompts a probe answers."""
    init: str | None = None
    """Weights that were fine-tuned from the spec's model elsewhere, to start from: a folder or hub id with full weights
    or a LoRA adapter. lwf still stays close to the spec's model. wise_ft and fapm train nothing, and take these as
    their fine-tuned weights."""

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        """Return what suits the method in a spec that `--methods` writes. A method that needs more than plain SFT's
        settings overrides this. A step that it requires is the base model's answers to general prompts."""
        required = (name for name in list_marked_fields(cls, "step") if cls.model_fields[name].is_required())
        return Setup(dict.fromkeys(required, conditions.general_answers))

    @property
    def step_rollouts(self) -> float:
        """Answers that are generated for an optimiser step."""
        return 0

    def find_unpassable(self, examples: Any) -> Any:
        """Return the references among these that the method's reward can never accept, if there are any."""
        return None

    @property
    def rate_factor(self) -> float:
        """What `learning_rate: auto` takes of the rate that it measures for plain fine-tuning."""
        return 1.0

    def count_unanchored_steps(self, steps: int) -> int:
        """Return how many of a run's first `steps` wait for the method's anchors."""
        return 0

    def list_open_keys(self) -> list[str]:
        preset = self.PRESETS.get(getattr(self, "preset", ""), {})
        return [name for name in super().list_open_keys() if name not in preset]

    @model_validator(mode="wrap")
    @classmethod
    def _preset(cls, data: Any, handler: ModelWrapValidatorHandler[Self]) -> Self:
        """Fill in a preset's values as defaults. They do not count as set, so another preset can replace them."""
        if not isinstance(data, dict):
            return handler(data)
        own = cls.model_fields.get("preset")
        found = handler({**cls.PRESETS.get(str(data.get("preset", own and own.default)), {}), **data})
        found.model_fields_set.intersection_update(data)
        return found

    @field_validator("lora", mode="before")
    @classmethod
    def _switch(cls, value: Any) -> Any:
        """`lora: true` is `lora: {}`, and `lora: false` is none."""
        return {} if value is True else None if value is False else value

    @model_validator(mode="after")
    def _whole_micro_batches(self) -> TrainParams:
        rows, micro = self.batch_size, self.micro_batch_size
        if micro and rows % micro:
            raise ValueError(f"batch_size {rows} is not a multiple of micro_batch_size {micro}")
        where = "on this method, which learns from more than given answers: say packing: false for it"
        self.refuse_unused(not self.PACKS, where, "packing")
        self.refuse_unused(self.lora is not None, "with lora: remove one of the two", "freeze_layers")
        is_unwatched = self.drift_prompts is None and "drift_prompts" not in self.list_open_keys()
        self.refuse_unused(is_unwatched and self.max_drift is not None, "without drift_prompts", "max_drift")
        return self

    def last_step(self, planned: int) -> int:
        """Return the step after which a run of `planned` steps ends."""
        return max(1, round(self.stop_after * planned))

    def shared_by(self, processes: int) -> bool:
        """Whether so many processes can share the rows of a step."""
        return self.batch_size % processes == 0

    def smaller_passes(self, processes: int = 1) -> list[dict[str, int]]:
        """Return the changes that split a step into ever smaller forward passes with the same result, starting with
        no change."""
        rows = math.gcd(self.batch_size // processes, self.micro_batch_size or 0)
        return [{}, *({"micro_batch_size": size} for size in smaller_divisors(rows))]

    def declare_memory(self, batch: MicroBatch) -> MemoryUse:
        """Say what a pass keeps in memory. A method that needs more than plain fine-tuning overrides this."""
        if batch.data[0].rejected:  # both answers of a pair are padded to the longest of either
            longest = max(len(row.prompt) + max(len(row.answer), len(row.rejected)) for row in batch.data)
            return MemoryUse(2 * batch.rows * batch.pad(longest))
        return MemoryUse(batch.count_tokens([row.tokens for row in batch.data], packed=self.packing))

    @property
    def is_steered(self) -> bool:
        return self.schedule == "until_learnt" or self.drift_prompts is not None

    @property
    def libraries(self) -> tuple[str, ...]:
        """The extra libraries that these values need."""
        return ("bitsandbytes",) if self.bits or self.optimizer != "adamw" else ()

    @property
    def bits(self) -> Literal[4, 8] | None:
        """The bit width of the quantised model during training; None if it is not quantised."""
        return None if self.lora is None else self.lora.bits

    def shaping(self) -> dict[str, Any]:
        """Return the values that affect the weights, as used in a checkpoint's identity."""
        return {key: value for key, value in fingerprinted(self).items() if key not in WATCHING}
