"""The models and encoders of one run: each opened on first use, shared by all steps, closed at the end."""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import fields, replace

import numpy as np

from refinery import models
from refinery.models.cache import CachedModel, Counts
from refinery.models.encoder import Encoder, StoredEncoder
from refinery.models.local.entailment import EntailmentModel, TextPair
from refinery.models.settings import ModelSpec
from refinery.models.tokens import TokenCounter
from refinery.store.batching import Batcher
from refinery.store.journal import Journal
from refinery.store.store import Store

ENCODER_BATCH = 256
"""Maximum rows per embedding batch."""
ENTAILMENT_BATCH = 16
"""The same for entailment, at which a CPU takes seconds for a row."""


class Services:
    """The Provider of a running step's Context."""

    def __init__(
        self,
        specs: Mapping[str, ModelSpec],
        store: Store,
        journal: Journal,
        identities: Mapping[str, str] | None = None,
    ):
        """`identities`: the identities of rewriter models, whose entries do not determine their weights."""
        self.specs, self.store, self.journal = specs, store, journal
        self.identities = identities or {}
        self._models: dict[str, CachedModel] = {}
        self._encoders: dict[str, Batcher[list[str], np.ndarray]] = {}
        self._cross_encoders: dict[str, Batcher[list[TextPair], np.ndarray]] = {}
        self._counters: dict[str, TokenCounter] = {}
        self._opening: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def model(self, name: str) -> CachedModel:
        """The model of that name in the spec, opened in a thread, since weights may have to be read."""
        if opened := self._models.get(name):
            return opened
        if (first := self._same(name)) != name:
            self._models[name] = await self.model(first)
            return self._models[name]
        async with self._opening[name]:
            if name not in self._models:
                known = self.identities.get(name, "")
                model = await asyncio.to_thread(models.open_model, self.specs[name], name, known)
                self._models[name] = CachedModel(model, self.store, self.journal)
        return self._models[name]

    async def release(self, names: Collection[str]) -> None:
        """Close these models to free their memory; a later request opens them again."""
        for name in {self._same(name) for name in names} & self._models.keys():
            model = self._models[name]
            self._models = {other: each for other, each in self._models.items() if each is not model}
            await self._close_model(model)

    async def _close_model(self, model: CachedModel) -> None:
        """Keep what the report needs for its price. A worker, which cannot write, has told its counts to the driver."""
        await model.close()
        reads, writes = model.counts.cache_reads, model.counts.cache_writes
        if (reads or writes) and not self.store.read_only:
            self.store.replace("prompt_cache", [{"model": model.identity, "reads": reads, "writes": writes}], [])

    def _same(self, name: str) -> str:
        """The first name with an equal entry, so that weights are loaded once for several names."""
        return next(other for other, spec in self.specs.items() if spec == self.specs[name])

    async def embed(self, encoder: str, texts: list[str]) -> np.ndarray:
        """(n, d) float32 unit vectors."""
        async with self._opening[encoder]:
            if encoder not in self._encoders:
                opened = StoredEncoder(await asyncio.to_thread(Encoder, encoder), self.store)
                run = lambda rows: _embed(opened, rows)  # noqa: E731
                self._encoders[encoder] = Batcher(run, max_batch=ENCODER_BATCH, name="encoder")
        return await self._encoders[encoder](texts)

    async def entail(self, cross_encoder: str, pairs: list[TextPair]) -> np.ndarray:
        """(n, 2) probabilities of entailment and contradiction."""
        async with self._opening[cross_encoder]:
            if cross_encoder not in self._cross_encoders:
                run = (await asyncio.to_thread(EntailmentModel, cross_encoder, self.store)).predict_rows
                self._cross_encoders[cross_encoder] = Batcher(run, max_batch=ENTAILMENT_BATCH, name="entailment")
        return await self._cross_encoders[cross_encoder](pairs)

    async def count_tokens(self, model: str, texts: list[str]) -> list[int]:
        """Count tokens with the model's tokenizer, without loading its weights."""
        counter = self._counters.setdefault(model, TokenCounter(self.specs[model], model))
        return await asyncio.to_thread(counter.count, texts)

    def counts(self) -> Counts:
        """Return the total usage of all models so far."""
        every = [model.counts for model in self._opened().values()]
        return Counts(*(sum(getattr(counts, f.name) for counts in every) for f in fields(Counts)))

    def usage(self) -> dict[str, Counts]:
        """Return each model's usage so far, under one of its names."""
        return {name: replace(model.counts) for name, model in self._opened().items()}

    async def add(self, usage: Mapping[str, Counts]) -> None:
        """Add usage from other machines to the local counts; it counts against the budget too."""
        for name, asked in usage.items():
            counts = (await self.model(name)).counts
            for each in fields(Counts):
                setattr(counts, each.name, getattr(counts, each.name) + getattr(asked, each.name))

    def _opened(self) -> dict[str, CachedModel]:
        """Each model once, though it may have several names."""
        return {name: model for name, model in self._models.items() if self._same(name) == name}

    async def close(self, heir: Services | None = None, asked: Collection[str] = ()) -> None:
        """Close models and encoders. Models that `heir` needs next move to it still open: an engine takes minutes to
        start."""
        kept = {heir._same(name) for name in asked if not heir.specs[name].budget} if heir else ()
        for name, model in self._opened().items():
            if heir and name in kept and heir.specs[name] == self.specs[name]:
                heir._models[name] = model.moved(heir.store, heir.journal)
            else:
                await self._close_model(model)
        for encoder in self._encoders.values():
            encoder.close()
        for cross_encoder in self._cross_encoders.values():
            cross_encoder.close()


def _embed(encoder: StoredEncoder, rows: list[list[str]]) -> list[np.ndarray]:
    """Embed the texts of many rows in one pass, equal ones once."""
    index = {text: i for i, text in enumerate(dict.fromkeys(text for row in rows for text in row))}
    vectors = encoder.encode(list(index))
    return [vectors[[index[text] for text in row]] for row in rows]
