"""Run steps without sending requests: answers come from the store, and missing ones are counted.

A row with an unanswered request has an unknown outcome, so later row steps count an upper bound on its requests. A
table step that reads an unknown row is unknown as a whole.
"""

import asyncio
import contextvars
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np

from refinery.data.sources import Reading
from refinery.errors import RowError, UserError
from refinery.graph.steps import Step, handed_on
from refinery.graph.table_step import run_table, without_writing
from refinery.models.cache import generation_digest, likelihood_digest, lookups
from refinery.models.cache.unaddressed import Unaddressed
from refinery.models.interface import Likelihood, Prompt, Reply, Sampling
from refinery.ops._context import Context
from refinery.ops._row import candidates_of, failed, with_columns
from refinery.records import Example, Message, Outcome
from refinery.spec.spec import Spec
from refinery.store.answers import ANSWERS, reusable
from refinery.store.other_stores import Asked
from refinery.store.outcomes import batches
from refinery.store.store import Store

WINDOW = 512
UNKNOWN = "not_asked"
RUN = "dry run"


@dataclass(slots=True)
class Guess:
    """How many requests a step would send."""

    rows: int
    at_least: int = 0
    more: int = 0
    """Upper bound on further requests."""
    answered: int = 0
    stops: str = ""
    """The error message with which the run will stop at this step."""
    stops_if: str = ""
    """The condition under which it stops; empty if it is certain."""


@dataclass(slots=True)
class _Row:
    """State of the row being processed."""

    missing: set[Asked] = field(default_factory=set)
    found: int = 0
    blind: bool = False
    """True if something other than a request is unknown, such as an embedding."""
    stands: bool = False
    """The row's stored outcome is final: its unanswered requests failed permanently and are not sent again."""


_row: contextvars.ContextVar[_Row] = contextvars.ContextVar("row")


def _missing(name: str, max_tokens: int = 0) -> RowError:
    """Note a request that is not answered yet. Returns the error for its row."""
    if _row.get().stands:
        return RowError("failed_before")
    _row.get().missing.add((name, max_tokens))
    return RowError(UNKNOWN, transient=True)


def _blind() -> RowError:
    _row.get().blind = True
    return RowError(UNKNOWN, transient=True)


class DryRun:
    """Runs the steps in the order of the graph, on a temporary store."""

    def __init__(self, spec: Spec, store: Store, folder: Path):
        self.spec, self.store = spec, store
        self.copy = Store(folder / "dry.duckdb")
        self._here: set[str] = set()
        self._unknown: dict[str, int] = {}
        """Maps a step's fingerprint to its number of rows with an unknown outcome."""
        self._lost: dict[str, int] = {}
        """Maps the fingerprint of a wholly unknown step to the number of rows it may pass on."""
        self._unbounded: set[str] = set()
        """The steps in `_lost` that may pass on more rows than that, because table steps can create rows."""
        self._asked: dict[str, set[int]] = {}
        """Requests that some step will send, with their max_tokens; an equal request in a later step is a cache hit."""
        self._answers = {table: set(store.known(table).tolist()) for table in ANSWERS}
        self._made = {row["fingerprint"] for row in store.query("SELECT fingerprint FROM steps")}

    def add_source(self, fingerprint: str, reading: Reading) -> None:
        """Add a source that is not in the store."""
        self._add(fingerprint, enumerate(reading.outcomes()))

    async def run(self, step: Step) -> Guess:
        """Estimate the step's requests from the results of the steps before it."""
        if any(reads in self._lost for reads in step.reads):
            return self._lose(step)
        for reads in step.reads:
            self._fetch(reads)
        unknown = sum(self._unknown.get(reads, 0) for reads in step.reads)
        if step.needs_all and step.op == "rewrite":  # its trial changes no request, but may spare most of them
            guess = await self._rows(step)
            return replace(guess, at_least=0, more=guess.at_least + guess.more)
        if step.needs_all and (unknown or not step.is_table):
            return self._lose(step)
        return await (self._table(step) if step.is_table else self._rows(step))

    def _lose(self, step: Step) -> Guess:
        most = [self._most(reads) for reads in step.reads]
        inner = getattr(step.params, "how", "") == "inner"  # a join: rows that every branch has
        rows = most[0] if step.operation.PASSES_FIRST else min(most) if inner else sum(most)
        self._lost[step.fingerprint] = step.operation.most_rows(step.params, rows)
        if step.is_table or self._unbounded & set(step.reads):
            self._unbounded.add(step.fingerprint)
        stops, condition = self._shortfall(step, most)
        return Guess(rows, more=self._in_all(step, rows), stops=stops, stops_if=condition)

    def _most(self, fingerprint: str) -> int:
        """The largest number of rows that the step can pass on."""
        lost = self._lost.get(fingerprint)
        return handed_on(self._place(fingerprint), [fingerprint]) if lost is None else lost

    def _shortfall(self, step: Step, most: list[int]) -> tuple[str, str]:
        """Return (the op's error if it gets too few rows, the condition for it). Steps with unknown outcomes may pass
        on fewer rows than `most`."""
        if not step.operation.shortfall or self._unbounded & set(step.reads):
            return "", ""
        said, first = step.operation.shortfall(step.upstream, most, step.params), step.reads[0]
        sure = not said or (first not in self._lost and not self._unknown.get(first))
        return said, "" if sure else f"all {most[0]:,} rows of {step.upstream[0]} come through"

    def _place(self, fingerprint: str) -> Store:
        return self.copy if fingerprint in self._here else self.store

    def _fetch(self, fingerprint: str) -> None:
        """Copy the rows of a finished step to the temporary store."""
        if fingerprint not in self._here:
            self._add(fingerprint, self.store.stream(fingerprint))

    def _add(self, fingerprint: str, rows: Iterable[tuple[int, Outcome]]) -> None:
        for batch in batches(rows):
            self.copy.add_outcomes(fingerprint, batch, new=True)
        self._here.add(fingerprint)

    async def _rows(self, step: Step) -> Guess:
        """Dry-run a row step on every row. Finished rows find their answers in the store."""
        guess = Guess(handed_on(self.copy, step.reads))
        lookup = _Lookup(step, self.store, self._answers)
        ctx = Context(step.name, self.spec.seed, lookup, min(WINDOW, guess.rows))
        standing = _standing(self.store, step) if step.fingerprint in self._made else set()
        texts = max(candidates(self.spec, name) for name in step.upstream)
        unknown_here = 0
        batch: list[tuple[int, Outcome]] = []

        async def work(row: tuple[int, Outcome]) -> None:
            nonlocal unknown_here
            position, upstream = row
            example = upstream.example
            assert example is not None
            if upstream.reason == UNKNOWN:
                unknown_here += 1
                guess.more += _per_row(step, texts)
                batch.append((position, upstream))
                return
            if example.id in standing:
                guess.rows -= 1
            state = _Row(stands=example.id in standing)
            outcome = with_columns(await _dry(step, example, ctx, state), step.columns)
            guess.answered += 0 if example.id in standing else state.found
            if state.missing or state.blind:
                unknown_here += 1
                self._ask(state.missing, guess)
                own = _per_row(step, len(set(candidates_of(example))))
                waits_for_trial = len(state.missing) > own  # of a judge, which all rows share
                guess.more += own if waits_for_trial else max(0, own - state.found - len(state.missing))
                outcome = Outcome(example.id, "kept", UNKNOWN, example)
            batch.append((position, outcome))

        try:
            with self.copy.held():  # row operations do not read it; table operations do, in threads of their own
                for rows in batches(self.copy.stream(step.reads[0], split="train")):
                    await ctx.map(work, rows)
                    self.copy.add_outcomes(step.fingerprint, batch, new=True)
                    batch.clear()
        finally:
            lookup.close()
        self._here.add(step.fingerprint)
        self._unknown[step.fingerprint] = unknown_here
        return guess

    def _ask(self, missing: Iterable[Asked], guess: Guess) -> None:
        """Count requests that no earlier step sends. The same request with another max_tokens may have to be sent,
        too."""
        for name, max_tokens in missing:
            limits = self._asked.setdefault(name, set())
            guess.at_least += not limits
            guess.more += bool(limits) and max_tokens not in limits
            limits.add(max_tokens)

    async def _table(self, step: Step) -> Guess:
        lookup = _Lookup(step, self.store, self._answers)
        ctx = Context(step.name, self.spec.seed, lookup, WINDOW)
        guess = Guess(handed_on(self.copy, step.reads))
        state = _Row()
        token = _row.set(state)
        try:
            await run_table(without_writing(step), self.copy, RUN, ctx, lambda _: None)
        except RowError:
            state.blind = True
        except UserError as error:
            guess.stops = "" if state.missing or state.blind else str(error)
            state.blind = True
        finally:
            _row.reset(token)
            lookup.close()
        guess.answered = state.found
        self._ask(state.missing, guess)
        if state.missing or state.blind:
            self._lost[step.fingerprint] = step.operation.most_rows(step.params, guess.rows)
            self._unbounded.add(step.fingerprint)
            guess.more += max(0, self._in_all(step, guess.rows) - guess.answered - len(state.missing))
        self._here.add(step.fingerprint)
        return guess

    def _in_all(self, step: Step, rows: int) -> int:
        if step.operation.requests_in_all:
            return int(step.operation.requests_in_all(step.params))
        return _per_row(step, max(candidates(self.spec, name) for name in step.upstream)) * rows


def candidates(spec: Spec, name: str) -> int:
    """Return the maximum number of candidates per row of the step."""
    step = spec.graph.get(name)
    if step is None or step.op == "fuse":
        return 1
    before = [candidates(spec, each) for each in step.upstream]
    drawn = [getattr(step.params, name, None) for name in ("samples", "tries")]
    most = sum(before) if step.op == "join" else max(before)
    return max(most, *(number for number in drawn if isinstance(number, int)), 1)


def _per_row(step: Step, texts: int) -> int:
    """Return the maximum number of requests for a row with `texts` candidates."""
    operation, params = step.operation, step.params
    if not operation.requests:
        return 0
    if isinstance(most := getattr(params, "most", None), int):  # the op examines up to `most` candidates
        params = params.model_copy(update={"most": min(most, texts)})
    return int(operation.requests(params)) * (texts if operation.EACH_CANDIDATE else 1)


def _standing(store: Store, step: Step) -> set[str]:
    sql = "SELECT example_id FROM outcomes WHERE step = ? AND NOT transient"
    return {row["example_id"] for row in store.query(sql, [step.fingerprint])}


async def _dry(step: Step, example: Example, ctx: Context, state: _Row) -> Outcome:
    if example.fell_back:
        return Outcome(example.id, "kept", "fell_back_earlier", example)
    token = _row.set(state)
    try:
        return await step.module.apply(example, step.params, ctx)
    except RowError as error:
        return failed(example, getattr(step.params, "on_error", "answer"), error)
    finally:
        _row.reset(token)


class _Lookup:
    """A Provider whose models and encoders only look up results in the store and its sibling stores."""

    def __init__(self, step: Step, store: Store, known: Mapping[str, set[int]]):
        self.step, self.store, self.known = step, store, known
        self.lookups = lookups(store)
        self.unaddressed = {identity: Unaddressed(store, identity) for identity in step.models.values()}

    async def model(self, name: str) -> Any:
        return _Stored(self.step.models[name], self)

    async def embed(self, encoder: str, texts: list[str]) -> np.ndarray:
        from refinery.models.encoder import stored_vectors

        found = await asyncio.to_thread(stored_vectors, self.store, encoder, texts)
        if found is None:
            raise _blind()
        return found

    async def entail(self, cross_encoder: str, pairs: list[tuple[str, str]]) -> np.ndarray:
        raise _blind()

    async def count_tokens(self, model: str, texts: list[str]) -> list[int]:
        raise _blind()

    async def answer(
        self, table: str, identity: str, digest_under: Callable[[str], str], max_tokens: int = 0
    ) -> Mapping[str, Any]:
        """Return the stored answer, looked for in the order of a run. Raises RowError if there is none."""
        name = digest_under(identity)
        rows = await self.lookups[table](name) if int(name[:16], 16) in self.known[table] else ()
        row = reusable(rows or (), max_tokens) or await self.store.beside.answer(table, name, max_tokens)
        row = row or await self.unaddressed[identity].find(table, digest_under, max_tokens)
        if row is None:
            raise _missing(name, max_tokens)
        _row.get().found += 1
        return row

    def close(self) -> None:
        for lookup in self.lookups.values():
            lookup.close()
        for each in self.unaddressed.values():
            each.close()


@dataclass(slots=True)
class _Stored:
    identity: str
    lookup: _Lookup

    async def generate(self, prompt: Prompt, sampling: Sampling, sample: int = 0) -> Reply:
        digest_under = partial(generation_digest, prompt=prompt, sampling=sampling, sample=sample)
        row = await self.lookup.answer("generations", self.identity, digest_under, sampling.max_tokens)
        return Reply(row["text"], row["finish_reason"], row["prompt_tokens"], row["completion_tokens"], cached=True)

    async def loglikelihood(self, messages: list[Message], continuation: str) -> Likelihood:
        digest_under = partial(likelihood_digest, messages=messages, continuation=continuation)
        row = await self.lookup.answer("likelihoods", self.identity, digest_under)
        return Likelihood(row["logprobs"])

    async def user_slot(self) -> str:
        raise _blind()

    async def close(self) -> None:
        pass
