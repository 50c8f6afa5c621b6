"""Apply a person's decisions, from the file NAME.decisions.jsonl beside the spec (docs/review.md).

No spec needs to name it. Where that file has a line, the step `reviewed` is added after the rows that are trained on,
exported or written back, so nothing overrules a person.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from pydantic import PrivateAttr

from refinery.data.formats.decisions import Decision
from refinery.errors import UserError
from refinery.ops._context import Context
from refinery.ops._review.applying import decide_rows, overrule
from refinery.ops._review.matching import match_decisions
from refinery.ops._review.rows import list_rows
from refinery.ops._table import TableParams, kept
from refinery.records import Outcome

VERSION = 1


class Params(TableParams):
    digest: str = ""
    """Of the decisions; it is filled in."""

    _decisions: tuple[Decision, ...] | None = PrivateAttr(None)
    """As they were when the digest was taken: the viewer may add to the file during a run."""


async def apply_all(tables: Sequence[Any], params: Params, ctx: Context) -> Iterable[Outcome]:
    """Reasons: accepted, original_kept, edited and dropped_in_review, each with the score `line`, that of the file. The
    other rows keep their scores. A row that a check had left out counts as created."""
    (table,) = tables
    if params._decisions is None:
        raise UserError(f"step {ctx.step}: the decisions lie beside the spec; run the spec, not its store")
    given = (outcome for _, outcome in table.store.stream(table.fingerprint, split="train"))
    undecided = (kept(outcome.example, scores=outcome.scores) for outcome in given)
    matches = match_decisions(params._decisions, list_rows(table.store, table.fingerprint))
    return overrule(undecided, decide_rows(table.store, table.fingerprint, matches))
