"""Rewrite a few rows first, so that a model which cannot do it is not paid for all of them."""

import heapq
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from typing import Any

from pydantic import Field, model_validator

from refinery.errors import RowError
from refinery.ops._context import Context, settled
from refinery.params import OpParams, StepName
from refinery.records import Example, Outcome


class Trial(OpParams):
    """A rewrite is usable if it passes the trial's steps."""

    rows: int = Field(default=16, ge=1)
    """Rows to try. Their rewrites are used afterwards, so they are not paid for twice."""
    min_usable: float = Field(default=0.15, gt=0, le=1)
    """Share of them that must have a usable rewrite."""
    steps: tuple[StepName, ...] | None = None
    """The filters that a rewrite must pass, in this order. Default: those that follow it, up to the first fork."""
    filters: tuple[Any, ...] = ()
    """Not for a spec to set: loading fills in the settings of `steps`."""

    @model_validator(mode="before")
    @classmethod
    def _without_filters(cls, data: Any) -> Any:
        """A spec that was printed with all its keys can be loaded again."""
        if not isinstance(data, dict):
            return data
        return {key: value for key, value in data.items() if key != "filters"}


async def run_trial(
    trial: Trial, rows: Iterable[Example], rewrite: Callable[[Example], Awaitable[Outcome]], ctx: Context
) -> str | None:
    """Return why the other rows should not be rewritten, or None if they should. Ids are digests, so the smallest are a
    random sample. A row whose request may succeed later says nothing about the model."""
    from refinery.spec import catalog  # it imports the operations

    async def find_fault(row: Example) -> str | None:
        try:
            outcome = await rewrite(row)
            for step in trial.filters:
                apply = catalog.operation(step.op).apply
                if apply and outcome.example and not outcome.example.fell_back:
                    outcome = await apply(outcome.example, step.params, ctx)
        except RowError as error:
            return None if error.transient else error.reason
        return outcome.reason if outcome.example is None or outcome.example.fell_back else None

    tried = heapq.nsmallest(trial.rows + 1, rows, key=lambda row: row.id)
    if len(tried) <= trial.rows:  # no row is left to save on
        return None
    faults = Counter(filter(None, await settled(map(find_fault, tried[:-1]))))
    usable = trial.rows - faults.total()
    if usable >= trial.min_usable * trial.rows:
        return None
    reasons = ", ".join(f"{reason} {count}" for reason, count in faults.most_common())
    return f"only {usable} of {trial.rows} trial rows got a usable rewrite ({reasons})"
