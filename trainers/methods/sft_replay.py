"""Supervised fine-tuning with general rows among the new ones, at a fixed share.

Every pass has all new rows once, plus enough rows of `replay` to make up `ratio` of the total. Replayed rows are drawn
in their own shuffled passes. This is the baseline for methods against forgetting; 1 to 30% are usual. A `demonstrate`
step can give the base model's own answer to rows without a good original one.
"""

from typing import Any, Literal

from pydantic import Field

from refinery.params import ReplayName
from trainers import data
from trainers.job import Run, TrainJob
from trainers.params import TrainParams

VERSION = 1


class Params(TrainParams):
    replay: ReplayName
    """The step or source whose train rows are replayed. `earlier`: the rows of all earlier stages (`train.stages`); the
    first stage has none and trains like `sft`."""
    ratio: float = Field(0.1, gt=0, lt=1)
    """Their share of all rows, or of all trained tokens."""
    by: Literal["row", "token"] = "row"
    """Whether `ratio` is a share of rows or of trained tokens."""


def plan(job: TrainJob, prepared: data.Prepared, tokenizer: Any) -> tuple[data.Plan, dict[str, Any]]:
    """Return the plan of new and replayed rows, and its entries for the manifest."""
    from trainers.sft.replay import mixed, replay_rows

    replay, dropped = replay_rows(job, tokenizer)
    params = job.params
    made = mixed(prepared.rows, replay, params, job.seed) if replay else data.plan(prepared.rows, params, job.seed)
    first = len(prepared.rows)
    old = [made.rows[place] for place in made.places if place >= first]
    tokens = sum(len(made.rows[place].answer) for place in made.places)
    notes = {"replay_rows": len(replay), "replay_dropped": dropped, "replayed": len(old)}
    return made, {**notes, "replayed_token_share": sum(len(row.answer) for row in old) / tokens}


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from trainers.sft.trainer import supervised

    return supervised(run)
