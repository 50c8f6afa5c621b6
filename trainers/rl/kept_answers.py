"""Measure during training how often a rewriter keeps the answer of held-out rows.

    heldout/fidelity   share of greedy rewrites that give the reference's answer, by the check that the reward uses

It is measured before the first step, every `heldout_every` steps and after the last. Rewrites that the check cannot
decide are excluded. It does not use the training RNG, so it does not affect the weights. Nothing is measured if the
weights are sharded (FSDP, ZeRO).
"""

import math
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from transformers import TrainerCallback

from refinery.errors import UserError
from refinery.models.local.reasoning import decode_reply
from refinery.models.tokens import context_of
from refinery.records import digest
from refinery.templates import render
from trainers.job import Run
from trainers.processes import split
from trainers.rl import rewriter as rewriting
from trainers.watch.base_model import ended, sample

METRIC = "heldout/fidelity"


class Fidelity(TrainerCallback):
    """Passes its measurements to `record(step, values)`."""

    def __init__(self, run: Run, trainer: Any, record: Callable[..., None]):
        self.run, self.trainer, self.record, self.check = run, trainer, record, run.job.params.check
        self.rows = [] if split(trainer.accelerator) else _rows(run)
        self.every = run.job.params.heldout_every or math.ceil(run.course.steps / 10)
        run.notes["heldout_rows"] = len(self.rows)

    def on_train_begin(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if state.global_step == 0:
            self._look(0)

    def on_step_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if state.global_step % self.every == 0 or state.global_step == self.run.last_step:
            self._look(state.global_step)

    def _look(self, step: int) -> None:
        if not self.rows or not self.trainer.accelerator.is_main_process:
            return
        pairs = zip(self._rewrites(), self.rows, strict=True)
        found = [rewriting.right(self.check, text, whole, of) for (text, whole), (_, of) in pairs]
        told = [kept for kept in found if kept is not None]
        if told:
            self.record(step, {METRIC: sum(told) / len(told)})

    def _rewrites(self) -> list[tuple[str, bool]]:
        """Return each row's greedy rewrite, and whether it finished without truncation."""
        tokenizer, limit = self.run.tokenizer, self.run.notes["rollout_limit"]
        model, prompts = self.trainer.accelerator.unwrap_model(self.trainer.model), [prompt for prompt, _ in self.rows]
        with self.trainer.accelerator.autocast():
            found = sample(model, tokenizer, prompts, limit, METRIC, temperature=0)
        whole = ended(model, tokenizer, found)
        words = [ids[:-1] if end else ids for ids, end in zip(found, whole, strict=True)]
        texts = [decode_reply(tokenizer, ids) for ids in words]
        return [(text.strip(), end) for text, end in zip(texts, whole, strict=True)]


def _rows(run: Run) -> list[tuple[list[int], str]]:
    """Return prompt and reference of the usable held-out rows. The choice does not depend on the seed."""
    examples = {example.id: example for example in run.job.extra["heldout"]}
    chosen = sorted(examples, key=digest)[: run.job.params.heldout_rows]
    try:
        rows = rewriting.prepare(replace(run.job, examples=[examples[i] for i in chosen]), run.tokenizer).rows
    except UserError:  # no row is usable
        return []
    room = (context_of(run.model.config) or math.inf) - run.notes["rollout_limit"]
    of = run.job.params.of
    return [(row.generation_prompt, render(of, examples[row.id].fields())) for row in rows if len(row.prompt) <= room]
