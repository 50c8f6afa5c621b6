"""How many rounds of waiting a plan needs: a request that depends on an answer goes into a later batch."""

import math
from collections.abc import Sequence
from typing import Any

from refinery.models.batch import ROWS_IN_FLIGHT
from refinery.params import marked
from refinery.plan.plan import StepPlan
from refinery.spec import catalog
from refinery.spec.spec import Spec, StepSpec

ALL_AT_ONCE = ("rewrite", "generate", "judge", "check_answer", "select")
"""Operations in which no request depends on another."""


def count_rounds(spec: Spec, plans: Sequence[StepPlan]) -> dict[str, int | None]:
    """Map each step that will send batches to its rounds at most, if no batch expires; None if that depends on the
    answers. Steps run one after another, so their rounds add up."""
    rounds: dict[str, int | None] = {}
    for plan in plans:
        if plan.requests and (per_row := _count_row_rounds(spec, spec.graph[plan.name])) != 0:
            rounds[plan.name] = per_row and per_row * max(1, math.ceil((plan.rows or 0) / ROWS_IN_FLIGHT))
    return rounds


def describe_rounds(rounds: dict[str, int | None]) -> str:
    total = sum(filter(None, rounds.values()))
    steps = ", ".join(f"{name} {count or 'as many as it takes'}" for name, count in rounds.items())
    amount = "an open number of rounds" if None in rounds.values() else f"at most {total} round{'s' * (total > 1)}"
    return f"batch: {amount} of waiting, each up to 24 hours ({steps}); batched requests cost half of `price`"


def _count_row_rounds(spec: Spec, step: StepSpec) -> int | None:
    params: Any = step.params
    batched = {path[0] for path, name in marked(params, "model") if spec.models[name].batch}
    if not batched:
        return 0
    if step.op in ALL_AT_ONCE or (step.op == "fuse" and params.rule == "pick"):
        return 1
    if step.op == "fuse":
        return int(params.rounds) * len(batched & {"model", "judges"})
    if step.op == "self_first":
        return len(params.stages) * len(batched & {"model", "judge"})
    if step.op == "questions":
        return 2 if params.form == "json" else 1
    if step.op == "demonstrate":
        return math.ceil(int(params.tries) / int(params.batch))
    requests = catalog.operation(step.op).requests
    return requests(params) if requests else None  # at worst each request waits for the one before
