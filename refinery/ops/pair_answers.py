"""Give each row of the first step under `from` the answer that the second has to the same question, as its response.

So what another tool made of a file can be viewed, measured and reviewed like a rewrite. Case and spacing of a question
do not count, and the rows of a repeated one are paired by their ids, or else in order.
"""

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from refinery.data.splits import normalise_prompt
from refinery.models.encoder import DEFAULT
from refinery.ops._context import Context
from refinery.ops._review.rows import read_own_id
from refinery.ops._table import Table, TableParams, changed, dropped, kept
from refinery.records import ONLY_READ, Example, Outcome, digest

VERSION = 1
READS = (2, 2)
PASSES_FIRST = True


class Params(TableParams):
    encoder: str = DEFAULT
    """The sentence encoder by which `diagnose` and the viewer measure the pairs."""


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """A row also gets the columns that only its partner has. Reasons: ok, no_pair, and only_read for the rows of the
    second step."""
    return _list_outcomes(*tables)


def _list_outcomes(before: Table, after: Table) -> Iterator[Outcome]:
    for row, partner in pair_rows(before, after):
        if partner is None:
            yield dropped(row, "no_pair")
            continue
        paired = replace(row, response=partner.response, meta=partner.meta | row.meta)
        yield kept(paired) if paired.response == row.response else changed(paired)
    own = set(before.ids)
    yield from (dropped(row_id, ONLY_READ) for row_id in after.ids if row_id not in own)


def pair_rows(before: Iterable[Example], after: Iterable[Example]) -> Iterator[tuple[Example, Example | None]]:
    """`before` is read twice."""
    keys = [_identify(row) for row in before]
    named = {key for key in keys if key[1] is not None}
    waiting: defaultdict[tuple[str, str | None], deque[Example]] = defaultdict(deque)
    for row in after:
        question, own_id = _identify(row)
        waiting[question, own_id if (question, own_id) in named else None].append(row)
    for row, (question, own_id) in zip(before, keys, strict=True):
        partners = waiting.get((question, own_id)) or waiting.get((question, None))
        yield row, partners.popleft() if partners else None


def _identify(row: Example) -> tuple[str, str | None]:
    return digest(normalise_prompt(row.prompt)), read_own_id(row.meta)


def row_bytes(params: Params) -> int:
    return 2000  # the second step's rows are held in memory
