"""A row operation's access to text, likelihoods and embeddings, from the models and encoders that the spec names."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator
from typing import Any, Protocol

import numpy as np

from refinery.errors import RowError
from refinery.models.interface import Likelihood, Model, Reply, Sampling
from refinery.records import Message

WINDOW = 256
"""Default number of items in flight in `Context.map`."""


class Provider(Protocol):
    """Where a context's models and encoders come from: a run's `Services`, or a plan that only looks up answers."""

    async def model(self, name: str) -> Model: ...

    async def embed(self, encoder: str, texts: list[str]) -> np.ndarray: ...

    async def entail(self, cross_encoder: str, pairs: list[tuple[str, str]]) -> np.ndarray: ...

    async def count_tokens(self, model: str, texts: list[str]) -> list[int]: ...


class Context:
    """One step's access to models and encoders. Calls for many rows run concurrently; each may raise RowError."""

    def __init__(self, step: str, seed: int, provider: Provider, window: int = WINDOW):
        self.step, self.seed, self.window = step, seed, window
        self.prepared: Any = None
        """The result of the op's `prepare` over all rows, if it has one."""
        self.remembered: dict[str, Any] = {}
        """What a step works out once, for all its rows in this process."""
        self.note: Callable[[RowError | None], None] = lambda _: None
        """Called by `map` with each item's failure, or None; an exception from it stops the remaining items."""
        self._provider = provider

    async def ask(self, model: str, messages: list[Message], *, sample: int = 0, **sampling: Any) -> Reply:
        """Return one answer from the named model. Equal requests give equal answers, also across runs; `sample`
        distinguishes samples of one prompt.

        `sampling` takes the fields of `Sampling`: temperature (default 0), top_p, top_k, max_tokens (512), stop,
        schema, reasoning. Messages that end with an assistant turn are continued: the reply's text is the continuation.
        `schema` is a JSON Schema that the server is asked to enforce; not every backend can, so parse the answer
        strictly.
        """
        return await (await self._provider.model(model)).generate(messages, self._sampling(sampling), sample)

    async def complete(self, model: str, text: str, *, sample: int = 0, **sampling: Any) -> Reply:
        """Complete the raw `text`, without a chat template."""
        return await (await self._provider.model(model)).generate(text, self._sampling(sampling), sample)

    def _sampling(self, given: dict[str, Any]) -> Sampling:
        return Sampling(seed=self.seed, **{**given, "stop": tuple(given.get("stop", ()))})

    async def user_slot(self, model: str) -> str:
        """Return the chat template's text before the user's content. Completing it yields an instruction of the kind
        the model expects (Magpie, arXiv:2406.08464, section 2.1). Raises UserError if only the server has the
        template."""
        return await (await self._provider.model(model)).user_slot()

    async def loglikelihood(self, model: str, messages: list[Message], continuation: str) -> Likelihood:
        """Log-probabilities (nats) of `continuation` as the assistant's turn after `messages`."""
        return await (await self._provider.model(model)).loglikelihood(messages, continuation)

    async def embed(self, encoder: str, texts: list[str]) -> np.ndarray:
        """(n, d) float32 unit vectors in the order of `texts`; a text without a token gives a zero vector."""
        return await self._provider.embed(encoder, texts)

    async def entail(self, cross_encoder: str, pairs: list[tuple[str, str]]) -> np.ndarray:
        """(n, 2) probabilities that each (premise, hypothesis) is an entailment, and that it is a contradiction."""
        return await self._provider.entail(cross_encoder, pairs)

    async def count_tokens(self, model: str, texts: list[str]) -> list[int]:
        """Count each text's tokens, without special tokens. Raises UserError if the model's tokenizer is
        unavailable."""
        return await self._provider.count_tokens(model, texts)

    async def map[Item, Result](
        self, function: Callable[[Item], Awaitable[Result]], items: Iterable[Item]
    ) -> list[Result | RowError]:
        """Run `await function(item)` for every item, `window` at a time. Return each result or its RowError, in item
        order. Any other error stops the rest and is raised."""
        results: list[Any] = []
        waiting = iter(items)
        await side_by_side(_work(function, waiting, results, self.note) for _ in range(self.window))
        return results


async def settled[Result](calls: Iterable[Awaitable[Result]]) -> list[Result | RowError]:
    """Run one row's calls concurrently, and return each result or its RowError. A transient RowError is raised, so that
    the whole row is retried."""

    async def one(call: Awaitable[Result]) -> Result | RowError:
        try:
            return await call
        except RowError as error:
            return error

    waiting = [one(call) for call in calls]
    found = [await waiting[0]] if len(waiting) == 1 else await asyncio.gather(*waiting)
    if late := next((each for each in found if isinstance(each, RowError) and each.transient), None):
        raise late
    return found


async def side_by_side(work: Iterable[Coroutine[Any, Any, None]]) -> None:
    """Run all coroutines concurrently; an exception in one cancels the others and is raised."""
    workers = [asyncio.create_task(each) for each in work]
    try:
        await asyncio.gather(*workers)
    finally:
        for worker in workers:
            worker.cancel()
        await asyncio.gather(*workers, return_exceptions=True)


async def _work[Item](
    function: Callable[[Item], Awaitable[Any]],
    waiting: Iterator[Item],
    results: list[Any],
    note: Callable[[RowError | None], None],
) -> None:
    for item in waiting:
        place = len(results)
        results.append(None)
        try:
            results[place] = await function(item)
        except RowError as error:
            results[place] = error
        note(results[place] if isinstance(results[place], RowError) else None)
