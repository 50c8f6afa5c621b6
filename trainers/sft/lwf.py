"""Supervised fine-tuning with a divergence from the model before training, on separate prompts."""

from functools import cached_property, partial
from typing import Any

import torch
from torch import Tensor
from trl.models.utils import _ForwardRedirection

from refinery.anchors.divergence import weigh_tokens
from refinery.models.interface import BY_WEIGHTS
from refinery.models.local import passes
from refinery.models.local.head import head_of
from refinery.models.local.packing import Pair, states
from refinery.records import digest
from refinery.versions import versions
from trainers import processes
from trainers.data import order, prepare
from trainers.job import Run, get_compute_dtype
from trainers.losses.chunked import HeadGradient, distillation
from trainers.losses.divergences import Divergence
from trainers.losses.trl_divergence import distil_with_trl, takes_trl_divergence
from trainers.sft.cached_directions import Reading, recall_directions
from trainers.sft.projection import find_directions, project_gradients
from trainers.sft.trainer import SupervisedTrainer, states_unpadded, supervised
from trainers.teachers import Teacher
from trainers.watch.base_model import general_prompts, original, sample
from trainers.weights.initial import check_vocabulary, load_base

GROUP = 16
"""Pairs that the frozen model reads at once on a CPU: each pass repeats the prompts' shared beginning."""


class LwfTrainer(SupervisedTrainer):
    """Each optimiser step after `unanchored_steps` adds `rows` of the `pairs`, drawn in their own shuffled passes and
    spread over the step's micro-batches. The divergence is the mean over their answer tokens in the step, regardless of
    `micro_batch_size`, plus `first_token_share` times the mean over their first tokens."""

    before: Teacher
    pairs: list[Pair]
    kl_places: list[int]
    rows: int
    mu: float
    first_token_share: float = 0.0
    unanchored_steps: int = 0
    _at: tuple[int, int] = (-1, 0)

    @cached_property
    def reference_states(self) -> dict[int, Tensor]:
        """The frozen model's hidden states, by `id` of the pair."""
        return {}

    def compute_loss(
        self, model: Any, inputs: dict[str, Any], return_outputs: bool = False, num_items_in_batch: Any = None
    ) -> Tensor:
        step, parts = self.state.global_step, self.args.gradient_accumulation_steps
        part = self._at[1] + 1 if self._at[0] == step else 0
        self._at = (step, part)
        start = (step - self.unanchored_steps) * self.rows
        window = [self.pairs[place] for place in self.kl_places[start : start + self.rows]] if start >= 0 else []
        own, tokens = window[part::parts], sum(len(answer) for _, answer in window)
        loss: Tensor
        if self._padded(model, inputs) or num_items_in_batch is None:
            loss, hidden = super().compute_loss(model, inputs, num_items_in_batch=num_items_in_batch), None
            shared, scale = None, 1.0
        else:
            shared, scale = HeadGradient(), self.mu * float(num_items_in_batch) / max(1, tokens)
            loss, hidden = self._unpadded_loss(model, inputs, num_items_in_batch, own, shared)
        kl = loss.new_zeros(())
        if own:
            inner = self.accelerator.unwrap_model(model)
            weights = weigh_tokens(own, window, self.first_token_share).to(loss.device)
            kl = _ForwardRedirection()(model, inner, self._kl, inner, own, hidden, shared, scale, weights) / tokens
        self._metrics["train"]["sft_loss"].append(self.accelerator.gather(loss.detach()).mean().item() * parts)
        if window:
            self._metrics["train"]["kl_loss"].append(kl.item() * parts)
        return loss + self.mu * kl

    def _kl(
        self,
        model: Any,
        pairs: list[Pair],
        hidden: Tensor | None,
        shared: HeadGradient | None,
        scale: float,
        weights: Tensor,
    ) -> Tensor:
        """`hidden`: the model's states along the answers, if they are computed already. `weights`: of their
        tokens. `scale`: what a weight of 1 is in `shared`."""
        tokenizer: Any = self.processing_class
        pad = tokenizer.pad_token_id
        tokens = sum(len(prompt) + len(answer) for prompt, answer in pairs)
        # however short the anchors of an unpadded step are, recalling their states costs less than a pass
        unpadded = hidden is not None or (self.accelerator.num_processes == 1 and passes.pays(model, tokens))
        with self.accelerator.autocast():
            with torch.no_grad(), self.before.active(model) as original:
                reference = self._recall_states(original, pairs) if unpadded else states(original, pairs, pad)[0]
                head_before = head_of(original)
            if hidden is None:
                hidden = states_unpadded(model, pairs) if unpadded else states(model, pairs, pad)[0]
            if takes_trl_divergence(model, Divergence()):
                found = distil_with_trl(hidden, head_of(model), reference, head_before, Divergence())
            else:
                scales = scale * weights
                found = distillation(hidden, head_of(model), reference, head_before, Divergence(), None, scales, shared)
            return (found.value * weights).sum()

    def _recall_states(self, original: Any, pairs: list[Pair]) -> Tensor:
        """Compute each pair once, with a fixed group of others: its rounding then does not depend on where a run
        resumed."""
        for pair in pairs:
            if id(pair) not in self.reference_states:
                group = self._groups[id(pair)]
                parts = states_unpadded(original, group).split([len(answer) for _, answer in group])
                self.reference_states.update(zip(map(id, group), parts, strict=True))
        return torch.cat([self.reference_states[id(pair)] for pair in pairs])

    @cached_property
    def _groups(self) -> dict[int, list[Pair]]:
        """Each unread pair's group, by its `id`: the pairs of a few steps in a row, where they are first drawn."""
        drawn = (self.pairs[place] for place in dict.fromkeys(self.kl_places))
        used = [pair for pair in drawn if id(pair) not in self.reference_states]
        size = self.rows * max(1, GROUP // self.rows)
        groups = (used[start : start + size] for start in range(0, len(used), size))
        return {id(pair): group for group in groups for pair in group}


def lwf(run: Run) -> LwfTrainer:
    """The trainer of one run (trainers/methods/lwf.py has the parameters)."""
    params = run.job.params
    if params.init:
        check_vocabulary(run)
        before = Teacher("copy", load_base(run))
    else:
        before = original(run)
    pairs = _stored_pairs(run) if params.answers == "stored" else _sampled_pairs(run, before)
    directions, known_states = _read_general_inputs(run, pairs) if params.protected_rank else ({}, {})
    trainer = supervised(run, LwfTrainer)
    project_gradients(run.model, directions)
    trainer.before, trainer.pairs, trainer.mu = before, pairs, params.mu
    trainer.first_token_share = params.first_token_share
    trainer.reference_states.update(known_states)
    trainer.rows = params.kl_rows or params.batch_size
    trainer.unanchored_steps = params.count_unanchored_steps(run.course.steps)
    anchored_steps = run.arguments["max_steps"] - trainer.unanchored_steps
    trainer.kl_places = order(len(pairs), anchored_steps * trainer.rows, run.job.seed)
    run.notes |= {"kl_prompts": len(pairs), "kl_tokens": sum(len(answer) for _, answer in pairs)}
    return trainer


def _read_general_inputs(run: Run, pairs: list[Pair]) -> tuple[dict[str, Tensor], dict[int, Tensor]]:
    """Return the directions, and the hidden states that the same passes give, by `id` of the pair. The model is still
    the base, but only in float32 does it round as its frozen copy does."""
    job, shuffled = run.job, [pairs[place] for place in order(len(pairs), len(pairs), 0)]

    def measure() -> Reading:
        hidden = list[Tensor]()
        wanted = hidden if get_compute_dtype(run) == "float32" else None
        freezes = job.params.freeze_layers > 0
        return find_directions(run.model, shuffled, job.params.protected_rank, wanted, skip_frozen=freezes), hidden

    settings = job.params.model_dump(mode="json", include={"protected_rank", "freeze_layers", "lora"})
    arithmetic = [get_compute_dtype(run), str(run.model.dtype), run.model.device.type, job.fast_paths, versions()]
    name = digest([job.base_identity, settings, arithmetic, shuffled])
    is_by_digest = job.base_identity.startswith(BY_WEIGHTS)  # an earlier stage, trained again, may end elsewhere
    directions, hidden = processes.shared(partial(recall_directions, name, measure) if is_by_digest else measure)
    run.notes["protected_layers"] = len(directions)
    return directions, {id(pair): each.to(run.model.device) for pair, each in zip(shuffled, hidden, strict=False)}


def _stored_pairs(run: Run) -> list[Pair]:
    prepared = prepare(run.job.extra["prompts"], run.tokenizer, max_length=run.job.params.max_length)
    if prepared.dropped:
        run.notes["kl_dropped"] = dict(prepared.dropped)
    return [(row.prompt, row.answer) for row in prepared.rows]


def _sampled_pairs(run: Run, before: Teacher) -> list[Pair]:
    params = run.job.params
    prompts = general_prompts(run, params.prompt_count)
    model = before.frozen if params.init else run.model
    answers = sample(model, run.tokenizer, prompts, params.max_completion_length, f"before/{run.job.seed}")
    return [(prompt, answer) for prompt, answer in zip(prompts, answers, strict=True) if answer]
