"""The request cache: an answered request is never sent again, and different requests never share an answer.

A request's digest covers everything that affects its answer: the rendered messages (including the system prompt), the
model's identity, the sampling parameters and the sample index. `max_tokens` is excluded: an answer that ended by itself
is reused for any limit it fits in, a truncated one only for the limit that truncated it.
"""

import asyncio
import hashlib
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any

from refinery.models.cache.shipped import load_reply, share_reply
from refinery.models.cache.unaddressed import Unaddressed, mention_namesake
from refinery.models.interface import (
    Counts,
    Likelihood,
    Model,
    Prompt,
    Reply,
    Request,
    Sampling,
    check_text,
    continues,
    texts_of,
)
from refinery.models.replies import without_thinking
from refinery.models.settings import AT
from refinery.records import Message, digest
from refinery.store.answers import ANSWERS, LOOKUP_BATCH, reusable
from refinery.store.batching import Batcher
from refinery.store.journal import KEYS, Journal
from refinery.store.store import Row, Store, now

_TEXT = json.encoder.encode_basestring_ascii
_canonical = json.JSONEncoder(sort_keys=True, separators=(",", ":"), default=str).encode
_text_json = lru_cache(64)(_TEXT)


def generation_digest(identity: str, prompt: Prompt, sampling: Sampling, sample: int) -> str:
    """Return the request's cache key. It also seeds the sampling noise, so equal requests sample equal text."""
    kinds: tuple[type, type] = type(sampling.temperature), type(sampling.top_p)  # 1 == 1.0, and yet their JSON differs
    shape = _shape_json(sampling, kinds) if sampling.schema is None else _canonical(_shape(sampling))
    model = f'"model":{_text_json(identity)},"sample":{sample},"sampling":{shape}'
    if isinstance(prompt, str):
        text = f'{{"kind":"complete",{model},"text":{_TEXT(prompt)}}}'
    else:
        go_on = '"continue":true,' if continues(prompt) else ""
        text = f'{{{go_on}"kind":"generate","messages":{canonical_messages(prompt)},{model}}}'
    return hashlib.sha256(text.encode("ascii")).hexdigest()[:32]


def canonical_messages(messages: Sequence[Message]) -> str:
    """Serialize the messages as records.digest would, in pure ASCII."""
    parts = []
    for message in messages:
        if len(message) != 2:
            return _canonical(messages)
        parts.append(f'{{"content":{_TEXT(message["content"])},"role":{_TEXT(message["role"])}}}')
    return f"[{','.join(parts)}]"


def likelihood_digest(identity: str, messages: list[Message], continuation: str) -> str:
    return digest({"kind": "score", "model": identity, **_asked(messages), "continuation": continuation})


def _asked(prompt: Prompt) -> dict[str, Any]:
    if isinstance(prompt, str):
        return {"text": prompt}
    return {"messages": prompt, **({"continue": True} if continues(prompt) else {})}


class CachedModel:
    """A Model that first looks answers up in this store, its sibling stores and the user's cache of anchors, and writes
    new answers to the journal as they arrive.

    Equal concurrent requests are sent once. Failures are not cached, so those requests are sent again.
    """

    def __init__(self, model: Model, store: Store, journal: Journal):
        self.model, self.journal, self.beside = model, journal, store.beside
        self.counts: Counts = getattr(model, "counts", None) or Counts()
        self.identity = model.identity
        self._unaddressed = Unaddressed(store, self.identity)
        if hasattr(model, "trust") and store.has_answers(self.identity):
            model.trust()
        elif AT in self.identity and store not in self._unaddressed.periods:
            mention_namesake(store, self.identity, getattr(model, "place", "models"))
        self._under_way: dict[tuple[str, int], asyncio.Future[Any] | None] = {}
        self._lookups = lookups(store)
        self.detour: Callable[[Request], Awaitable[Reply]] | None = None
        """Takes the place of `send` while a step sends batches (refinery/models/batch/queue.py)."""

    async def generate(self, prompt: Prompt, sampling: Sampling, sample: int = 0) -> Reply:
        check_text(*texts_of(prompt))
        name = generation_digest(self.identity, prompt, sampling, sample)
        return await self._once((name, sampling.max_tokens), self._generated, prompt, sampling, sample, name)

    async def _generated(self, prompt: Prompt, sampling: Sampling, sample: int, name: str) -> Reply:
        found = await self._known("generations", name, sampling.max_tokens)
        if not found and sampling.reasoning:  # an answer that has its reasoning inline need not be paid for again
            plain = generation_digest(self.identity, prompt, replace(sampling, reasoning=False), sample)
            found = await self._known("generations", plain, sampling.max_tokens)
            found = found if found and without_thinking(found["text"]) != found["text"] else None
        if not found:
            digest_under = partial(generation_digest, prompt=prompt, sampling=sampling, sample=sample)
            found = await self._adopt("generations", name, digest_under, sampling.max_tokens)
        if found and not _has_lost_markers(found["text"]):
            tokens = found["prompt_tokens"], found["completion_tokens"]
            return Reply(found["text"], found["finish_reason"], *tokens, cached=True)
        request = Request(prompt, sampling, sample, name)
        if shared := load_reply(self.identity, request):
            self._write_reply(request, shared)
            return shared
        return await (self.detour or self.send)(request)

    async def send(self, request: Request) -> Reply:
        """Get a new answer from the model, and record it."""
        reply = await self.model.generate(request.prompt, request.sampling, request.sample)
        self.record(request, reply)
        share_reply(self.identity, request, reply)
        return reply

    def record(self, request: Request, reply: Reply) -> None:
        """Write a new answer to the journal, and count its tokens."""
        self._write_reply(request, reply)
        self.counts.prompt_tokens += reply.prompt_tokens
        self.counts.completion_tokens += reply.completion_tokens

    def _write_reply(self, request: Request, reply: Reply) -> None:
        row = {
            "digest": request.digest,
            "model": self.identity,
            "request": {**_asked(request.prompt), "sample": request.sample, "sampling": _shape(request.sampling)},
            "max_tokens": request.sampling.max_tokens,
            "text": reply.text,
            "finish_reason": reply.finish_reason,
            "prompt_tokens": reply.prompt_tokens,
            "completion_tokens": reply.completion_tokens,
            "created_at": now().isoformat(),
        }
        self.journal.append("generations", row)

    async def loglikelihood(self, messages: list[Message], continuation: str) -> Likelihood:
        check_text(continuation, *(message["content"] for message in messages))
        name = likelihood_digest(self.identity, messages, continuation)

        return await self._once((name, 0), self._scored, messages, continuation, name)

    async def _scored(self, messages: list[Message], continuation: str, name: str) -> Likelihood:
        found = await self._known("likelihoods", name)
        if not found:
            digest_under = partial(likelihood_digest, messages=messages, continuation=continuation)
            found = await self._adopt("likelihoods", name, digest_under)
        if found:
            return Likelihood(list(found["logprobs"]), cached=True)
        likelihood = await self.model.loglikelihood(messages, continuation)
        request = {**_asked(messages), "continuation": continuation}
        row = {"digest": name, "model": self.identity, "request": request, "logprobs": likelihood.logprobs}
        self.journal.append("likelihoods", {**row, "created_at": now().isoformat()})
        return likelihood

    async def _known(self, table: str, name: str, max_tokens: int = 0) -> Mapping[str, Any] | None:
        """A stored answer, from the journal, this store or another spec's store. One from another store is copied into
        this one."""
        row: Mapping[str, Any] | None = self.journal.find(table, (name, max_tokens)[: len(KEYS[table])])
        if not row and self.journal.may_be_stored(table, name):
            row = reusable(await self._lookups[table](name) or (), max_tokens)
        if not row and (row := await self.beside.answer(table, name, max_tokens)):
            self.journal.append(table, row)
            if hasattr(self.model, "trust"):
                self.model.trust()
        return row

    async def _adopt(
        self, table: str, name: str, digest_under: Callable[[str], str], max_tokens: int = 0
    ) -> Mapping[str, Any] | None:
        """Store an answer that was kept without its server's address under this model's identity."""
        if row := await self._unaddressed.find(table, digest_under, max_tokens):
            self.journal.append(table, {**row, "digest": name, "model": self.identity})
            if hasattr(self.model, "trust"):
                self.model.trust()
        return row

    async def user_slot(self) -> str:
        return await self.model.user_slot()

    def moved(self, store: Store, journal: Journal) -> CachedModel:
        """Return the same model, cached in another store. This wrapper must not be used afterwards."""
        self._forget()
        return CachedModel(self.model, store, journal)

    async def close(self) -> None:
        self._forget()
        await self.model.close()

    def _forget(self) -> None:
        self._unaddressed.close()
        for lookup in self._lookups.values():
            lookup.close()

    async def _once[Answer: (Reply, Likelihood)](
        self, key: tuple[str, int], answer: Callable[..., Awaitable[Answer]], *asked: Any
    ) -> Answer:
        """Call `answer(*asked)`, unless an equal request is already in flight: then wait for its result, which counts
        as cached."""
        while key in self._under_way:
            there = self._under_way[key]
            if there is None:  # nobody has waited for it yet
                there = self._under_way[key] = asyncio.get_running_loop().create_future()
            try:
                found = replace(await asyncio.shield(there), cached=True)
                self.counts.cached += 1
                return found
            except asyncio.CancelledError:
                task = asyncio.current_task()
                if not there.cancelled() or (task and task.cancelling()):
                    raise  # this caller was cancelled; if only the awaited request was, retry
        self._under_way[key] = None
        try:
            found = await answer(*asked)
        except Exception as error:
            self.counts.failed += 1
            if there := self._under_way[key]:
                there.set_exception(error)
                there.exception()  # it may have been cancelled
            raise
        else:
            if there := self._under_way[key]:
                there.set_result(found)
        finally:
            if (there := self._under_way.pop(key)) and not there.done():
                there.cancel()
        if found.cached:
            self.counts.cached += 1
        else:
            self.counts.sent += 1
        return found


def _has_lost_markers(text: str) -> bool:
    """Refinery 0.1.0 stored gpt-oss's replies without the special tokens that part reasoning from answer."""
    return text.startswith("analysis") and "assistantfinal" in text


def lookups(store: Store) -> dict[str, Batcher[str, list[Row] | None]]:
    """Return, for each answer table, a batcher that looks up rows by digest."""

    def of(table: str) -> Batcher[str, list[Row] | None]:
        def run(names: list[str]) -> list[list[Row] | None]:
            found = store.answers(table, names)
            return [found.get(name) for name in names]

        return Batcher(run, max_batch=LOOKUP_BATCH, name="cache")

    return {table: of(table) for table in ANSWERS}


def _shape(sampling: Sampling) -> dict[str, Any]:
    """The sampling parameters that affect an answer: all but max_tokens."""
    shape: dict[str, Any] = {
        "temperature": sampling.temperature,
        "top_p": sampling.top_p,
        "top_k": sampling.top_k,
        "stop": list(sampling.stop),
        "seed": sampling.seed,
    }
    shape |= {"reasoning": True} if sampling.reasoning else {}
    shape |= {} if sampling.schema is None else {"schema": sampling.schema}
    return shape if sampling.repetition_penalty == 1 else {**shape, "repetition_penalty": sampling.repetition_penalty}


@lru_cache(256)
def _shape_json(sampling: Sampling, kinds: tuple[type, ...]) -> str:
    return _canonical(_shape(sampling))
