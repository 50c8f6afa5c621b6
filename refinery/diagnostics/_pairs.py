"""Two steps' texts side by side, row by row, read from the store once and kept on disk rather than in memory."""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import compress
from typing import Any, NamedTuple

import numpy as np

from refinery.checks.faithfulness import Texts
from refinery.graph.row_totals import origins
from refinery.models.replies import without_thinking
from refinery.records import Spool
from refinery.store.outcomes import batches
from refinery.store.store import Store

RAW = ""
"""Value of `against` that uses each row's reference answer as the raw side instead of a step."""


class Pair(NamedTuple):
    id: str
    raw: str
    refined: str
    reference: str
    """What an answer is checked against: the reference answer, unless the spec names something shorter."""
    fell_back: bool
    question: str = ""
    prompt: str = ""
    """The whole conversation."""

    @property
    def texts(self) -> Texts:
        return Texts(without_thinking(self.raw), without_thinking(self.refined), self.question, self.prompt)


class Pairs:
    """Pairs of texts, iterated in the step's order as often as needed.

    `digest` identifies the texts: equal digests mean the same pairs, in any order. `left_out` counts the step's rows
    that the other step lacks (created later, or dropped there). `mixed_in` counts unchanged rows from other sources,
    which are not pairs because they were never refined.
    """

    def __init__(self, spool: Spool, keys: np.ndarray, fell_back: np.ndarray, name: str):
        self._spool, self._keys, self._fell_back = spool, keys, fell_back
        self._keep: np.ndarray | None = None
        self._samples: dict[tuple[int, int], list[Pair]] = {}
        self.digest, self.left_out, self.mixed_in = name, 0, 0

    def __len__(self) -> int:
        return len(self._keys) if self._keep is None else int(self._keep.sum())

    def __iter__(self) -> Iterator[Pair]:
        return iter(self._spool) if self._keep is None else compress(self._spool, self._keep)

    @property
    def is_part(self) -> bool:
        """True if the pairs that fell back are left out."""
        return self._keep is not None

    @property
    def fell_back(self) -> int:
        """How many of the pairs fell back to their reference answer."""
        return int(self._fell_back.sum() if self._keep is None else (self._fell_back & self._keep).sum())

    def refined_only(self) -> Pairs:
        """The pairs whose row did not fall back, over the same spool."""
        part = Pairs(self._spool, self._keys, self._fell_back, self.digest)
        part._keep = ~self._fell_back
        return part

    def sample(self, limit: int, seed: int = 0) -> list[Pair]:
        """Return at most `limit` pairs in order, sampled by a digest of their ids. Every step that has these rows gets
        the same ones, so cached embeddings and answers are reused, and a smaller sample is a subset of a larger one."""
        if (limit, seed) not in self._samples:
            wanted = np.ones(len(self._keys), dtype=bool) if self._keep is None else self._keep.copy()
            if wanted.sum() > limit:
                drawn = np.where(wanted, _mixed(self._keys, seed), np.uint64(2**64 - 1))
                wanted[:] = False
                wanted[np.argsort(drawn, kind="stable")[:limit]] = True
            self._samples[limit, seed] = list(compress(self._spool, wanted))
        return self._samples[limit, seed]


def paired(raw: Sequence[str], refined: Sequence[str], fell_back: Sequence[bool] | None = None) -> Pairs:
    """Build Pairs from texts in memory, with their indices as ids."""
    fell_back = fell_back or [False] * len(raw)
    pairs = [Pair(str(i), a, b, a, f) for i, (a, b, f) in enumerate(zip(raw, refined, fell_back, strict=True))]
    return spooled(pairs)


def spooled(pairs: Iterable[Pair]) -> Pairs:
    """Build Pairs by streaming `pairs` to disk."""
    spool, keys, fell_back, total = Spool(), bytearray(), bytearray(), 0
    for pair in pairs:
        keys += hashlib.blake2b(pair.id.encode("utf-8", "replace"), digest_size=8).digest()
        fell_back.append(pair.fell_back)
        text = "\x1f".join((pair.id, pair.raw, pair.refined, str(pair.fell_back)))
        total ^= int.from_bytes(hashlib.blake2b(text.encode("utf-8", "replace"), digest_size=16).digest(), "big")
        spool.add(pair)
    made = np.frombuffer(bytes(keys), dtype=np.uint64), np.frombuffer(bytes(fell_back), dtype=bool)
    return Pairs(spool, *made, f"{len(fell_back)}:{total:032x}")


def read_pairs(
    store: Store, step: str, against: str = RAW, reference: Callable[[dict[str, Any]], str] | None = None
) -> Pairs:
    """Pair the train rows that both steps pass on, by id. Steps are fingerprints; RAW means the reference answers.

    `reference` maps a row's columns (and question, answer) to the text that its answer is checked against.
    """
    mixed = _mixed_in(store, step) if against == RAW else set()
    pairs = spooled(pair for pair in _pages(store, step, against, reference) if pair.id not in mixed)
    total = store.query(_COUNT, [step])[0]["n"]
    pairs.mixed_in = len(mixed)
    pairs.left_out = total - len(pairs) - len(mixed)
    return pairs


def _mixed_in(store: Store, step: str) -> set[str]:
    """Return the ids of unchanged train rows (and their copies) from sources other than the step's main one."""
    found = origins(store, step)
    if not found.others:
        return set()
    rows = store.query(_MIXED, [step, list(found.others), found.trunk, list(found.copies)])
    return {row["id"] for row in rows}


def _pages(store: Store, step: str, against: str, reference: Callable[[dict[str, Any]], str] | None) -> Iterator[Pair]:
    for batch in batches(store.stream(step, split="train")):
        rows = [outcome.example for _, outcome in batch if outcome.example]
        raw = {row.id: row.answer for row in rows}
        if against != RAW:
            # row steps keep positions: only rows that a table step moved are searched in the whole step
            raw = {row["id"]: row["response"] for row in store.query(_BESIDE, [against, batch[0][0], batch[-1][0]])}
            moved = [row.id for row in rows if row.id not in raw]
            found = store.picked("outcomes", "example_id", moved, "step = ? AND body IS NOT NULL", against)
            raw |= {row["example_id"]: row["response"] for row in found}
        for row in rows:
            if row.id in raw:
                target = reference({**row.meta, "answer": row.answer}) if reference else row.answer
                yield Pair(row.id, raw[row.id], row.response, target, row.fell_back, row.question, row.conversation)


def _mixed(keys: np.ndarray, seed: int) -> np.ndarray:
    """Hash the keys so that each seed orders them differently (the finaliser of splitmix64)."""
    with np.errstate(over="ignore"):
        z = keys + np.uint64((seed * 0x9E3779B97F4A7C15) % 2**64)
        z = (z ^ (z >> np.uint64(30))) * np.uint64(0xBF58476D1CE4E5B9)
        z = (z ^ (z >> np.uint64(27))) * np.uint64(0x94D049BB133111EB)
        return z ^ (z >> np.uint64(31))


_BESIDE = """
    SELECT example_id AS id, response FROM outcomes WHERE step = ? AND position BETWEEN ? AND ? AND body IS NOT NULL
"""
_MIXED = """
    SELECT o.example_id AS id FROM outcomes o
    WHERE o.step = $1 AND o.split = 'train' AND NOT o.fell_back AND o.as_given
    AND (list_contains($4::VARCHAR[], o.example_id)
         OR o.example_id IN (SELECT example_id FROM outcomes WHERE list_contains($2::VARCHAR[], step))
         AND o.example_id NOT IN (SELECT example_id FROM outcomes WHERE step = $3))
"""
_COUNT = "SELECT count(*) AS n FROM outcomes WHERE step = ? AND split = 'train'"
