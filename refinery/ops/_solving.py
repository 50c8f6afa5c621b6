"""Let the model solve a few rows first: that shows whether the others are worth paying for, and how long it writes."""

import heapq
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Any, cast

from pydantic import Field

from refinery.models.interface import Reply
from refinery.ops._context import Context, settled
from refinery.params import OpParams
from refinery.records import Example

ROOM = 2
"""A token limit is this many times the longest answer that the model finished."""
CUT_OFF = 0.25
"""If this share of its answers reached the limit, the longest that it finished tells nothing."""


class SolvingTrial(OpParams):
    """The first stage on a random sample of the rows. Its texts are used afterwards, so none is paid for twice."""

    rows: int = Field(32, ge=1)
    """Rows to try."""
    min_solved: float = Field(0.08, ge=0, le=1)
    """Share of them that must be accepted. Below it every row keeps its answer, unless there are no further rows."""


@dataclass(frozen=True)
class TrialResult:
    rows: int
    """Without those whose request may succeed later."""
    solved: int
    cut_off: int
    """Rows with an answer that reached the limit."""
    max_tokens: int
    """For the other rows."""
    is_stopped: bool
    ids: frozenset[str]

    def as_scores(self) -> dict[str, int]:
        return {name: getattr(self, name) for name in ("rows", "solved", "cut_off", "max_tokens")}


class _Recording:
    """A context that keeps its model's replies."""

    def __init__(self, ctx: Context, model: str):
        self._ctx, self._model, self.replies = ctx, model, list[Reply]()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._ctx, name)

    async def ask(self, model: str, *args: Any, **options: Any) -> Reply:
        reply = await self._ctx.ask(model, *args, **options)
        self.replies += [reply] * (model == self._model)
        return reply


async def try_solving(
    trial: SolvingTrial,
    list_rows: Callable[[], Iterable[Example]],
    solve: Callable[[Example, Context], Awaitable[bool | None]],
    model: str,
    max_tokens: int,
    ctx: Context,
) -> TrialResult:
    """Ids are digests, so the smallest are a random sample. `solve` returns None if a row says nothing of the model. A
    reference has fewer tokens than characters, so the longest one sets the least limit."""
    count = longest_reference = 0
    for row in list_rows():
        count, longest_reference = count + 1, max(longest_reference, len(row.answer))
    tried = heapq.nsmallest(trial.rows, list_rows(), key=lambda row: row.id)
    recordings = [_Recording(ctx, model) for _ in tried]
    verdicts = await settled(map(solve, tried, cast(list[Context], recordings), strict=True)) if tried else []
    rows, solved = sum(isinstance(each, bool) for each in verdicts), verdicts.count(True)
    cut_off = sum(any(reply.finish_reason == "length" for reply in each.replies) for each in recordings)
    lengths = [
        reply.completion_tokens for each in recordings for reply in each.replies if reply.finish_reason != "length"
    ]
    is_measured = max(lengths, default=0) > 0 and cut_off < CUT_OFF * rows
    limit = min(max_tokens, max(ROOM * max(lengths), longest_reference)) if is_measured else max_tokens
    is_stopped = count > len(tried) and solved < trial.min_solved * rows
    return TrialResult(rows, solved, cut_off, limit, is_stopped, frozenset(row.id for row in tried))
