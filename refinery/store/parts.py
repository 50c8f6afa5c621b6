"""Move the results of other machines into the store, one part of a step's rows at a time.

Every run has a folder next to the store, shared by all machines. While a machine works on a part, it logs each answer
to that part's journal there. A finished part is written once as Parquet, one file per table, in a folder named after
the part's contents. The run imports that folder into the store and deletes it. A killed worker's successor resumes its
part; the next run imports what a killed run left.
"""

import os
import shutil
import threading
import uuid
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import numpy as np

from refinery.errors import RowError, UserError
from refinery.records import Outcome, json_bytes
from refinery.store.database import quoted
from refinery.store.journal import KEYS, Journal, lines, noted_parts, replay
from refinery.store.other_stores import Beside
from refinery.store.outcomes import ACTION, REASON
from refinery.store.store import Store

TABLES = {"examples": ("body",), **KEYS, "embeddings": ("encoder", "text")}
"""The tables that a part may have rows of, each with its key columns."""
ANSWERS = ".answers"
"""Suffix of a part's journal."""
OVER = ".over"
"""Suffix of a folder whose run has ended."""
UNDONE = ".tmp"
"""Suffix of a part's folder while it is being written."""


def folder(store: Store, run_id: str) -> Path:
    """Return the folder in which a run's machines leave their results."""
    return store.path.with_name(f"{store.path.name}.parts") / run_id


class Known(Store):
    """A worker's read-only snapshot of the store from the start of a step. New embeddings are buffered until they are
    written with a part."""

    def __init__(self, path: Path, store: Path):
        """`store`: the path of the original, used to find the stores of other specs."""
        super().__init__(path, read_only=True)
        self.beside = Beside(store)
        self._names: dict[str, np.ndarray] = {}
        self._vectors: list[dict[str, Any]] = []
        self._turn_of_vectors = threading.Lock()

    def known(self, table: str) -> np.ndarray:
        if table not in self._names:
            self._names[table] = np.sort(super().known(table))
        return self._names[table]

    def add_embeddings(self, encoder: str, texts: Sequence[str], vectors: np.ndarray) -> None:
        rows = [{"encoder": encoder, "text": t, "vector": v.tolist()} for t, v in zip(texts, vectors, strict=True)]
        with self._turn_of_vectors:
            self._vectors += rows

    def take_vectors(self) -> list[dict[str, Any]]:
        """Remove and return the buffered embeddings, without duplicates."""
        with self._turn_of_vectors:
            taken, self._vectors = self._vectors, []
        return list({(row["encoder"], row["text"]): row for row in taken}.values())


class PartJournal(Journal):
    """The journal of one part. It starts with the answers logged by workers that were killed on this part."""

    def __init__(self, known: Known, place: Path):
        """`place`: the folder that the part will be written to."""
        super().__init__(known)
        self.known, self.place = known, place
        self._own = uuid.uuid4().hex[:8]
        self._outcomes: list[tuple[str, int, Outcome]] = []
        for path in self._files():
            for table, key, row in lines(path):
                self._rows[table][key] = row, False

    def outcome(self, step: str, position: int, outcome: Outcome, *, new: bool = False) -> None:
        """Buffer the outcome until the part is written: recomputing it needs no request."""
        try:
            json_bytes(outcome)
        except UnicodeEncodeError as error:
            raise RowError("invalid_text", str(error)) from None
        self._outcomes.append((step, position, outcome))

    def append(self, table: str, row: Mapping[str, Any]) -> None:
        """Like Journal.append. Raises UserError if the run has ended: its folder is gone and nobody needs the part."""
        super().append(table, row)
        if self._file and not os.fstat(self._file.fileno()).st_nlink:
            raise UserError(f"{self.place.parent}: the run has ended")

    def write(self) -> None:
        """Write the part atomically, then delete its journals."""
        for step, position, each in self._outcomes:
            self._rows["outcomes"][step, each.example_id] = {"triple": (step, position, each)}, False
        parts = [*noted_parts(self._rows, sure=False), ("embeddings", self.known.take_vectors(), ())]
        fresh = self.place.with_name(f"{self.place.name}.{self._own}{UNDONE}")
        try:
            fresh.mkdir()
            for table, rows, _ in parts:
                if rows:
                    self.known.write_file(fresh / f"{table}.parquet", table, rows)
            try:
                fresh.rename(self.place)
            except OSError:
                shutil.rmtree(fresh)
                if not self.place.exists():  # else a worker presumed dead has written it
                    raise
        except OSError as error:
            raise UserError(f"{self.place.parent}: cannot write there ({error.strerror})") from error
        self.close()
        for path in self._files():
            path.unlink(missing_ok=True)

    def close(self) -> None:
        if self._file:
            self._file.close()
            self._file = None

    def _path(self, number: int) -> Path:
        return self.place.with_name(f"{self.place.name}.{self._own}.{number}{ANSWERS}")

    def _files(self) -> list[Path]:
        return sorted(self.place.parent.glob(f"{self.place.name}.*{ANSWERS}"))


def take(store: Store, place: Path, *, new: bool = False) -> Counter[tuple[str, str]]:
    """Import a part into the store and delete its files; return row counts by (action, reason). `new`: the store has no
    outcomes for these rows, so skip the lookup, which at millions of rows is slower than the write."""
    with store.together() as connection:
        for table, keys in TABLES.items():
            if (file := place / f"{table}.parquet").exists():
                store.add_file(file, table, () if new and table == "outcomes" else keys)
        rows = f"read_parquet({quoted(place / 'outcomes.parquet')})"
        sql = f"SELECT {ACTION}, {REASON}, count(*) FROM {rows} o GROUP BY ALL"
        counts = Counter({(action, reason): n for action, reason, n in connection.execute(sql).fetchall()})
    taken = place.rename(place.with_name(place.name + UNDONE))  # so a half-deleted folder never looks like a part
    shutil.rmtree(taken)
    return counts


def take_left(store: Store) -> None:
    """Import the results left by runs that have ended, and delete their folders."""
    for run in folder(store, "").glob("*"):
        if run.suffix != OVER:  # a worker that is still running finds its folder gone and stops
            run = run.rename(run.with_name(run.name + OVER))
        for place in [path for path in run.iterdir() if path.is_dir() and path.suffix != UNDONE]:
            take(store, place)
        replay(store, sorted(run.glob(f"*{ANSWERS}")))
        shutil.rmtree(run)
    with suppress(OSError):  # it does not exist, or the next run has begun
        folder(store, "").rmdir()
