"""Reuse answers from the stores of other specs, so that a request is not sent twice.

By default a spec's store is runs/NAME/refinery.duckdb, so each store can find its siblings. They are only read. Locked
stores and those of a newer Refinery are skipped: requests that only they have answered are sent again.
"""

import threading
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import numpy as np

from refinery.errors import UserError
from refinery.store.answers import ANSWERS, LOOKUP_BATCH, StoredAnswers, reusable, shortened
from refinery.store.batching import Batcher
from refinery.store.digest_set import among

FOLDER, FILE = "runs", "refinery.duckdb"

Asked = tuple[str, int]
"""The digest of a request, and its max_tokens; 0 for a likelihood."""


class Beside:
    """Answers in the sibling stores of `path`, which itself need not exist."""

    def __init__(self, path: Path):
        self.path = path.absolute()
        runs = self.path.parent.parent
        alike = runs.glob(f"*/{FILE}") if (runs.name, self.path.name) == (FOLDER, FILE) else ()
        self.paths = sorted(set(alike) - {self.path})
        self.taken: Counter[str] = Counter()
        """Number of answers found so far, by store folder: "runs/first"."""
        self._known: dict[tuple[Path, str], np.ndarray] = {}
        self._lock = threading.Lock()
        self._lookups: dict[str, Batcher[Asked, Mapping[str, Any] | None]] = {
            table: Batcher(partial(self._answers, table), max_batch=LOOKUP_BATCH, name="beside") for table in ANSWERS
        }

    async def answer(self, table: str, name: str, max_tokens: int = 0) -> Mapping[str, Any] | None:
        """Return a reusable full row for this digest from `generations` or `likelihoods`, if any store has one."""
        return await self._lookups[table]((name, max_tokens)) if self.paths else None

    def embeddings(self, encoder: str, texts: Sequence[str]) -> dict[str, np.ndarray]:
        """As Store.embeddings."""
        found: dict[str, np.ndarray] = {}
        left = set(texts if self.paths else ())
        for _, vectors in self._search("embeddings", left, lambda store, names: store.embeddings(encoder, names)):
            found |= vectors
            left -= vectors.keys()
        return found

    def _answers(self, table: str, asked: Sequence[Asked]) -> list[Mapping[str, Any] | None]:
        found: dict[Asked, Mapping[str, Any]] = {}
        left = {name for name, _ in asked}
        for path, rows in self._search(table, left, lambda store, names: store.answers(table, names, whole=True)):
            for one in {*asked} - found.keys():
                if row := reusable(rows.get(one[0], ()), one[1]):
                    found[one] = row
                    self.taken[f"{FOLDER}/{path.parent.name}"] += 1
            left.intersection_update(name for name, _ in {*asked} - found.keys())
        return [found.get(one) for one in asked]

    def _search[Found](
        self, table: str, names: set[str], read: Callable[[StoredAnswers, list[str]], Found]
    ) -> Iterator[tuple[Path, Found]]:
        """Yields each store that has some of `names`, with what `read` finds there. The caller removes names that are
        found."""
        with self._lock:
            for store in list(self.stores) if names else ():
                try:
                    if has := self._has(store, table, list(names)):
                        yield store.path, read(store, has)
                except UserError:
                    self.stores.remove(store)

    def _has(self, store: StoredAnswers, table: str, names: list[str]) -> list[str]:
        if (store.path, table) not in self._known:
            self._known[store.path, table] = np.sort(store.known(table))
        known = self._known[store.path, table]
        return [name for name, has in zip(names, among(shortened(names), known), strict=True) if has]

    @cached_property
    def stores(self) -> list[StoredAnswers]:
        found = []
        for path in self.paths:
            with suppress(UserError):
                found.append(StoredAnswers(path, read_only=True, glances=True))
        return found
