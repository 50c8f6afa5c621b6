"""Parameters and prompt order for the methods that learn from rewards on their own rollouts (GRPO). Nothing here
imports torch.

Names and meanings are those of TRL's GRPOConfig, unless noted.
"""

import math
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, ClassVar, Literal

from pydantic import BaseModel, ConfigDict, Field, model_validator

from refinery.checks import Kind as CheckKind
from refinery.ops._auto import choose_check
from refinery.params import Template, auto
from refinery.records import Example
from trainers import data
from trainers.job import TrainJob
from trainers.memory.use import MemoryUse, MicroBatch
from trainers.params import FixedSchedule, TrainParams, smaller_divisors
from trainers.rl.references import Unpassable, find_unpassable
from trainers.setup import Conditions, Setup

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

SIZES = {
    "lab": {"batch_size": 8, "num_generations": 8, "max_steps": 30},
    "cpu": {"batch_size": 4, "num_generations": 6, "max_steps": 40},
    "gpu": {"batch_size": 32, "max_steps": 200},
}
"""For `--methods`. The papers' steps of 512 to 5,120 rollouts are for several GPUs and tens of thousands of rows."""
AT_ONCE = 64
"""Rollouts that are generated together in such a run, and at most where memory is short."""


class VllmRollouts(BaseModel):
    """Generate rollouts with vLLM instead of transformers. Settings go to TRL unchanged, with the prefix vllm_."""

    model_config = ConfigDict(extra="forbid")

    mode: Literal["colocate", "server"] = "colocate"
    """Run in the training processes, or use a running vLLM server, which gets the weights at each step."""
    server_base_url: str | None = None
    """server: the address of the vLLM server."""
    server_timeout: float = Field(240.0, gt=0)
    """server: seconds to wait for it to be up."""
    group_port: int = 51216
    """server: the port over which weights are sent."""
    gpu_memory_utilization: float = Field(0.3, gt=0, le=1)
    """colocate: share of a GPU's memory that vLLM takes."""
    tensor_parallel_size: int = Field(1, ge=1)
    """colocate: the GPUs that one engine is spread over."""
    max_model_length: int | None = Field(None, ge=1)
    """colocate: the engine's context in tokens. Default: the model's."""
    enable_sleep_mode: bool = False
    """colocate: free the memory while the weights are updated."""
    importance_sampling_correction: bool = True
    """Weight by the ratio of the trained model's probability to vLLM's; the two differ by rounding."""
    importance_sampling_mode: Literal["token_truncate", "token_mask", "sequence_truncate", "sequence_mask"] = (
        "sequence_mask"
    )
    """Whether that ratio is per token or per rollout, and whether one past the cap is cut to it or set to 0."""
    importance_sampling_clip_max: float | None = 3.0
    """The cap on that ratio."""


PLACEMENT = {
    "mode",
    "server_base_url",
    "server_timeout",
    "group_port",
    "gpu_memory_utilization",
    "tensor_parallel_size",
    "enable_sleep_mode",
}
"""Settings for where vLLM runs. Unlike the rest of VllmRollouts, they do not affect the weights."""


class RlParams(TrainParams):
    """Shared by grpo, dart and rewriting_agent: group relative policy optimisation (arXiv:2402.03300) by TRL.

    Each prompt gets `num_generations` rollouts. A rollout's advantage is its reward minus its group's mean, divided by
    the group's standard deviation. A group of equal rewards teaches nothing (share in the store: `zero_variance`). A
    rollout with an unknown reward is excluded from all means and has advantage 0. Without vLLM, an interrupted run
    resumes exactly.
    """

    PACKS: ClassVar[bool] = False
    SUPERVISED: ClassVar[bool] = False

    rate_multiple: float = Field(0.25, gt=0)
    """Multiplies the rate that `learning_rate: auto` measures for SFT: the gradient of a few rollouts' rewards is
    mostly noise."""
    schedule: FixedSchedule = "cosine"
    """How the learning rate falls after the warm-up."""
    epochs: float = Field(2, gt=0)
    """Passes over the prompts."""
    batch_size: int = Field(16, ge=1)
    """Prompts per optimiser step, over all processes, each with `num_generations` rollouts."""
    num_generations: int = Field(8, ge=2)
    """Rollouts of one prompt: the group within which rewards are compared."""
    rollouts_per_pass: int | None = Field(None, ge=1)
    """Not in TRL: rollouts per forward pass and process; must divide a process's rollouts per step. Default: all
    rollouts of a micro-batch."""
    rollouts_at_once: int | None = Field(None, ge=1)
    """Not in TRL: rollouts that a process generates together, without vLLM. It changes their random numbers and nothing
    else. Default: all of a generation. It is lowered automatically until training fits the device."""
    steps_per_generation: int = Field(1, ge=1)
    """Optimiser steps whose rollouts are generated at once (TRL uses another unit)."""
    num_iterations: int = Field(1, ge=1)
    """How many times each batch of rollouts is trained on."""

    # rollouts
    temperature: float = Field(1.0, gt=0)
    top_p: float = Field(1.0, gt=0, le=1)
    top_k: int = Field(0, ge=0)
    """0 keeps all tokens."""
    min_p: float | None = Field(None, ge=0, le=1)
    """Samples among the tokens that are at least this share as probable as the top one."""
    repetition_penalty: float = Field(1.0, gt=0)
    """Above 1, makes tokens of the prompt and of the rollout so far less probable."""
    max_completion_length: int = Field(512, ge=1)
    """Maximum tokens of a rollout, capped by the context left after the longest prompt."""
    mask_truncated_completions: bool = False
    """Exclude rollouts truncated at that length from the loss."""
    vllm: VllmRollouts | None = None
    """Generate the rollouts with vLLM, with these settings. Default: with transformers."""

    # loss
    loss_type: Literal["dapo", "grpo", "bnpo", "dr_grpo", "cispo", "sapo", "luspo", "vespo"] = "dapo"
    """How token losses are averaged and the ratio is bounded; grpo, the paper's, averages each rollout first."""
    beta: float = Field(0.0, ge=0)
    """Weight of the KL divergence from the model before training (its k3 estimate); 0 keeps no reference model."""
    epsilon: float = Field(0.2, gt=0)
    """The probability ratio to the model that sampled the rollouts is clipped below at 1 - epsilon."""
    epsilon_high: float | None = Field(None, gt=0)
    """The ratio is clipped above at 1 + epsilon_high. Default: epsilon."""
    delta: float | None = Field(None, gt=0)
    """Upper bound of the ratio where the advantage is negative."""
    scale_rewards: Literal["group", "batch", "none"] = "group"
    """Which standard deviation scales the advantages; none is Dr. GRPO's choice."""
    importance_sampling_level: Literal["token", "sequence"] = "token"
    """sequence is GSPO's choice."""
    top_entropy_quantile: float = Field(1.0, gt=0, le=1)
    """Learn only from this share of the tokens, the least certain ones."""
    entropy_coef: float = Field(0.0, ge=0)
    """Weight of an entropy bonus."""

    @model_validator(mode="after")
    def _whole_groups(self) -> RlParams:
        if self.max_steps is not None and self.max_steps % self.steps_per_generation:
            raise ValueError(
                f"max_steps {self.max_steps} is not a multiple of steps_per_generation {self.steps_per_generation}"
            )
        self.refuse_unused(True, "on a method that learns from its own answers", "turns")
        if self.bits and self.vllm is not None:
            raise ValueError("vLLM gets whole weights: leave lora.bits out")
        if self.lora is not None and self.lora.dropout:
            raise ValueError("rollouts and their probabilities are taken without dropout: leave lora.dropout at 0")
        return self

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        return super().choose_auto(rows) | {"turns": "last"}

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        if conditions.rule is None:
            return Setup(refusal="its reward needs a rule that checks an answer, and prose has none")
        sizes = SIZES[conditions.tier]
        keys = {**sizes, "rollouts_at_once": AT_ONCE}
        keys["batch_size"] = min(sizes["batch_size"], conditions.rows)
        return super().set_up(conditions).add(**keys, max_completion_length=conditions.answer_tokens)

    @property
    def step_rollouts(self) -> float:
        return self.batch_size * self.num_generations / self.num_iterations

    def last_step(self, planned: int) -> int:
        """Round the last step up to the end of a generation, where training can resume."""
        each = self.steps_per_generation * self.num_iterations
        return min(planned, -(-super().last_step(planned) // each) * each)

    def shared_by(self, processes: int) -> bool:
        rollouts = self.batch_size // processes * self.num_generations
        whole = rollouts % (self.rollouts_per_pass or 1) == 0
        return processes == 1 or (whole and super().shared_by(processes))

    def smaller_passes(self, processes: int = 1) -> list[dict[str, int]]:
        prompts = math.gcd(self.batch_size // processes, self.micro_batch_size or 0)
        sizes = smaller_divisors(self.rollouts_per_pass or prompts * self.num_generations)
        is_one_pass = self.loss_type == "bnpo" or self.top_entropy_quantile < 1  # both are computed within a pass
        passes = [{}, *({"rollouts_per_pass": size} for size in sizes if not is_one_pass)]
        whole = self._count_generated(self.batch_size // processes)
        chunks = [{"rollouts_at_once": size} for size in (AT_ONCE, 16, 4, 1) if size < whole and self.vllm is None]
        return [each | chunk for chunk in [{}, *chunks] for each in passes]

    def _count_generated(self, step_rows: int) -> int:
        """Return the rollouts that one process generates together."""
        generation = step_rows * self.num_generations * self.steps_per_generation
        return min(generation, self.rollouts_at_once or generation)

    def declare_memory(self, batch: MicroBatch) -> MemoryUse:
        prompt = max(max(len(row.prompt), len(row.teacher_prompt)) for row in batch.data)
        rollouts = self.rollouts_per_pass or batch.rows * self.num_generations
        return MemoryUse(
            tokens=rollouts * batch.within_context(batch.pad(prompt) + batch.pad(self.max_completion_length)),
            frozen="reference" if self.beta else "",
            rollouts=self._count_generated(batch.step_rows),
            rollout_tokens=self.max_completion_length,
        )

    def shaping(self) -> dict[str, Any]:
        found = super().shaping()
        return found if self.vllm is None else {**found, "vllm": self.vllm.model_dump(mode="json", exclude=PLACEMENT)}


class RewriterParams(RlParams):
    """Shared by dart and rewriting_agent: a rewriter, trained to write demonstrations for its own base model.

    It is trained under `rewriters:`. Steps that name its model then call it with the same prompt.
    """

    prompt: Template
    """The rewriter's prompt, over an example's fields; the rewrite op that calls it later should use the same one."""
    system: Template | None = None
    check: CheckKind = auto("boxed")
    """The rule that finds a rewrite's final answer and compares it with the reference. A truncated rewrite has no
    answer. auto: the rule that suits `of` in the rows."""
    of: Template = "{{ answer }}"
    """The reference: a column with the bare answer, or the whole reference text."""
    heldout_every: int | None = Field(None, ge=1)
    """Optimiser steps between measurements of how many validation rows keep their answer in a greedy rewrite. Default:
    a tenth of the run."""
    heldout_rows: int = Field(64, ge=0)
    """Maximum number of those rows to rewrite; 0 turns the measurement off."""

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        return super().choose_auto(rows) | choose_check(self, rows, self.of)

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        """A rewriter's prompt holds the answer too. `train.defaults` does not reach it."""
        if conditions.fixed_form:
            return Setup(refusal=f"it rewords answers, and {conditions.fixed_form}")
        if (setup := super().set_up(conditions)).refusal:
            return setup
        own = {**setup.params, "max_length": min(conditions.context, 2 * conditions.max_length), "heldout_rows": 16}
        own |= {"heldout_every": own["max_steps"], **conditions.replace_prompt("rewrite")}
        few = "here it trains on far fewer rollouts than in its paper, and may end no better than its prompt"
        return replace(setup, params=own).warn({few: conditions.tier != "gpu"})

    @classmethod
    def outline_rewriting(cls, conditions: Conditions, preset: str) -> dict[str, dict[str, Any]]:
        """Return the steps in which a rewriter is asked as it was trained, and its answers are checked."""
        rewrite: dict[str, Any] = {"op": "rewrite", "preset": preset, **conditions.replace_prompt("rewrite")}
        rewrite["max_tokens"] = conditions.answer_tokens
        return {"written": rewrite, "right": {"op": "check_answer", "kind": conditions.rule}}

    def find_unpassable(self, examples: Sequence[Example]) -> Unpassable | None:
        return find_unpassable(self.check, self.of, examples)


def plan(job: TrainJob, prepared: data.Prepared, tokenizer: Any) -> tuple[data.Plan, dict[str, Any]]:
    """Plan consecutive shuffled passes over the prompts; each generation's prompts repeat `num_iterations` times."""
    params: Any = job.params
    rows, several = prepared.rows, params.steps_per_generation
    prompts = math.ceil(data.steps(len(rows), params.epochs, params.batch_size, None) / several) * several
    total = prompts * params.num_iterations
    total = total if params.max_steps is None else min(total, params.max_steps)
    block = several * params.batch_size
    generations = math.ceil(total / (several * params.num_iterations))
    order = data.order(len(rows), generations * block, job.seed)
    places = [
        place for start in range(0, len(order), block) for place in order[start : start + block] * params.num_iterations
    ]
    return data.Plan(rows, total, places[: total * params.batch_size]), {}
