"""Distillation along rollouts from a teacher that may see more than the student: one subclass of TRL's trainer.

    L = (1/A) Σ_answers Σ_t -log p(y_t | x, y_<t)  +  λ · L_KL
    L_KL = (T²/R) Σ_rollouts w · (1/L) Σ_t D( q(· | c, z_<t), p(· | x, z_<t) )

x is the student's prompt, c the teacher's, and z a rollout with L tokens after the skipped ones. The optimiser step has
A answer tokens and R rollouts. w is a rollout's capped importance weight (1 if transformers sampled it). D is defined
in trainers/losses/divergences.py, λ in trainers/distill/balance.py. `reduction: tokens` divides by all rollout tokens
of the step instead of by L and R. Without supervision the first term is absent and λ is 1. No gradient flows through
the sampling of z, except with the estimator rao_blackwell (after Amini et al., arXiv 2504.10637), which adds the effect
of sampling earlier tokens on later ones:

    (1/L) Σ_t log p(z_t) · sg( Σ_{s>t} D_s )          in the gradient alone; L is treated as constant

TRL generates rollouts for every prompt of an optimiser step (trainers/distill/rollouts.py), buffers them and runs
forward and backward passes per micro-batch. `_generate_and_score_completions` adds the teacher's hidden states and, if
a step has several micro-batches, computes λ before the first; `_compute_loss` is the loss.
"""

import logging
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import torch
from torch import Tensor
from torch.optim.lr_scheduler import LambdaLR
from transformers import TrainerCallback, get_scheduler

from refinery.errors import UserError
from refinery.models.local.head import head_of
from refinery.models.tokens import context_of
from trainers.distill.balance import Balancer, compared, gradients, last_layer
from trainers.distill.reprompt import Reprompt
from trainers.distill.rollouts import Batch, Rollouts, like
from trainers.losses.chunked import cross_entropy, distillation, reward_to_go, sample_means
from trainers.losses.divergences import Divergence
from trainers.losses.likeliest import Likeliest
from trainers.losses.trl_divergence import distil_with_trl, takes_trl_divergence
from trainers.processes import refuse_split, split
from trainers.watch.loop import Loop

FEW = 0.5
"""Warn if the share of rollouts that carry a loss is below this."""
SLOW, FIRST_STEPS = 5.0, 3
"""Name vLLM if, after the first steps, a step's rollouts take more seconds than this on a GPU."""


@dataclass(frozen=True)
class Sums:
    """Sums over a batch, to be divided by the optimiser step's totals."""

    sft: Tensor
    """Cross-entropy, over answer tokens."""
    kl: Tensor
    """T² times the divergence, over rollouts (their means) or over their tokens."""
    coverage: Tensor
    student_coverage: Tensor
    """P and R, likewise."""
    entropy: Tensor
    """The student's next-token entropy, likewise."""

    def stack(self) -> Tensor:
        return torch.stack([self.sft, self.kl, self.coverage, self.student_coverage, self.entropy]).detach()


class ConditionedDistillation(Loop, Rollouts):
    """The trainer of all methods that distil along rollouts; they differ only in settings."""

    def __init__(
        self,
        *,
        rows: list[Batch],
        how: Divergence,
        balancer: Balancer,
        sft_steps: int = 0,
        second_rate: float = 1.0,
        **options: Any,
    ):
        """`rows`: each row's prompt, lead, answer and teacher_prompt as token ids. The data loader yields only indices,
        because it slowly checks whether each number it loads is a tensor. `sft_steps`: the first steps, which train
        only on answers; later steps train only on rollouts (trainers/methods/reinvoke.py)."""
        super().__init__(train_dataset=range(len(rows)), **options)
        self.rows, self.how = rows, how
        self.balancer, self.sft_steps, self.second_rate = balancer, sft_steps, second_rate
        self.gradients_every: int | None = getattr(self.params, "gradients_every", None)
        self.repeats = self.args.gradient_accumulation_steps
        self._lambda = 1.0 if balancer.fixed is None else balancer.fixed
        self._seen: list[Tensor] = []
        self._warned = False
        self.reprompt: Reprompt | None = None
        """Builds the teacher's prompts from the rollouts (trainers/distill/reprompt.py)."""
        if self.teacher.kind == "ema" and self.is_fsdp_enabled and not self.accelerator.is_fsdp2:
            raise UserError("teacher: ema needs FSDP2: set fsdp_version: 2 in accelerate's configuration")
        if self.gradients_every:
            refuse_split(self.accelerator, "gradients that are compared")
        student = self.accelerator.unwrap_model(self.model)
        known = context_of(*(model.config for model in (student, self.teacher.frozen) if model is not None))
        self._context = min(filter(None, (known, self.teacher.context)), default=None)
        if not split(self.accelerator):  # else when training begins: the shards do not exist yet
            self.begin_average()
        self.add_callback(_Follow(self))

    def begin_average(self) -> None:
        """Start the teacher's moving average, if it uses one and has not started it."""
        if self.teacher.average is None:
            student, offload = self.accelerator.unwrap_model(self.model), self.params.teacher_offload
            self.teacher.follow(student, split=split(self.accelerator), offload=offload, engine=self.deepspeed)

    def close(self) -> None:
        self.teacher.close()

    # ---- checkpoints

    def extra_state(self) -> dict[str, Any]:
        return {**super().extra_state(), "balancer": self.balancer.state()}

    def restore(self, state: dict[str, Any]) -> None:
        super().restore(state)
        self.balancer = Balancer(**state["balancer"])

    def _save_optimizer_and_scheduler(self, output_dir: str) -> None:
        super()._save_optimizer_and_scheduler(output_dir)
        self.teacher.save(Path(output_dir))
        self.accelerator.wait_for_everyone()  # the checkpoint is complete only with every shard

    def _load_optimizer_and_scheduler(self, checkpoint: str | None) -> None:
        super()._load_optimizer_and_scheduler(checkpoint)
        if checkpoint is not None:
            self.begin_average()
            self.teacher.load(Path(checkpoint))

    def create_scheduler(self, num_training_steps: int, optimizer: Any = None) -> Any:
        if not self.sft_steps:
            return super().create_scheduler(num_training_steps, optimizer)
        if self.lr_scheduler is None:
            one: Any = self.optimizer if optimizer is None else optimizer
            self.lr_scheduler = two_phases(one, self.args, self.sft_steps, num_training_steps, self.second_rate)
            self._created_lr_scheduler = True
        return self.lr_scheduler

    # ---- rollouts

    @property
    def _supervising(self) -> bool:
        return self.params.SUPERVISED and (not self.sft_steps or self.state.global_step < self.sft_steps)

    @property
    def _distilling(self) -> bool:
        return self.state.global_step >= self.sft_steps

    def _generate_and_score_completions(self, places: list[Any]) -> Batch:
        inputs = [self.rows[place] for place in places]
        with self.timed("generation"):
            rollouts = self._rollouts(inputs) if self._distilling else [[] for _ in inputs]
        if not self._spoke:  # stored answers follow their empty think block
            inputs = [_after_lead(row) for row in inputs]
        rollouts = [[z[: self._room(row)] for z in zs] for row, zs in zip(inputs, rollouts, strict=True)]
        spoken = sum(len(z) for zs in rollouts for z in zs)
        likely = dict(zip((id(z) for zs in rollouts for z in zs), self._sampler or (), strict=False))
        shown = [[row["teacher_prompt"]] * len(zs) for row, zs in zip(inputs, rollouts, strict=True)]
        if self.reprompt is not None and self._distilling:
            rollouts, shown, shares = self.reprompt(places, rollouts)
            self._tell(shares)
        flat, prompts = [z for row in rollouts for z in row], [p for row in shown for p in row]
        with self.timed("teacher"):
            states = self._teacher_states(prompts, flat)
        alike = torch.ones(len(inputs), 1, dtype=torch.long)
        batch: Batch = {
            # TRL counts the rows in the first value, and sorts and trims them by these two: this leaves them alone
            **dict.fromkeys(("completion_ids", "completion_mask"), alike),
            "prompt": [row["prompt"] for row in inputs],
            "answer_prompt": [_after_lead(row)["prompt"] for row in inputs],
            "answer": [row["answer"] if self._supervising else [] for row in inputs],
            "rollout": rollouts,
            "teacher": like(rollouts, states),
        }
        if self._sampler is not None:
            batch["sampler"] = [[likely[id(z)][: len(z)] for z in zs] for zs in rollouts]  # reprompt left some out
        self._say_what_teaches(flat)
        on_gpu = self.accelerator.device.type == "cuda" and not self.use_vllm
        if on_gpu and self.state.global_step == FIRST_STEPS and (seconds := self.spent["generation"]) > SLOW:
            message = "rollouts take %.0f s a step; `rollout_engine: vllm` is faster on a GPU"
            logging.getLogger("refinery").warning(message, seconds)
        units = sum(len(self._kept(z)) for z in flat) if (self.params.reduction == "tokens") else len(flat)
        heard = sum(map(len, prompts)) + sum(map(len, flat))
        counts = [sum(map(len, batch["answer"])), units, spoken, heard, self._read(batch)]
        totals = self.accelerator.reduce(torch.tensor(counts, device=self.accelerator.device), "sum")
        self._count(*totals[2:].tolist())
        totals = totals.clamp(min=1)
        batch |= {"answer_tokens": totals[0], "units": totals[1]}
        if self._compares:
            self._tell(compared(self, batch))
        if self._foresees:
            self._weigh(*self._forecast(batch), batch)
        return batch

    def _room(self, row: Batch) -> int | None:
        """Return the context left after the longer of a row's two prompts; None means unlimited. A row with a long
        teacher prompt gets shorter rollouts than the others."""
        longest = max(len(row["prompt"]), len(row["teacher_prompt"]))
        return None if self._context is None else self._context - longest

    def _read(self, batch: Batch) -> int:
        """Count the tokens of the student's forward pass: each prompt with its answer, and with each rollout."""
        rows = zip(batch["prompt"], batch["answer"], batch["rollout"], strict=True)
        return sum((len(p) + len(y)) * bool(y) + sum(len(p) + len(z) for z in zs) for p, y, zs in rows)

    def _count(self, spoken: int, heard: int, read: int) -> None:
        self._tell({"student_tokens": read})
        if self._distilling:
            self._tell({"teacher_tokens": heard} | ({"rollout_tokens": spoken} if self._spoke else {}))

    def _tell(self, metrics: Mapping[str, float]) -> None:
        """Log metrics of the optimiser step."""
        for name, value in metrics.items():
            self._metrics["train"][name].append(float(value))

    @property
    def _compares(self) -> bool:
        every = self.gradients_every
        both = self._supervising and self._distilling
        return both and every is not None and (self.state.global_step + 1) % every == 0

    def _say_what_teaches(self, rollouts: list[list[int]]) -> None:
        """Log the share of rollouts longer than skip_tokens; the others carry no loss."""
        if not rollouts or not self.params.skip_tokens:
            return
        share = sum(bool(self._kept(z)) for z in rollouts) / len(rollouts)
        self._tell({"rollouts_learnt": share})
        if share < FEW and not self._warned:
            self._warned = True
            logging.getLogger("refinery").warning(
                "skip_tokens %d leaves only %.0f%% of the rollouts anything to learn: answers are short; lower it",
                self.params.skip_tokens,
                100 * share,
            )

    def _kept(self, rollout: list[int]) -> list[int]:
        return rollout[self.params.skip_tokens :]

    # ---- the step's weight of the divergence

    @property
    def _weighs(self) -> bool:
        """Whether λ is computed from this step's losses."""
        return self._supervising and self._distilling and self.balancer.fixed is None

    @property
    def _foresees(self) -> bool:
        """Whether λ needs an extra pass: the step has several forward passes, or λ balances gradients."""
        split = self.args.gradient_accumulation_steps * self.accelerator.num_processes > 1
        return self._weighs and (split or self.balancer.kind == "gradient")

    def _slices(self, rows: int, each: int = 1) -> list[slice]:
        size = self.args.per_device_train_batch_size * each
        return [slice(start, start + size) for start in range(0, rows, size)]

    def micro_batches(self, batch: Batch) -> Iterator[Batch]:
        for rows in self._slices(len(batch["prompt"])):
            yield {key: value[rows] for key, value in batch.items() if isinstance(value, list)}

    def _forecast(self, batch: Batch) -> tuple[Tensor, Tensor | None]:
        """Return this process's sums for the step and, if λ balances gradients, both terms' gradients (2, weights)."""
        student = self.accelerator.unwrap_model(self.model_wrapped)
        if self.balancer.kind == "gradient":
            return gradients(self, batch, last_layer(student))
        with torch.no_grad():
            call = partial(self._forward_redirection, self.model_wrapped, student, self._sums, student)
            return torch.stack([call(micro).stack() for micro in self.micro_batches(batch)]).sum(0), None

    def _weigh(self, sums: Tensor, gradients: Tensor | None, batch: Batch) -> None:
        """Update λ from the step's mean losses or their gradients, and log the step's metrics."""
        sums = self.accelerator.reduce(sums, "sum")
        totals = torch.stack([batch["answer_tokens"], batch["units"]])
        quantities = losses = sums[:2] / totals
        if gradients is not None:
            quantities = (self.accelerator.reduce(gradients, "sum") / totals[:, None]).norm(dim=-1)
        self._lambda = self.balancer.update(*quantities.tolist(), nats=float(losses[1]))
        self._record(sums, batch)

    def _record(self, sums: Tensor, batch: Batch) -> None:
        """Log the step's metrics from its sums over all processes."""
        tokens, units = batch["answer_tokens"], batch["units"]
        sft, kl, coverage, student_coverage, entropy = (sums / torch.stack([tokens, *[units] * 4])).tolist()
        if self._supervising:
            self._tell({"sft_loss": sft})
        if self._distilling:
            self._tell({"kl_loss": kl, "coverage": coverage, "rollout_entropy": entropy})
            self._tell({"teacher_tail": 1 - coverage, "student_tail": 1 - student_coverage})
        if self._supervising and self._distilling:
            self._tell({"lambda": self._lambda})

    def training_step(self, model: Any, inputs: Any, num_items_in_batch: Any = None) -> Tensor:
        loss = super().training_step(model, inputs, num_items_in_batch)
        self._metrics["train"].pop("entropy", None)  # TRL's value, from the placeholder in `_compute_loss`
        if self._seen and len(self._seen) == self.args.gradient_accumulation_steps:
            step: Any = self._buffered_inputs
            self._record(self.accelerator.reduce(torch.stack(self._seen).sum(0), "sum"), step[-1])
            self._seen = []
        return loss

    # ---- the loss

    def _compute_loss(self, unwrapped_student: Any, inputs: Batch, num_items_in_batch: Any) -> tuple[Tensor, ...]:
        sums = self._sums(unwrapped_student, inputs)
        if not self._weighs:
            self._seen.append(sums.stack())
        elif not self._foresees:
            self._weigh(sums.stack(), None, inputs)
        weight = self._lambda if self._supervising else 1.0
        loss = sums.sft / inputs["answer_tokens"] + weight * sums.kl / inputs["units"]
        nothing = torch.zeros((), device=loss.device)  # placeholder for TRL's metrics; ours are in the sums
        return loss * self.accelerator.num_processes, nothing, nothing, nothing  # processes average their gradients

    def _sums(self, student: Any, batch: Batch) -> Sums:
        """Compute both losses of a batch in one student forward pass over the prompts with their answers and with their
        rollouts. A rollout's skipped tokens count as part of its prompt."""
        asked = [(p, z) for p, zs in zip(batch["prompt"], batch["rollout"], strict=True) for z in zs]
        prompts = batch["answer_prompt" if "answer_prompt" in batch else "prompt"]
        answered = [(p, y) for p, y in zip(prompts, batch["answer"], strict=True) if y]
        skip = self.params.skip_tokens
        prompts = [p for p, _ in [*answered, *asked]]
        skips = [0] * len(answered) + [skip] * len(asked)
        rollouts = [z[skip:] for _, z in asked]
        if not prompts:  # no attempt is usable
            zero: Any = sum(p.flatten()[0] * 0.0 for p in student.parameters() if p.requires_grad)
            return Sums(*[zero] * 5)
        states = self._states(student, prompts, [z for _, z in [*answered, *asked]], skips)
        targets = torch.tensor([token for _, answer in answered for token in answer], device=states.device).long()
        along_answers, along_rollouts = states.split([len(targets), len(states) - len(targets)])
        nothing = states.sum() * 0.0 if not len(states) else states.new_zeros(()).float()
        sft = kl = coverage = student_coverage = entropy = nothing
        with self.accelerator.autocast():
            if answered:
                alike = torch.ones(len(targets), device=states.device)
                sft = cross_entropy(along_answers, head_of(student), targets, alike).sum()
            if asked:
                kl, coverage, student_coverage, entropy = self._along(student, along_rollouts, rollouts, batch)
        return Sums(sft, kl, coverage, student_coverage, entropy)

    def _along(self, student: Any, states: Tensor, rollouts: list[list[int]], batch: Batch) -> tuple[Tensor, ...]:
        """Return the divergence, both coverages and the entropy, summed according to `reduction`."""
        how, head = self.how, head_of(student)
        tokens = torch.tensor([token for z in rollouts for token in z], device=states.device).long()
        parts = [part for row in batch["teacher"] for part in row]
        served = isinstance(parts[0], Likeliest)
        teacher = Likeliest.joined(parts, states.device) if served else torch.cat(parts).to(states.device)
        teacher_head = None if served else self.teacher.head(student)
        lengths = [len(z) for z in rollouts]
        shares = self._shares(lengths, states.device)
        scales = how.temperature**2 * shares
        if self.params.importance_cap is not None and "sampler" in batch:
            scales = scales * self._importance(states, head, tokens, lengths, batch)
        if teacher_head is not None and isinstance(teacher, Tensor) and takes_trl_divergence(student, how):
            found = distil_with_trl(states, head, teacher, teacher_head, how)
        else:
            # The gradient is taken before the loss is scaled, and any multiple will do: float16 would flush small ones.
            promised = scales / scales.mean().clamp(min=1e-9) if self.args.fp16 else scales
            found = distillation(states, head, teacher, teacher_head, how, tokens, promised)
        value, masses = found.value, (found.coverage, found.student_coverage, found.entropy)
        kl = (scales * value).sum()
        if how.estimator == "rao_blackwell":
            later = scales * reward_to_go(value.detach(), lengths)
            through = -(later * cross_entropy(states, head, tokens, later, self.params.rollout_temperature)).sum()
            kl = kl + through - through.detach()
        return (kl, *((shares * mass).sum() for mass in masses if mass is not None))

    def _shares(self, lengths: list[int], device: torch.device) -> Tensor:
        """Return each token's (N,) weight in the sum: 1 with `reduction: tokens`, else 1/L of its rollout."""
        sizes = torch.tensor(lengths, device=device)
        counts = torch.ones_like(sizes) if (self.params.reduction == "tokens") else sizes
        return counts.clamp(min=1).reciprocal().repeat_interleave(sizes)

    @torch.no_grad()
    def _importance(self, states: Tensor, head: Any, tokens: Tensor, lengths: list[int], batch: Batch) -> Tensor:
        """Return (N,): each rollout's mean of min(student / sampler, cap), repeated for each of its tokens."""
        skip = self.params.skip_tokens
        sampler = torch.tensor([v for row in batch["sampler"] for z in row for v in z[skip:]], device=states.device)
        likely = -cross_entropy(states, head, tokens, temperature=self.params.rollout_temperature)
        ratio = (likely - sampler).exp()
        means = sample_means(ratio.clamp(max=self.params.importance_cap), lengths)
        return means.repeat_interleave(torch.tensor(lengths, device=states.device))

    @torch.no_grad()
    def _teacher_states(self, prompts: list[list[int]], rollouts: list[list[int]]) -> list[Tensor] | list[Likeliest]:
        """Return the teacher's (tokens, H) hidden states for each rollout; logits would not fit in memory. A served
        teacher returns its top-k tokens instead."""
        wrapped = self.model_wrapped if self.teacher_model is None else self.teacher_model
        skip = self.params.skip_tokens
        if (told := self.teacher.along(prompts, rollouts, skip)) is not None:
            return told
        found: list[Tensor] = []
        with self.teacher.active(self.accelerator.unwrap_model(self.model_wrapped)) as model:
            for rows in self._slices(len(prompts), each=self.params.rollouts):
                spoken = rollouts[rows]
                given = (prompts[rows], spoken, [skip] * len(spoken))
                states = self._forward_redirection(wrapped, model, self._states, model, *given)
                found += states.split([len(z[skip:]) for z in spoken])
        if torch.cuda.is_available():
            torch.cuda.synchronize()  # so that the time counts as the teacher's
        return found


def _after_lead(row: Batch) -> Batch:
    """Return the row with its lead (trainers/data.py) at the end of both prompts."""
    lead = row.get("lead", [])
    return {**row, "prompt": row["prompt"] + lead, "teacher_prompt": row["teacher_prompt"] + lead, "lead": []}


class _Follow(TrainerCallback):
    """Updates the teacher after each optimiser step, and resets the optimiser when the second phase begins."""

    def __init__(self, trainer: ConditionedDistillation):
        self.trainer = trainer

    def on_train_begin(self, args: Any, state: Any, control: Any, **given: Any) -> None:
        self.trainer.begin_average()

    def on_step_end(self, args: Any, state: Any, control: Any, **given: Any) -> None:
        self.trainer.teacher.step()
        if state.global_step == self.trainer.sft_steps and given.get("optimizer") is not None:
            given["optimizer"].state.clear()


def two_phases(optimizer: torch.optim.Optimizer, args: Any, first: int, total: int, second_rate: float) -> LambdaLR:
    """Run `args`' schedule, with warm-up, over the `first` steps, then again over the rest, scaled by `second_rate`."""
    one, other = (
        get_scheduler(args.lr_scheduler_type, optimizer, args.get_warmup_steps(steps), steps).lr_lambdas[0]
        for steps in (first, total - first)
    )
    return LambdaLR(optimizer, lambda step: one(step) if step < first else second_rate * other(step - first))
