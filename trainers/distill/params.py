"""Parameters of every method that distils from a teacher along rollouts. Light: nothing here imports torch.

A method's file names its paper and sets its defaults; each parameter is documented once, here. The equations are in
trainers/losses/divergences.py (D at one position), trainers/distill/balance.py (λ) and trainers/distill/trainer.py (the
full loss).
"""

from typing import Any, ClassVar, Literal

from pydantic import BaseModel, ConfigDict, Field, model_validator

from refinery.checks import Rule
from refinery.models.settings import ModelSpec
from refinery.params import Template, auto
from trainers.data import Row
from trainers.memory.use import Frozen, MemoryUse, MicroBatch
from trainers.params import Estimator, Kind, Support, Tail, TrainParams
from trainers.setup import Conditions, Setup
from trainers.steering.marks import choose_prose_marking

Balance = Literal["ema", "initial", "gradient"]
Source = Literal["student", "stored", "teacher"]
Engine = Literal["transformers", "vllm", "vllm_server"]

LEAST_ROLLOUT = {"lab": 64, "cpu": 96, "gpu": 512}
"""Tokens. Until it has learnt otherwise, a model answers at greater length than most references."""
FREELY = 20
"""Top tokens per position that vLLM returns by default (--max-logprobs raises it)."""


class OtherModel(BaseModel):
    """A separate teacher model. It must have the student's tokenizer, and gets the student's chat template."""

    model_config = ConfigDict(extra="forbid")

    model: str
    """A hub id, a folder, a GGUF file or a shipped model, which runs in this process; or a name under `models` that
    vLLM serves, which returns only its `top_k` most likely tokens."""
    revision: str | None = None

    def unlike(self, name: str, student: str) -> str:
        """Build the error message for training run `name` when the tokenizers differ."""
        return (
            f"{name}: teacher {self.model} has another tokenizer than {student}, but is compared token by token: "
            "take a larger model of the same family"
        )


Teaching = Literal["frozen", "ema", "live"] | OtherModel


class VllmParams(BaseModel):
    """vLLM settings for training (rollout_engine: vllm or vllm_server); they do not affect the weights."""

    model_config = ConfigDict(extra="forbid")

    gpu_memory: float = Field(0.3, gt=0, lt=1)
    """vllm: share of the GPU's memory for its weights and cache."""
    tensor_parallel: int = Field(1, ge=1)
    """vllm: processes that share one copy."""
    sleep: bool = False
    """vllm: free its memory while the weights are updated."""
    base_url: str = "http://localhost:8000"
    """vllm_server: the address of the server."""
    group_port: int = Field(51216, ge=1, le=65535)
    """vllm_server: the port over which weights are sent."""
    timeout: float = Field(240.0, gt=0)
    """vllm_server: seconds to wait for it to come up."""


class DistillParams(TrainParams):
    """Shared by raft, acopd, sdft, opd, gkd, opsd, offline_distill, reinvoke and sdpo."""

    PACKS: ClassVar[bool] = False
    SUPERVISED: ClassVar[bool] = False

    end_by: Literal["loss", "key_facts", "similarity"] | Rule = auto("loss")
    """What `schedule: until_learnt` reads: the references' loss, or the share of generated answers that pass this rule.
    Prose passes if it has the reference's key facts, or a cosine of 0.8 with it. auto is what suits the answers."""

    # the teacher
    teacher: Teaching = "frozen"
    """The teacher's weights: the model before training (under LoRA, the same weights with the adapter off), a moving
    average of the student, the current student, or another model with {model: ...}."""
    teacher_ema: float = Field(0.02, gt=0, le=1)
    """α of teacher: ema, once per optimiser step: φ ← αθ + (1-α)φ, in float32, from φ = θ. Under LoRA it averages the
    two factors of each adapter, not their product."""
    teacher_offload: bool = False
    """With teacher: ema, keep the average in CPU memory and copy it to the GPU for the teacher's pass. Saves 4 bytes of
    GPU memory per trained weight; results do not depend on it."""
    teacher_prompt: Template | None = None
    """Template for the teacher's last user turn, over an example's fields (`response`, `answer` for the reference,
    and every column by its name). None: the teacher sees the student's prompt."""
    teacher_shuffle: bool = False
    """Placebo: all fields of `teacher_prompt` except question and id come from another row, drawn by the seed."""

    # the divergence
    divergence: Kind = "forward"
    """forward KL(teacher || student), reverse KL(student || teacher), or GKD's generalised Jensen-Shannon."""
    beta: float = Field(0.5, gt=0, lt=1)
    """β of jsd: m = β·teacher + (1-β)·student; near 0 it acts as forward, near 1 as reverse."""
    top_k: int | None = Field(None, ge=1)
    """K tokens at each position, capped at the vocabulary size. None uses the full vocabulary."""
    support: Support = "teacher"
    """Whose top K tokens to use. random: K samples, whose mean estimates the full-vocabulary divergence."""
    tail: Tail = "renorm"
    """How to treat tokens outside the top K: ignore them, pool them into one outcome, or count each one."""
    temperature: float = Field(1.0, gt=0)
    """T of both distributions in the divergence, applied before the top K are chosen. Does not affect rollouts."""
    estimator: Estimator = "analytic"
    """analytic sums over tokens; sampled uses only the rollout's token; rao_blackwell is analytic plus the gradient
    through the sampling of the prefix."""
    token_clip: float | None = Field(None, gt=0)
    """Upper bound on one token's term of the divergence at one position."""
    skip_tokens: int = Field(0, ge=0)
    """Leading tokens of each rollout to exclude from the loss ("Based on the reference, ..."). Shorter rollouts carry
    no loss; the metric rollouts_learnt is the share of the others."""
    reduction: Literal["rows", "tokens"] = "rows"
    """rows: mean over each rollout's tokens, then over rollouts. tokens: mean over all tokens of the step."""

    # the rollouts
    rollout_source: Source = "student"
    """Source of the rollouts: the current student, the data (`response`), or the teacher with its own prompt."""
    on_policy: float = Field(1.0, ge=0, le=1)
    """GKD's λ: share of optimiser steps on rollouts of `rollout_source`; the others are on the data's responses."""
    rollouts: int = Field(1, ge=1)
    """Rollouts per prompt and step."""
    rollout_temperature: float = Field(1.0, gt=0)
    rollout_top_p: float = Field(1.0, gt=0, le=1)
    """Nucleus sampling of the rollouts; 1 keeps all tokens."""
    rollout_top_k: int = Field(0, ge=0)
    """Top-k sampling of the rollouts; 0 keeps all tokens."""
    max_completion_length: int = Field(512, ge=1)
    """Maximum tokens of a rollout, capped by the context left after the longest prompt."""
    importance_cap: float | None = Field(None, gt=0)
    """Cap on the per-token probability ratio student / sampler; a rollout's weight is the mean of the capped ratios.
    Rollouts from transformers need no cap: without sampler likelihoods every weight is 1."""
    rollout_engine: Engine = "transformers"
    """The engine for the student's rollouts: transformers, vLLM in this process, or a vLLM server (weights sent
    over NCCL). vLLM gets the weights after every optimiser step, needs a GPU and must be installed in this
    environment. Its sampling is not reproducible, so an interrupted run ends with different weights. The server
    is started by `VLLM_SERVER_DEV_MODE=1 vllm serve MODEL --weight-transfer-config '{"backend": "nccl"}'
    --logprobs-mode processed_logprobs --max-logprobs -1`."""
    vllm: VllmParams = VllmParams.model_validate({})
    """Settings of the engine, with `rollout_engine` vllm or vllm_server."""

    @model_validator(mode="after")
    def _consistent(self) -> DistillParams:
        untouched = self.rollout_top_p == 1 and self.rollout_top_k == 0 and self.rollout_source == "student"
        if self.estimator != "analytic" and not (untouched and self.on_policy == 1):
            raise ValueError(f"estimator: {self.estimator} needs rollouts of the student, by its whole distribution")
        if self.estimator == "sampled" and self.temperature != self.rollout_temperature:
            raise ValueError("estimator: sampled needs temperature and rollout_temperature to be equal")
        where = "with estimator: sampled, which looks at one token per position (estimator: analytic sums over them)"
        self.refuse_unused(self.estimator == "sampled", where, "top_k", "tail", "support")
        if self.rollout_engine != "transformers" and self.bits:
            raise ValueError(f"rollout_engine: {self.rollout_engine} gets whole weights: leave lora.bits out")
        if self.estimator == "rao_blackwell" and self.skip_tokens:
            raise ValueError("estimator: rao_blackwell learns from every token: leave skip_tokens at 0")
        if self.rollout_engine != "transformers" and self.rollout_source != "student":
            raise ValueError(
                f"rollout_engine: {self.rollout_engine} samples the student: rollout_source must be student"
            )
        if self.support == "random" and (self.top_k is None or self.estimator != "analytic"):
            raise ValueError("support: random needs top_k, the number of draws, and estimator: analytic")
        return self

    def choose_auto(self, rows: Any) -> dict[str, Any]:
        """An on-policy method learns to answer in its own words, which the references' loss does not show."""
        if rows.source.shipped:
            return {"schedule": "cosine"}
        if rows.answers.rule not in (None, "own_kind"):
            return {"end_by": rows.answers.rule}
        return {"end_by": "contains" if rows.kind == "facts" else choose_prose_marking(rows.evidence.texts)}

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        limit = max(LEAST_ROLLOUT[conditions.tier] * (not conditions.fixed_form), conditions.answer_tokens)
        setup = super().set_up(conditions).add(max_completion_length=limit)
        is_informed = cls.model_fields["teacher_prompt"].default is not None or cls.SUPERVISED
        uninformed = "its teacher is the model itself and sees no answer, so it learns nothing until you name another"
        return setup.warn({f"{uninformed} under `teacher`": not is_informed})

    @property
    def step_rollouts(self) -> float:
        return 0 if self.rollout_source == "stored" else self.batch_size * self.rollouts * self.on_policy

    def declare_memory(self, batch: MicroBatch) -> MemoryUse:
        def count_rollout_tokens(prompt: list[int], row: Row) -> int:
            stored = len(prompt) + len(row.answer)
            drawn = self.rollouts * batch.within_context(len(prompt) + self.max_completion_length)
            return stored if self.rollout_source == "stored" else drawn if self.on_policy == 1 else max(drawn, stored)

        tokens = batch.count_tokens([count_rollout_tokens(row.prompt, row) for row in batch.data])
        average: Frozen = "offloaded average" if self.teacher_offload else "average"
        kinds: dict[str, Frozen] = {"frozen": "start", "ema": average, "live": ""}
        samples_here = self.rollout_source != "stored" and self.rollout_engine == "transformers"
        return MemoryUse(
            tokens=self._add_supervised(tokens, super().declare_memory(batch).tokens),
            frozen=kinds[self.teacher] if isinstance(self.teacher, str) else "other",
            teacher=("", None) if isinstance(self.teacher, str) else (self.teacher.model, self.teacher.revision),
            teacher_tokens=batch.count_tokens([count_rollout_tokens(row.teacher_prompt, row) for row in batch.data]),
            rollouts=batch.step_rows * self.rollouts if samples_here else 0,
            rollout_tokens=self.max_completion_length,
            uses_trl_head=False,
        )

    def _add_supervised(self, distilled: int, supervised: int) -> int:
        """Return the tokens of the larger pass, where one phase follows the other."""
        return max(distilled, supervised) if self.SUPERVISED else distilled

    def untold(self, teacher: ModelSpec) -> str | None:
        """Return a message listing the settings that this served teacher needs, or None. Along a rollout vLLM returns
        only each position's top-k tokens and the sampled token."""
        sampled = self.estimator == "sampled"
        cold = self.temperature == 1
        needs = {
            f"top_k ({FREELY}, or more with --max-logprobs)": not sampled and self.top_k is None,
            "support: teacher": not sampled and self.support != "teacher",
            "tail: renorm or bucket": not sampled and self.tail == "full",
            "tail: renorm, or temperature: 1": not sampled and self.tail == "bucket" and not cold,
            "temperature: 1": sampled and not cold,
            "rollout_source: student or stored": self.rollout_source == "teacher",
            "likelihood: prompt_logprobs": teacher.likelihood == "echo",
            "its adapter merged into its weights": teacher.adapter is not None,
            "no revision": isinstance(self.teacher, OtherModel) and self.teacher.revision is not None,
        }
        wanted = ", ".join(need for need, missing in needs.items() if missing)
        return f"a served teacher returns only its top-k tokens: it needs {wanted}" if wanted else None

    def words_needed(self, teacher: ModelSpec) -> str | None:
        """Return a note if the server needs a higher --max-logprobs, else None. Servers that we start get the flag."""
        if teacher.backend == "vllm" or self.estimator == "sampled" or (self.top_k or 0) <= FREELY:
            return None
        start = f"a vLLM server started with --max-logprobs {self.top_k}"
        return f"`top_k: {self.top_k}` needs {start}; the default of {FREELY} is enough for `top_k: {FREELY}`"


class BalancedParams(DistillParams):
    """Cross-entropy on the response plus λ times the divergence."""

    SUPERVISED: ClassVar[bool] = True

    balance: Balance | float = "ema"
    """λ: from moving averages of the losses (ema), the ratio of the first step's losses (initial), moving averages of
    the two gradient norms at the last layer (gradient), or a fixed number. The first three give lambda_min while the
    averaged divergence is below 1e-6 nats (5e-3 in 16 bits), which is rounding noise."""
    balance_decay: float = Field(0.9, ge=0, lt=1)
    """β of those averages. For the average of the weights, see teacher_ema."""
    lambda_min: float = Field(0.0, ge=0)
    """Lower bound on an averaged λ."""
    lambda_max: float | None = Field(None, gt=0)
    """Upper bound on an averaged λ. RAFT's paper has none, so λ grows without limit as the divergence vanishes. A
    large model may have more rounding noise in bfloat16: set a bound there if the teacher sees the student's prompt."""
    gradients_every: int | None = Field(None, ge=1)
    """Optimiser steps between comparisons of the two losses' gradients over all trained weights (norms, ratio and
    cosine). Each repeats a step's passes and needs memory for two gradients. None turns it off."""

    def _add_supervised(self, distilled: int, supervised: int) -> int:
        return distilled + supervised
