"""Move rows to the validation or the test split, so that later steps and training leave them alone.

Groups of rows are ordered by a digest of the seed and their value, and fill train, validation and test in turn (like
the source's own `split`, refinery/data/sources.py), so rows added later move few others.

Rows moved here are for other tools: `export` writes them. `train.tune` and the benchmarks heldout and
heldout_validation evaluate only the rows that `source.split` holds out.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from pydantic import Field, model_validator

from refinery.data.settings import SplitSpec
from refinery.data.sources import assign
from refinery.data.splits import Conversations
from refinery.errors import RowError
from refinery.ops._context import Context
from refinery.ops._draw import Column
from refinery.ops._table import Table, TableParams, changed, dropped, kept
from refinery.records import Outcome, digest
from refinery.templates import render

VERSION = 2


class Params(TableParams):
    validation: float = Field(0.0, ge=0, lt=1)
    """Share of the rows to move to validation."""
    test: float = Field(0.0, ge=0, lt=1)
    """Share of the rows to move to test; the rest stays in train."""
    by: Column | None = None
    """A column or template: rows with the same value stay together, as do rows without a value. Without it,
    identical rows stay together, and rows cut from one conversation."""
    seed: int | None = None
    """Defaults to the spec's seed."""

    @model_validator(mode="after")
    def _moves_some(self) -> Params:
        if not 0 < self.validation + self.test < 1:
            raise ValueError("`validation` plus `test` must be above 0 and below 1")
        return self


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """scores: `split` and, with `by`, `group`. Reasons: ok (stays in train), moved_to_validation, moved_to_test, and
    template_error (dropped) if `by` fails."""
    (table,) = tables
    groups: dict[str, str] = {}
    failures: dict[str, RowError] = {}
    conversations = Conversations()
    for example in table:
        conversations.add(example.prompt, example.answer)
        try:
            groups[example.id] = render(params.by, example.fields()) if params.by else example.id
        except RowError as error:
            failures[example.id] = error
    ids = list(groups)
    for rows in conversations.find_groups(identical=True) if params.by is None else ():
        groups |= dict.fromkeys((ids[row] for row in rows), min(ids[row] for row in rows))
    seed = ctx.seed if params.seed is None else params.seed
    shares = SplitSpec(validation=params.validation, test=params.test, seed=seed)
    names = assign(list(groups.values()), shares)

    def outcomes() -> Iterable[Outcome]:
        for example in table:
            if failure := failures.get(example.id):
                yield dropped(example, failure.reason, detail=failure.detail)
                continue
            name = names[digest(groups[example.id])]
            scores = {"split": name, **({"group": groups[example.id]} if params.by else {})}
            if name == example.split:
                yield kept(example, scores=scores)
            else:
                yield changed(replace(example, split=name), f"moved_to_{name}", scores)

    return outcomes()
