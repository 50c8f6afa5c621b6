"""Drop the rows with the highest values in a column, such as the `loss` or `cost` that `refinery attribute` writes.
`loss` is the default because the gradient-based `cost` preserved no more general skill
(tests/bench/results/attribution.md)."""

from collections.abc import Iterable, Sequence

from pydantic import Field

from refinery.ops._context import Context
from refinery.ops._draw import Column, numbers
from refinery.ops._table import Table, TableParams, dropped, kept
from refinery.records import Outcome

VERSION = 1
VARIABLES: tuple[str, ...] = ()
READS = (1, 1)


class Params(TableParams):
    share: float = Field(0.1, ge=0, le=1)
    """Share of the rows to drop; the count is rounded to a whole number."""
    by: Column = "{{ loss }}"
    """A column or template that gives each row a number; the rows with the highest are dropped."""


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """Kept rows stay in their order.

    scores: `cost`, and `highest`, the highest cost among the kept rows. Reasons: costly, not_a_number, template_error.
    """
    (table,) = tables
    costs, failures = numbers(params.by, table)
    order = sorted(costs, key=lambda each: (costs[each], each))
    stay = order[: max(0, len(order) - round(params.share * len(table)))]
    highest = costs[stay[-1]] if stay else None

    def outcomes() -> Iterable[Outcome]:
        staying = set(stay)
        for example in table:
            if failure := failures.get(example.id):
                yield dropped(example, failure.reason, detail=failure.detail)
                continue
            scores = {"cost": costs[example.id], "highest": highest}
            yield kept(example, scores=scores) if example.id in staying else dropped(example, "costly", scores)

    return outcomes()
