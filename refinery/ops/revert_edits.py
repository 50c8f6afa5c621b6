"""Take back the edits of a light rewrite that the model finds less likely than the reference's own words.

One stilted synonym can cost more than all other edits save, and the row then has a higher loss than before. Both texts
are scored under the row's prompt, and each edit is charged with the loss of its words and the next few. The dearest go
first, until the text's loss is below the reference's. None goes if that would leave a mere copy. No model writes
anything. Put `faithfulness_filter` after this step.
"""

import asyncio
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate

import numpy as np
from pydantic import Field

from refinery.checks.copies import is_mere_copy
from refinery.checks.faithfulness import Texts
from refinery.errors import RowError
from refinery.ops._constrained.hunks import Hunk, list_hunks, revert_hunks
from refinery.ops._context import Context
from refinery.ops._row import RowParams, candidates_of, settle
from refinery.params import ModelName
from refinery.records import Example, Outcome
from refinery.text.words import cut_at_spaces

VERSION = 4
NEXT_WORDS = 2
"""A word that does not fit shows in the loss of those after it."""
MARGIN = 3.0
"""In nats of the whole text, since an edit's cost is only an estimate."""


class Params(RowParams):
    model: ModelName = "self"
    """It scores the texts."""
    max_cost: float = Field(6.0, ge=0)
    """In nats. An edit that costs more is taken back even if the text's loss is low enough."""


@dataclass(frozen=True, slots=True)
class TokenLosses:
    losses: np.ndarray
    starts: Sequence[int]
    """Each word's place in the text."""
    bounds: np.ndarray
    """Each word's first token, and then the number of tokens."""

    @property
    def mean(self) -> float:
        return float(self.losses.mean())

    def sum_excess(self, span: range, baseline: float) -> float:
        """Of the words that these characters touch, and the next ones."""
        first = max(bisect_left(self.starts, span.start) - 1, 0)
        last = min(bisect_left(self.starts, span.stop) + NEXT_WORDS, len(self.starts))
        return float((self.losses[self.bounds[first] : self.bounds[last]] - baseline).sum())


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """Only the response is edited.

    scores: `reference_loss`, `loss_before` and `loss` (nats a token), and `reverted` (each edit's `reference`,
    `response` and `cost`). Reasons of a row that is left as it is: nothing_to_revert, no_lower_loss.
    """
    texts = Texts(example.answer, example.response, example.question)
    old, new = await asyncio.gather(*(_score(example, text, params, ctx) for text in (texts.reference, texts.response)))
    scores = {"reference_loss": old.mean, "loss_before": new.mean, "loss": new.mean}
    costs = {
        hunk: new.sum_excess(hunk.new_span, old.mean) - old.sum_excess(hunk.old_span, old.mean)
        for hunk in list_hunks(texts.reference, texts.response)
    }
    if not (chosen := choose_hunks(texts, costs, float((new.losses - old.mean).sum()), params.max_cost)):
        return settle(example, example.response, example.candidates, scores, "nothing_to_revert")
    text = revert_hunks(texts.response, chosen)
    if (loss := (await _score(example, text, params, ctx)).mean) >= new.mean:
        return settle(example, example.response, example.candidates, scores, "no_lower_loss")
    reverted = [{"reference": each.old.strip(), "response": each.new.strip(), "cost": costs[each]} for each in chosen]
    candidates = [text if each == example.response else each for each in candidates_of(example)]
    return settle(example, text, candidates, {**scores, "loss": loss, "reverted": reverted})


def choose_hunks(texts: Texts, costs: Mapping[Hunk, float], excess: float, max_cost: float) -> list[Hunk]:
    """Those that save most for each word come first. `excess`: the nats that the response must lose."""
    chosen: list[Hunk] = []
    for hunk in sorted(costs, key=lambda hunk: -costs[hunk] / (1 + hunk.changed_words)):
        is_dear = costs[hunk] > (0 if excess > -MARGIN else max_cost)
        if is_dear and not is_mere_copy(replace(texts, response=revert_hunks(texts.response, [*chosen, hunk]))):
            chosen.append(hunk)
            excess -= costs[hunk]
    return chosen


async def _score(example: Example, text: str, params: Params, ctx: Context) -> TokenLosses:
    """A likelihood has no offsets, so the words' tokens are counted, and scaled where they do not add up."""
    likelihood, chunks = await ctx.loglikelihood(params.model, example.prompt, text), cut_at_spaces(text)
    if not likelihood.tokens or not chunks:
        raise RowError("empty_response")
    counts = np.cumsum([0, *await ctx.count_tokens(params.model, chunks)])
    ends = accumulate(map(len, chunks))
    starts = [end - len(chunk.lstrip()) for chunk, end in zip(chunks, ends, strict=True)]
    bounds = np.rint(counts * likelihood.tokens / counts[-1]).astype(int)
    return TokenLosses(-np.array(likelihood.logprobs), starts, bounds)


def requests(params: Params) -> int:
    """For each row, at most."""
    return 3


def scored_by(params: Params) -> list[str]:
    return [params.model]
