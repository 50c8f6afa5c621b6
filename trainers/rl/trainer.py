"""TRL's GRPOTrainer on prompts that are token ids already, with one reward that sees whole groups.

    loss = -(1/N) Σ min(ρ A, clip(ρ, 1 - ε, 1 + ε_high) A) + β · ρ · k3,    A = (r - mean r) / (std r + 1e-4)

over tokens. N depends on `loss_type`, ρ is the ratio of a token's current probability to its sampling probability, r
are the rewards of one prompt's rollouts, and k3 = exp(d) - d - 1 with d = log p_ref - log p. The factor ρ on k3
makes its gradient that of the reverse KL. All of this is TRL's.

One process generates and judges all rollouts of a prompt, so a reward may compare them with one another. Rewards are
rounded to 2^-16, so that the float32 mean of equal rewards is exact and their group has zero variance.
"""

import importlib.util
import logging
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import torch
from datasets import Dataset
from torch import Tensor
from trl import GRPOConfig, GRPOTrainer

from refinery.errors import UserError
from refinery.models.loading import NO_HUB_KERNELS
from refinery.models.local import fast_paths, passes
from refinery.versions import install_command
from trainers.distill.build import rollout_limit
from trainers.job import Run
from trainers.processes import split
from trainers.rl.unpadded import score_rollouts
from trainers.watch.base_model import sample_rollouts
from trainers.watch.loop import Loop

GRAIN = 2**16

# TRL says that it ignores these for a model that is loaded already, and yet loads the reference model with them.
logging.getLogger(GRPOTrainer.__module__).addFilter(lambda record: "`model_init_kwargs`" not in str(record.msg))


@dataclass(frozen=True)
class Group:
    """All rollouts of one prompt."""

    place: int
    """The index of its row in the run's prepared rows."""
    texts: list[str]
    ids: list[list[int]]
    whole: list[bool]
    """For each rollout, whether it ended within the allowed length."""


@dataclass
class Judgement:
    """Rewards of the rollouts of several groups, one list per group. None means unknown, not 0."""

    rewards: list[list[float | None]]
    told: dict[str, list[float]] = field(default_factory=dict)
    """Extra metrics, whose means are stored as reward/NAME; unknown values are left out."""


Judge = Callable[[list[Group]], Judgement]


class Reward:
    """Wraps a judge of groups as a TRL reward function."""

    __name__ = "judged"

    def __init__(self, judge: Judge, group: int):
        self.judge, self.group, self.processes = judge, group, 1
        self.ends: frozenset[int] = frozenset()
        """The tokens that end a rollout."""

    def __call__(
        self,
        prompts: Any,
        completions: list[str],
        completion_ids: list[list[int]],
        place: list[int],
        log_metric: Callable[[str, float], None],
        **_: Any,
    ) -> list[float | None]:
        groups = []
        for start in range(0, len(place), self.group):
            one = slice(start, start + self.group)
            assert len(set(place[one])) == 1, "a group of rollouts was split"
            ids = completion_ids[one]
            whole = [bool(row) and row[-1] in self.ends for row in ids]
            groups.append(Group(place[start], [text.strip() for text in completions[one]], ids, whole))
        made = self.judge(groups)
        for name, values in made.told.items():
            if values:
                log_metric(f"reward/{name}", sum(values) / len(values))
        log_metric("rollout_tokens", float(sum(map(len, completion_ids)) * self.processes))
        flat = [value for group in made.rewards for value in group]
        log_metric("reward/unknown", sum(value is None for value in flat) / len(flat))
        return [None if value is None else round(value * GRAIN) / GRAIN for value in flat]


class Grpo(Loop, GRPOTrainer):
    """TRL's trainer, with a prompt order that a resumed run repeats."""

    block: int
    """Prompts per generation: those of `steps_per_generation` optimiser steps."""
    at_once: int | None = None
    """Rollouts that are generated together; None leaves that to TRL."""

    def _get_train_sampler(self, dataset: Any = None) -> Any:
        """List each generation's prompts, each once per rollout; repeat the block as often as TRL draws it."""
        args: Any = self.args
        times = args.steps_per_generation * args.num_iterations
        apart = self.block * args.num_iterations
        starts = range(0, len(self.places), apart)
        blocks = [self.places[start : start + self.block] for start in starts]
        return [place for block in blocks for place in [p for p in block for _ in range(args.num_generations)] * times]

    def _generate_single_turn(self, prompt_ids: list[list[int]], *inputs: Any, **options: Any) -> Any:
        with self.timed("generation"):
            if self.at_once is None or self.use_vllm:
                return super()._generate_single_turn(prompt_ids, *inputs, **options)
            if not (split(self.accelerator) or self.min_p or self.repetition_penalty != 1):
                return (
                    sample_rollouts(self, self.accelerator.unwrap_model(self.model), prompt_ids, self.at_once),
                    None,
                    None,
                )
            completions = []
            for start in range(0, len(prompt_ids), self.at_once):
                chunk = prompt_ids[start : start + self.at_once]
                completions += super()._generate_single_turn(chunk, *inputs, **options)[0]
            return completions, None, None

    def _get_per_token_logps_and_entropies(
        self, model: Any, input_ids: Tensor, attention_mask: Tensor, logits_to_keep: int, **options: Any
    ) -> Any:
        needs_trl = (
            self.accelerator.unwrap_model(model) is not model  # a wrapper gathers gradients in its own forward pass
            or split(self.accelerator)
            or self.entropy_coef  # the entropy needs a gradient
            or options.get("compute_aux_loss")
            or options.get("sampling_mask") is not None
        )
        if needs_trl or not (passes.pays(model, input_ids.numel()) and fast_paths.allows(model, "chunked_logits")):
            inputs = model, input_ids, attention_mask, logits_to_keep
            return super()._get_per_token_logps_and_entropies(*inputs, **options)
        size = options.get("batch_size") or len(input_ids)
        with self.accelerator.autocast():  # accelerate wraps only the model's own forward pass, which is not called
            parts = [
                score_rollouts(model, ids, mask, logits_to_keep, self.temperature)
                for ids, mask in zip(input_ids.split(size), attention_mask.split(size), strict=True)
            ]
        return *map(torch.cat, zip(*parts, strict=True)), None

    def _calculate_rewards(self, *inputs: Any) -> Any:
        """Count reward time as teacher time. Silence TRL's per-batch warning about unknown rewards, which prints the
        entire row; the store records their share instead."""
        logger = logging.getLogger(GRPOTrainer.__module__)
        level = logger.level
        logger.setLevel(logging.ERROR)
        try:
            with self.timed("teacher"):
                return super()._calculate_rewards(*inputs)
        finally:
            logger.setLevel(level)


def build(run: Run, judge: Judge) -> Grpo:
    """The trainer of one run."""
    params = run.job.params
    limit = rollout_limit(run, params.max_completion_length)
    reward = Reward(judge, params.num_generations)
    rows = [{"place": place, "prompt": row.generation_prompt} for place, row in enumerate(run.prepared.rows)]
    trainer = Grpo.of(run, reward_funcs=reward, args=_config(run, limit), train_dataset=Dataset.from_list(rows))
    trainer.block, trainer.at_once = params.steps_per_generation * params.batch_size, params.rollouts_at_once
    trainer.resumable_every = params.steps_per_generation * params.num_iterations
    reward.ends, reward.processes = frozenset(trainer.eos_token_ids), trainer.accelerator.num_processes
    run.notes["rollout_limit"] = limit
    return trainer


SAME = (
    "num_generations", "num_iterations", "temperature", "top_p", "top_k", "min_p", "repetition_penalty",
    "mask_truncated_completions", "loss_type", "beta", "epsilon", "delta", "scale_rewards",
    "importance_sampling_level", "top_entropy_quantile", "entropy_coef",
)  # fmt: skip
"""Parameters with the same name in GRPOConfig."""


def _can_correct(params: Any) -> bool:
    """Whether to weight tokens by the ratio of the trained model's probability to vLLM's. TRL refuses the sampling that
    biases it, which a spec may still ask for."""
    if not params.vllm.importance_sampling_correction:
        return False
    biases = {
        "`top_p` and `min_p` bias it; add `top_k: 512`": not params.top_k and (params.top_p < 1 or params.min_p),
        "`repetition_penalty` biases it; leave that out": params.repetition_penalty != 1,
    }
    causes = [cause for cause, holds in biases.items() if holds]
    for cause in causes:
        logging.getLogger("refinery").warning("training without vLLM's importance sampling correction: %s", cause)
    return not causes


def _config(run: Run, limit: int) -> GRPOConfig:
    params = run.job.params
    given = dict(run.arguments)
    mine = given["per_device_train_batch_size"] * given["gradient_accumulation_steps"] * params.num_generations
    size = params.rollouts_per_pass or given["per_device_train_batch_size"] * params.num_generations
    if mine % size:
        raise UserError(f"rollouts_per_pass {size} does not divide the {mine} rollouts of a process and step")
    given |= {"per_device_train_batch_size": size, "gradient_accumulation_steps": mine // size}
    whole = params.steps_per_generation * params.num_iterations
    given["save_steps"] = math.ceil(given["save_steps"] / whole) * whole  # a generation is never resumed half-way
    if params.vllm is not None:
        if importlib.util.find_spec("vllm") is None:
            raise UserError(f"`vllm` needs vLLM: {install_command('vllm')}, or remove the key")
        given["generation_kwargs"] = {"stop_token_ids": [run.prepared.ending.token_id]}
        given |= {"use_vllm": True, **{f"vllm_{key}": value for key, value in params.vllm.model_dump().items()}}
        given["vllm_importance_sampling_correction"] = _can_correct(params)
    if params.beta and run.adapter is None:  # TRL loads a reference model
        given["model_init_kwargs"] = {"revision": run.job.revision, **NO_HUB_KERNELS}
    return GRPOConfig(
        **given,
        **{name: getattr(params, name) for name in SAME},
        steps_per_generation=params.steps_per_generation * given["gradient_accumulation_steps"],
        epsilon_high=params.epsilon_high or params.epsilon,  # for cispo, TRL has another default
        max_completion_length=limit,
        use_bias_correction_kl=True,  # as in the formula above, whatever TRL's default becomes
        disable_dropout=True,
        trust_remote_code=run.job.trust_remote_code,
    )
