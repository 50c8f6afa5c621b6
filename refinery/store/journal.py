"""A write-ahead log of answers not yet in the store, so that a killed run loses none.

Each row is appended to a JSONL file next to the store and reaches the kernel before `append` returns. Once a second, or
when many rows are waiting, one thread writes them to the store in one transaction and deletes their file. A run first
replays any files that a killed run left. A row already in the store is overwritten, so replaying twice changes nothing.
(Rows are not fsynced one by one, so a power cut may lose the last few. They are requested again.)
"""

import contextlib
import os
import threading
import time
from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from io import FileIO
from pathlib import Path
from typing import Any

import numpy as np
import orjson

from refinery.errors import RowError, UserError
from refinery.errors.disks import FREE_SPACE, full_disk_reason
from refinery.records import Example, Outcome, json_bytes
from refinery.store import database
from refinery.store.answers import ANSWERS
from refinery.store.database import Part, Row
from refinery.store.outcomes import outcome_parts
from refinery.store.store import Store

KEYS = {**ANSWERS, "outcomes": ("step", "example_id")}
"""The journaled tables, each with its key columns."""

_Noted = tuple[Row, bool]
"""A row, and whether its key is known to be absent from the store."""

REPLAY_BATCH = 5000
MUCH = 4000
"""This many waiting rows trigger an early flush, so that memory does not grow with throughput."""
BACKLOG = 256_000_000
"""Maximum bytes of waiting rows. Above this, appending blocks until the current write finishes."""


class _Digests:
    """The first 64 bits of the digests that the store may hold, so that a first run need not open it for every miss.
    Eight bytes each, in sorted arrays of decreasing length; only the latest are in a set."""

    LATEST = 8192

    def __init__(self, new: Iterable[str]):
        self._latest: set[int] = set()
        self._sorted: list[array[int]] = []
        for name in new:
            self.add(name)

    def was_there(self, old: np.ndarray) -> None:
        """Add the digests that the store held initially, as uint64."""
        self._sorted = [_in_order(old), *self._sorted]

    def add(self, name: str) -> None:
        self._latest.add(int(name[:16], 16))
        if len(self._latest) >= self.LATEST:
            found, rest = np.fromiter(self._latest, dtype=np.uint64), self._sorted
            while rest and len(rest[-1]) <= 2 * len(found):
                found, rest = np.concatenate([np.asarray(rest[-1]), found]), rest[:-1]
            self._sorted = [*rest, _in_order(found)]  # before clearing the set: another thread may be reading
            self._latest = set()

    def __contains__(self, name: str) -> bool:
        number = int(name[:16], 16)
        return number in self._latest or any(_holds(each, number) for each in self._sorted)


def _in_order(numbers: np.ndarray) -> array[int]:
    """Sort into an array: for a single number, `bisect` on it is four times as fast as NumPy."""
    return array("Q", np.sort(numbers).tobytes())


def _holds(numbers: array[int], number: int) -> bool:
    at = bisect_left(numbers, number)
    return at < len(numbers) and numbers[at] == number


class Journal:
    """`with Journal(store) as journal:` replays, then flushes every `every` seconds or MUCH rows during the block.

    Use it under `store.run_lock()`: a store has one journal. Any thread may append. If the store cannot be written
    (disk full, held by another program), the next `append` raises that UserError; its row and all earlier ones stay in
    the journal for the next run.
    """

    def __init__(self, store: Store, *, every: float = 1.0):
        self.store, self.every = store, every
        self._rows, self._writing = _nothing(), _nothing()
        self._sure = True
        self._counts: dict[str, int] = {}
        """Row counts, as of the last write, of tables whose digests are loaded. May gain a table during a flush."""
        self._lock = threading.Lock()
        self._flushing = threading.Lock()
        self._digests: dict[str, _Digests] = {}
        self._file: FileIO | None = None
        self._number = 0
        self._failure: UserError | None = None
        self._gathered = self._bytes = 0
        self._due = threading.Event()
        self._stop = False
        self._thread = threading.Thread(target=self._run, name="journal", daemon=True)

    def __enter__(self) -> Journal:
        self.replay()
        self._thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: Any) -> None:
        self._stop = True
        self._due.set()
        self._thread.join()
        try:
            if self._failure:
                raise self._failure
            patience = None if error is None else database.GLANCE
            self.flush(patience)
            self.store.checkpoint_log(patience)
        except UserError:
            if error is None:
                raise  # else the block's error is more useful, and the rows stay in the journal
        finally:
            if self._file:
                self._file.close()

    def append(self, table: str, row: Mapping[str, Any]) -> None:
        """Log a row of `generations` or `likelihoods`. Every column must be present and JSON-serializable.

        Raises RowError invalid_text if it contains invalid Unicode.
        """
        row = dict(row)
        new = table in self._counts and row["digest"] not in self._digests[table]
        self._append(table, tuple(row[key] for key in KEYS[table]), row, row, new)

    def outcome(self, step: str, position: int, outcome: Outcome, *, new: bool = False) -> None:
        """Log the outcome of `step` (a fingerprint) for the example at `position`. Raises RowError like `append`.
        `new`: the store is known to have no outcome for it, so skip the lookup."""
        line = {"step": step, "position": position, "outcome": outcome}
        self._append("outcomes", (step, outcome.example_id), line, {"triple": (step, position, outcome)}, new)

    def find(self, table: str, key: tuple[Any, ...]) -> Row | None:
        """Return a logged row that may not be in the store yet. Check here before querying the store."""
        with self._lock:
            noted = self._rows[table].get(key) or self._writing[table].get(key)
            return noted[0] if noted else None

    def may_be_stored(self, table: str, digest: str) -> bool:
        """Return False if the digest is certainly not stored: it was neither there initially nor logged since."""
        if table not in self._digests:
            with self._lock:  # track rows from here on, so that a concurrent flush hides none
                self._digests[table] = _Digests(key[0] for key in (*self._rows[table], *self._writing[table]))
            known = self.store.known(table)
            self._digests[table].was_there(known)
            self._counts[table] = len(known)
        return digest in self._digests[table]

    def flush(self, patience: float | None = None) -> None:
        """Write the waiting rows to the store. After a UserError nothing is lost: the next flush writes them. Raises
        Held like `Database.together`."""
        with self._flushing:
            with self._lock:
                if not any(self._rows.values()) and not any(self._writing.values()):
                    return
                for table, rows in self._rows.items():
                    self._writing[table].update(rows)
                self._rows = _nothing()
                self._gathered = self._bytes = 0
                written = self._number
                if self._file:
                    self._file.close()
                    self._file = None
            with self.store.together(patience, recurs=True):
                sure, self._sure = self._sure and self._alone(), False  # a failed write may still have committed
                self.store.replace_all(noted_parts(self._writing, sure))
                self._counts |= {table: self.store.count(table) for table in list(self._counts)}
            self._sure = sure
            with self._lock:
                self._writing = _nothing()
            for path in self._files():
                if int(path.suffix[1:]) <= written:
                    path.unlink(missing_ok=True)

    def forget(self) -> None:
        """Drop the cached digests after another writer has added answers to the store."""
        with self._flushing, self._lock:
            self._digests, self._counts = {}, {}

    def _alone(self) -> bool:
        """Whether no other writer (such as a concurrent preview) has changed the tables whose digests are loaded."""
        return all(self.store.count(table) == n for table, n in list(self._counts.items()))

    def replay(self) -> int:
        """Write what a killed run left to the store; return the row count. A truncated last line is skipped."""
        return replay(self.store, self._files())

    def _append(self, table: str, key: tuple[Any, ...], line: Row, row: Row, new: bool) -> None:
        try:
            text = json_bytes([table, line])
        except UnicodeEncodeError as error:
            raise RowError("invalid_text", str(error)) from None
        with self._lock:
            self._rows[table][key] = row, new  # the store may have space even if the journal has none
            self._gathered += 1
            self._bytes += len(text)
            if self._gathered == MUCH:
                self._due.set()
            if table in self._digests:
                self._digests[table].add(key[0])
            try:
                if self._file is None:
                    self._number += 1
                    self._file = self._path(self._number).open("ab", buffering=0)
                _write_whole(self._file, text + b"\n")
            except OSError as error:
                cure = f"; {FREE_SPACE}" if full_disk_reason(error) else ""
                raise UserError(f"{self.store.path}: cannot write its journal ({error.strerror}){cure}") from error
        if self._bytes > BACKLOG:
            with self._flushing:
                self._due.set()
        if self._failure:
            raise self._failure

    def _run(self) -> None:
        written = time.monotonic()
        while True:
            self._due.wait(self.every)
            self._due.clear()
            if self._stop:
                return
            try:
                self.flush(min(database.READ_PATIENCE, database.WRITE_PATIENCE))
                written = time.monotonic()
            except UserError as error:
                if not isinstance(error, database.Held) or time.monotonic() - written > database.WRITE_PATIENCE:
                    self._failure = error
                    return

    def _path(self, number: int) -> Path:
        return self.store.path.with_name(f"{self.store.path.name}.journal.{number}")

    def _files(self) -> list[Path]:
        found = self.store.path.parent.glob(f"{self.store.path.name}.journal.*")
        return sorted((path for path in found if path.suffix[1:].isdigit()), key=lambda path: int(path.suffix[1:]))


def replay(store: Store, paths: Sequence[Path]) -> int:
    """Write the rows of these journals to the store and delete the files; return the row count."""
    count = 0
    rows = _nothing()
    for table, key, row in (found for path in paths for found in lines(path)):
        rows[table][key] = row, False
        count += 1
        if count % REPLAY_BATCH == 0:
            store.replace_all(noted_parts(rows))
            rows = _nothing()
    store.replace_all(noted_parts(rows))
    for path in paths:
        path.unlink(missing_ok=True)
    return count


def _nothing() -> dict[str, dict[Any, _Noted]]:
    return {table: {} for table in KEYS}


def lines(path: Path) -> Iterator[tuple[str, tuple[Any, ...], Row]]:
    """Iterate over (table, key, row) for each line of a journal, skipping truncated lines."""
    return filter(None, map(_parsed, path.read_bytes().splitlines()))


def _write_whole(file: FileIO, line: bytes) -> None:
    """Write the whole line or, if the disk is full, nothing: a partial line would also corrupt the next one."""
    left = memoryview(line)
    try:
        while left:
            left = left[file.write(left) :]
    except OSError:
        with contextlib.suppress(OSError):
            file.truncate(os.fstat(file.fileno()).st_size - (len(line) - len(left)))
        raise


def noted_parts(noted: dict[str, dict[Any, _Noted]], sure: bool = True) -> list[Part]:
    """Group the logged rows into parts, separating new rows from possibly stored ones. Unless `sure`, none is new."""
    parts: list[Part] = []
    for table, rows in noted.items():
        for new in (False, True):
            some = [row for row, is_new in rows.values() if (is_new and sure) == new]
            if some and table == "outcomes":
                parts += outcome_parts([row["triple"] for row in some], new=new)
            elif some:
                parts.append((table, some, () if new else KEYS[table]))
    return parts


def _parsed(line: bytes) -> tuple[str, tuple[Any, ...], Row] | None:
    """Parse a journal line into (table, key, row); None if it is truncated."""
    try:
        table, row = orjson.loads(line)
        if table != "outcomes":
            return table, tuple(row[key] for key in KEYS[table]), row
        outcome = _outcome(row["outcome"])
        return table, (row["step"], outcome.example_id), {"triple": (row["step"], row["position"], outcome)}
    except ValueError, KeyError, TypeError:
        return None


def _outcome(row: Row) -> Outcome:
    example = row["example"]
    if example is not None:
        tuples = {name: tuple(example[name]) for name in ("candidates", "parents")}
        example = Example(**{**example, **tuples})
    return Outcome(**{**row, "example": example})
