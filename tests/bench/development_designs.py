"""Changes to the trainers that tests/bench/development.py tries, and that no setting of a spec makes."""

import copy
import json
import random
from collections import defaultdict, deque
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from importlib.resources import files
from pathlib import Path
from statistics import fmean
from unittest.mock import patch

import torch
from transformers import Trainer

from refinery.models.local.head import head_of
from refinery.ops._variants.intents import read_intents
from trainers.distill.trainer import ConditionedDistillation
from trainers.losses.chunked import distillation
from trainers.losses.divergences import Divergence
from trainers.sft.lwf import LwfTrainer, _stored_pairs
from trainers.sft.trainer import states_unpadded
from trainers.steering.pace import after_fit, after_score

BASE_WEIGHT = 0.002
"""iSDFT's (arXiv 2609.24646)."""
HEAD_EPSILON = 1e-4
"""Adam's usual one is 1e-8."""
CANDIDATES = 4
"""For each anchor of a step."""
WORST_DRIFT = 0.05
NEAR_ANCHORS = 120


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

    def end(pace, step, fit, min_steps, answer_loss=None):
        return after_score(pace, step, fit.exact, fit.rows, min_steps)

    return patch("trainers.steering.callback.after_fit", end)


@contextmanager
def draw_by_drift():
    """Each step takes, of CANDIDATES times as many anchors, those whose first token has drifted most. The run does not
    end while that drift is above WORST_DRIFT for any kind of prompt, over its last readings."""
    plain_loss, kinds, readings = LwfTrainer.compute_loss, [], defaultdict(partial(deque, maxlen=CANDIDATES))

    def list_pairs(run):
        kinds[:] = [example.meta.get("task") for example in run.job.extra["prompts"]]
        pairs = _stored_pairs(run)
        assert len(pairs) == len(kinds)
        return pairs

    def end_when_back(pace, step, fit, min_steps, answer_loss):
        worst = max((fmean(each) for each in readings.values() if len(each) == CANDIDATES), default=0)
        return after_fit(pace, step, fit, pace.last_step if worst > WORST_DRIFT else min_steps, answer_loss)

    def compute_loss(trainer, model, inputs, *arguments, **options):
        step = trainer.state.global_step
        order = torch.randperm(len(trainer.pairs), generator=torch.Generator().manual_seed(step))
        places = order[: CANDIDATES * trainer.rows].tolist()
        openings = [(trainer.pairs[place][0], trainer.pairs[place][1][:1]) for place in places]
        with torch.no_grad(), trainer.before.active(model) as base:
            now, before = states_unpadded(model, openings), states_unpadded(base, openings)
            drifts = distillation(now, head_of(model), before, head_of(base), Divergence()).value
        for place, drift in zip(places, drifts.tolist(), strict=True):
            readings[kinds[place]].append(drift)
        worst = [places[index] for index in drifts.topk(trainer.rows).indices]
        trainer._groups.update({id(trainer.pairs[place]): [trainer.pairs[place]] for place in worst})
        trainer.kl_places[step * trainer.rows : (step + 1) * trainer.rows] = worst
        return plain_loss(trainer, model, inputs, *arguments, **options)

    with (
        patch.object(LwfTrainer, "compute_loss", compute_loss),
        patch("trainers.sft.lwf._stored_pairs", list_pairs),
        patch("trainers.steering.callback.after_fit", end_when_back),
    ):
        yield


def add_near_anchors(spec):
    """Return keys of the spec: more anchors, which are other FAQs' questions. Half come with tools that do not fit."""
    shipped = files("refinery.data").joinpath("prompts", "rehearsal_prompts.jsonl").read_text("utf-8").splitlines()
    tools = [row["tools"] for row in map(json.loads, shipped) if "tools" in row]
    chance, lines = random.Random(0), []
    for number, intent in enumerate(chance.sample(read_intents(), NEAR_ANCHORS)):
        asked = {"role": "user", "content": chance.choice(intent.wordings)}
        row = {"messages": [asked, {"role": "assistant", "content": "The base's answer replaces this."}]}
        if number % 2:
            row["tools"] = chance.choice(tools)
        lines.append(json.dumps(row) + "\n")
    file = Path("runs", "near_prompts.jsonl").resolve()
    file.write_text("".join(lines), "utf-8")
    return {
        "sources.near": {"path": str(file), "split": {"validation": 0, "test": 0}},
        "graph.far": {"op": "off_topic", "from": ["near", "source"], "replies": ["-"], "max_cosine": 0.5},
        "graph.own_near": {"op": "generate", "from": "far", "max_tokens": 16, "cut_off": "keep", "on_error": "drop"},
        "graph.anchors.from": [*spec.graph["anchors"].upstream, "own_near"],
    }


DESIGNS = {
    "base_term": add_base_term,
    "head_epsilon": raise_head_epsilon,
    "scored_end": end_by_score,
    "drawn_by_drift": draw_by_drift,
}
