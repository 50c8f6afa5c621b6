"""Rewrite a few rows first, so that a model which cannot do it is not paid for all of them."""

import heapq
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable

from pydantic import Field

from refinery.errors import RowError
from refinery.ops import check_answer, faithfulness_filter, grounding_filter, lexical_filter, semantic_filter
from refinery.ops._context import Context, settled
from refinery.params import OpParams
from refinery.records import Example, Outcome

_FILTERS = (lexical_filter, check_answer, semantic_filter, grounding_filter, faithfulness_filter)


class TrialWording(lexical_filter.Params):
    """The parameters of `lexical_filter`."""


class TrialCheck(check_answer.Params):
    """The parameters of `check_answer`."""


class TrialSimilarity(semantic_filter.Params):
    """The parameters of `semantic_filter`, without quantiles."""

    min_quantile: None = None
    max_quantile: None = None


class TrialGrounding(grounding_filter.Params):
    """The parameters of `grounding_filter`."""


class TrialFaithfulness(faithfulness_filter.Params):
    """The parameters of `faithfulness_filter`."""


class Trial(OpParams):
    """A rewrite is usable if it passes these filters, which are meant to be those of the steps after it."""

    rows: int = Field(16, ge=1)
    """Rows to try. Their rewrites are used afterwards, so they are not paid for twice."""
    min_usable: float = Field(0.15, gt=0, le=1)
    """Share of them that must have a usable rewrite."""
    check_answer: TrialCheck | None = None
    """The parameters of a `check_answer` step."""
    semantic_filter: TrialSimilarity | None = None
    """Those of a `semantic_filter` step, without quantiles."""
    grounding_filter: TrialGrounding | None = None
    """Those of a `grounding_filter` step."""
    faithfulness_filter: TrialFaithfulness | None = None
    """Those of a `faithfulness_filter` step."""
    lexical_filter: TrialWording | None = None
    """Those of a `lexical_filter` step, which runs first. Without `mere_copies`, a writer that only copies passes."""

    @property
    def version(self) -> int:
        """Rises when a filter changes. The other three do not count: released stores hold trials with them."""
        wording = lexical_filter.version(self.lexical_filter) if self.lexical_filter else 0
        return wording + (faithfulness_filter.VERSION if self.faithfulness_filter else 0)


async def run_trial(
    trial: Trial, rows: Iterable[Example], rewrite: Callable[[Example], Awaitable[Outcome]], ctx: Context
) -> str | None:
    """Return why the other rows should not be rewritten, or None if they should. Ids are digests, so the smallest are a
    random sample. A row whose request may succeed later says nothing about the model."""

    async def find_fault(row: Example) -> str | None:
        try:
            outcome = await rewrite(row)
            for module in _FILTERS:
                params = getattr(trial, module.__name__.rpartition(".")[2])
                if params is not None and outcome.example and not outcome.example.fell_back:
                    outcome = await module.apply(outcome.example, params, ctx)
        except RowError as error:
            return None if error.transient else error.reason
        return outcome.reason if outcome.example is None or outcome.example.fell_back else None

    tried = heapq.nsmallest(trial.rows, rows, key=lambda row: row.id)
    faults = Counter(filter(None, await settled(map(find_fault, tried)))) if tried else Counter()
    usable = len(tried) - faults.total()
    if usable >= trial.min_usable * len(tried):
        return None
    reasons = ", ".join(f"{reason} {count}" for reason, count in faults.most_common())
    return f"only {usable} of {len(tried)} trial rows got a usable rewrite ({reasons})"
