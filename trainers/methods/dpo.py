"""Direct preference optimisation (arXiv:2305.18290): a preferred answer becomes likelier than a worse one.

    L = -log σ(β · (log π(y₊|x)/π₀(y₊|x) - log π(y₋|x)/π₀(y₋|x)))

π₀ is the model before training. `data` is a `pairs` step, which builds pairs from judged candidates, or a source with
the columns `chosen` and `rejected`: y₊ is the row's response, y₋ its column `rejected`. Rows without a pair are dropped
and counted. The other losses are TRL's, on the same log-probabilities.
"""

from collections import Counter
from dataclasses import replace
from typing import Any, ClassVar, Literal

from pydantic import Field, model_validator

from refinery.data.pairs import rejected
from refinery.errors import RowError, UserError
from refinery.records import Example
from trainers import data
from trainers.data import Prepared, Row
from trainers.job import Run, TrainJob
from trainers.memory.use import MemoryUse, MicroBatch
from trainers.params import TrainParams
from trainers.setup import Conditions, Setup

VERSION = 1


class Params(TrainParams):
    PACKS: ClassVar[bool] = False

    beta: float = Field(0.1, gt=0)
    """How close the model stays to the one before training; τ for ipo."""
    loss: Literal[
        "sigmoid",
        "hinge",
        "ipo",
        "nca_pair",
        "bco_pair",
        "sppo_hard",
        "apo_zero",
        "apo_down",
        "discopop",
        "sigmoid_norm",
    ] = "sigmoid"
    """sigmoid is DPO's own. ipo (arXiv:2310.12036) and sigmoid_norm take means over tokens: length counts less."""

    @model_validator(mode="after")
    def _whole_answers(self) -> Params:
        self.refuse_unused(True, "on a method that learns from pairs of last answers", "turns")
        if self.lora is not None and self.lora.dropout:
            raise ValueError("the two models are compared without dropout: leave lora.dropout at 0")
        return self

    def choose_auto(self, rows: Any) -> dict[str, Any]:
        return {"turns": "last", "schedule": "cosine"}

    @property
    def rate_factor(self) -> float:
        return 0.1

    def declare_memory(self, batch: MicroBatch) -> MemoryUse:
        return replace(super().declare_memory(batch), frozen="reference")

    @classmethod
    def set_up(cls, conditions: Conditions) -> Setup:
        return Setup(refusal="it learns from preference pairs, and these rows have one answer each")


def prepare(job: TrainJob, tokenizer: Any) -> Prepared:
    """Return the rows whose two answers both fit. Raises UserError if no row is left."""
    worse: dict[str, Example] = {}
    dropped = Counter[str]()
    for example in job.examples:
        try:
            worse[example.id] = replace(example, response=rejected(example))
        except RowError as error:
            dropped[error.reason] += 1
    if not worse:
        why = ", ".join(f"{reason} {count}" for reason, count in dropped.items()) or "there were no rows"
        raise UserError(f"no preference pairs to train on ({why}): let data be a step `pairs`, or a source with pairs")
    one = data.prepare(
        [example for example in job.examples if example.id in worse], tokenizer, max_length=job.params.max_length
    )
    other = data.prepare([worse[row.id] for row in one.rows], tokenizer, max_length=job.params.max_length)
    better = {row.id: row for row in one.rows}
    rows = [_pair(better[row.id], row) for row in other.rows]
    return replace(one, rows=rows, dropped=dropped + one.dropped + other.dropped)


def _pair(one: Row, other: Row) -> Row:
    """Pair two rows. A template may end the prompt differently before reasoning; that part moves to the answers."""
    both = zip(one.prompt, other.prompt, strict=False)
    shared = next((i for i, (a, b) in enumerate(both) if a != b), min(len(one.prompt), len(other.prompt)))
    answer, rejected = one.prompt[shared:] + one.answer, other.prompt[shared:] + other.answer
    return replace(one, prompt=one.prompt[:shared], answer=answer, rejected=rejected)


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from trainers.sft.preference import on_pairs

    return on_pairs(run)
