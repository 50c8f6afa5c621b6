"""Diagnostics inputs that need a model: its unaided answers, and the likelihood it gives each side. These requests are
cached like all others."""

from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from refinery.diagnostics._pairs import Pair, Pairs
from refinery.errors import RowError
from refinery.models import event_loop, identity
from refinery.models.services import Services
from refinery.ops._context import Context
from refinery.ops._row import refusals
from refinery.records import Message, digest
from refinery.spec.spec import Spec
from refinery.store.journal import Journal
from refinery.store.store import Store

TEMPERATURE = 1.0
"""Sample from the model's own distribution, neither sharpened nor flattened."""


@dataclass(frozen=True, slots=True)
class Own:
    """The base model's own answers to a sample of the questions, without a reference."""

    model: str
    texts: dict[str, str] = field(repr=False)
    """By example id."""
    cut: int
    """How many were truncated at the token limit."""
    identity: str


@dataclass(frozen=True, slots=True)
class Likelihoods:
    """Token log-probabilities (nats) of both sides of a sample of pairs, given only the question."""

    model: str
    logprobs: dict[str, tuple[list[float], list[float]]] = field(repr=False)
    identity: str


def ask_model(
    spec: Spec, store: Store, pairs: Pairs, prompts: dict[str, list[Message]], model: str, rows: int, max_tokens: int
) -> tuple[Own, Likelihoods | None, dict[str, int]]:
    """Return (own answers, likelihoods or None if the model is a server, reason -> number of failed rows).

    `prompts` is keyed by example id. Needs the store's run lock, as every request does.
    """

    failures: Counter[str] = Counter()
    named = identity(spec.models[model])

    async def run() -> tuple[Own, Likelihoods | None, dict[str, int]]:
        services = Services(spec.models, store, journal)
        ctx = Context("diagnose", spec.seed, services)

        async def answer(pair: Pair) -> tuple[str, bool]:
            reply = await ctx.ask(model, prompts[pair.id], temperature=TEMPERATURE, max_tokens=max_tokens)
            return reply.text.strip(), reply.finish_reason == "length"

        async def score(pair: Pair) -> tuple[list[float], list[float]]:
            sides = [await ctx.loglikelihood(model, prompts[pair.id], text) for text in (pair.raw, pair.refined)]
            return sides[0].logprobs, sides[1].logprobs

        async def each[Result](function: Callable[[Pair], Awaitable[Result]]) -> dict[str, Result]:
            """Return the results by example id; failed rows are counted and left out."""
            results = await ctx.map(function, chosen)
            failures.update(refusals(results))
            pairs = zip(chosen, results, strict=True)
            return {pair.id: result for pair, result in pairs if not isinstance(result, RowError)}

        try:
            chosen = [pair for pair in pairs.sample(rows) if pair.id in prompts]
            answers = await each(answer)
            texts = {pair_id: text for pair_id, (text, _) in answers.items()}
            cut = sum(was_cut for _, was_cut in answers.values())
            own = Own(model, texts, cut, digest([named, sorted(texts.items())]))
            if spec.models[model].backend == "openai":
                return own, None, dict(failures)
            found = await each(score)
            scored = sorted([pair.id, pair.raw, pair.refined] for pair in chosen if pair.id in found)
            return own, Likelihoods(model, found, digest([named, scored])), dict(failures)
        finally:
            await services.close()

    with Journal(store) as journal:
        return event_loop.run(run())


def prompts_of(store: Store, step: str, ids: Sequence[str]) -> dict[str, list[Message]]:
    """Map each example id to its prompt messages."""
    sql = """SELECT o.example_id, e.prompt FROM outcomes o JOIN examples e USING (body)
             WHERE o.step = ? AND list_contains(?::VARCHAR[], o.example_id)"""
    return {row["example_id"]: row["prompt"] for row in store.query(sql, [step, list(ids)])}
