"""Changes to the trainers that tests/bench/development.py tries, and that no setting of a spec makes."""

import copy
from dataclasses import replace
from unittest.mock import patch

import torch
from transformers import Trainer

from refinery.models.local.head import head_of
from trainers.distill.trainer import ConditionedDistillation
from trainers.losses.chunked import distillation
from trainers.losses.divergences import Divergence
from trainers.sft.lwf import LwfTrainer
from trainers.sft.trainer import states_unpadded
from trainers.steering.pace import after_score

BASE_WEIGHT = 0.002
"""iSDFT's (arXiv 2609.24646)."""
HEAD_EPSILON = 1e-4
"""Adam's usual one is 1e-8."""
CANDIDATES = 4
"""For each anchor of a step."""


def add_base_term():
    """SDFT's loss plus BASE_WEIGHT · KL(base || student) along the rollouts. The base sees no demonstration."""
    plain_sums = ConditionedDistillation._sums

    def sums(trainer, student, batch):
        if not hasattr(trainer, "base_copy"):
            assert trainer.state.global_step == 0, "this design does not resume: delete the run's checkpoint"
            trainer.base_copy = copy.deepcopy(student).requires_grad_(False)
        with patch.object(trainer, "_along", wraps=trainer._along) as along:
            found = plain_sums(trainer, student, batch)
        _, states, rollouts, _ = along.call_args.args
        with torch.no_grad():
            before = states_unpadded(trainer.base_copy, list(zip(batch["prompt"], rollouts, strict=True)))
        shares = trainer._shares([len(rollout) for rollout in rollouts], states.device)
        heads = head_of(student), head_of(trainer.base_copy)
        from_base = distillation(states, heads[0], before, heads[1], Divergence(), None, BASE_WEIGHT * shares)
        return replace(found, kl=found.kl + BASE_WEIGHT * (shares * from_base.value).sum())

    return patch.object(ConditionedDistillation, "_sums", sums)


def raise_head_epsilon():
    """The output layer then hardly moves for tokens that the rows lack (arXiv 2610.09835)."""
    plain_create = Trainer.create_optimizer

    def create(trainer, *arguments, **options):
        optimizer = plain_create(trainer, *arguments, **options)
        head = trainer.model.get_output_embeddings().weight
        if isinstance(trainer, LwfTrainer) and optimizer.param_groups[-1]["eps"] != HEAD_EPSILON:
            (group,) = [group for group in optimizer.param_groups if any(each is head for each in group["params"])]
            group["params"] = [each for each in group["params"] if each is not head]
            optimizer.add_param_group(group | {"params": [head], "eps": HEAD_EPSILON})
        return optimizer

    return patch.object(Trainer, "create_optimizer", create)


def end_by_score():
    """As the distillation methods end: by the share of validation rows whose greedy answer is right."""

    def after_fit(pace, step, fit, min_steps, answer_loss=None):
        return after_score(pace, step, fit.exact, fit.rows, min_steps)

    return patch("trainers.steering.callback.after_fit", after_fit)


def draw_by_drift():
    """Each step takes, of CANDIDATES times as many anchors, those whose first token has drifted most."""
    plain_loss = LwfTrainer.compute_loss

    def compute_loss(trainer, model, inputs, *arguments, **options):
        step = trainer.state.global_step
        order = torch.randperm(len(trainer.pairs), generator=torch.Generator().manual_seed(step))
        places = order[: CANDIDATES * trainer.rows].tolist()
        openings = [(trainer.pairs[place][0], trainer.pairs[place][1][:1]) for place in places]
        with torch.no_grad(), trainer.before.active(model) as base:
            now, before = states_unpadded(model, openings), states_unpadded(base, openings)
            drifts = distillation(now, head_of(model), before, head_of(base), Divergence()).value
        worst = [places[index] for index in drifts.topk(trainer.rows).indices]
        trainer._groups.update({id(trainer.pairs[place]): [trainer.pairs[place]] for place in worst})
        trainer.kl_places[step * trainer.rows : (step + 1) * trainer.rows] = worst
        return plain_loss(trainer, model, inputs, *arguments, **options)

    return patch.object(LwfTrainer, "compute_loss", compute_loss)


DESIGNS = {
    "base_term": add_base_term,
    "head_epsilon": raise_head_epsilon,
    "scored_end": end_by_score,
    "drawn_by_drift": draw_by_drift,
}
