"""A DuckDB file that many processes use in turn.

DuckDB allows one writing process, and no other may even read while it holds the file. So the file is not kept open:
each call attaches it to an in-memory engine, works, and detaches it (1 ms, against 20 ms for a new engine per call). A
caller that finds the file locked retries for some seconds. Reports and `refinery show` therefore work during a run.
Within a process, calls from several threads take turns.

Writes replace existing rows, so writing the same batch twice (as a journal replay may) changes nothing.

A commit is appended to DuckDB's write-ahead log, which survives a kill at any moment. A checkpoint moves the log into
the file, and rewrites a few blocks in place; if the kernel abandons one of these writes, DuckDB refuses the file.
So the writes that recur throughout a run stay in the log until it has LOG_LIMIT. The others end with a checkpoint,
which leaves one whole file. Only DuckDB ever changes that file.
"""

import logging
import os
import random
import re
import shutil
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from importlib import import_module
from pathlib import Path
from tempfile import mkdtemp
from typing import Any

import duckdb
import numpy as np

from refinery.errors import UserError
from refinery.errors.disks import FREE_SPACE, full_disk_reason
from refinery.records import as_json, from_json
from refinery.store.digest_set import Names
from refinery.store.lock import exclusive
from refinery.store.migrations import migrate, pending
from refinery.versions import needed_by

Row = dict[str, Any]
Part = tuple[str, Sequence[Mapping[str, Any]], Sequence[str]]
"""(table, rows, keys): each row replaces any with the same keys. keys is empty if the rows are known to be new."""

READ_PATIENCE = 4.0
"""Seconds a reader keeps trying while another process holds the file."""
WRITE_PATIENCE = 600.0
"""Seconds a writer keeps trying. Longer, because a failed read costs an error message but a failed write a run."""
TELL = 10.0
"""Seconds after which a writer logs which process it is waiting for."""
GLANCE = 0.5
"""Seconds to wait for the file when the work is optional or can be done later."""

LOG_LIMIT = "128KB"
"""The size of the write-ahead log at which a commit checkpoints. Each opening of the file replays the log."""
_RARE_CHECKPOINTS = f"PRAGMA disable_checkpoint_on_shutdown; SET checkpoint_threshold = '{LOG_LIMIT}'"
_USUAL_CHECKPOINTS = "PRAGMA enable_checkpoint_on_shutdown; RESET checkpoint_threshold"

ENGINE: dict[str, str | bool | int | float | list[str]] = {
    "memory_limit": "1GB",
    "threads": 2,
    # return a large file's memory to the OS, but not a small join's table: that took 10 ms each time
    "allocator_bulk_deallocation_flush_threshold": "8MB",
    "pandas_analyze_sample": 0,  # a column of Python values is text, whatever its first values look like
    "autoinstall_known_extensions": False,
    "autoload_known_extensions": False,
}

SCAN = "160MB"
"""The engine's memory limit during `Database.scan`."""
SMALL = 16_000_000
"""Bytes of a file that is scanned without that limit: setting it takes longer than the scan."""

COPIES = 12
"""Bytes of the engine's memory for each character that is written at once."""

NAMES = 100_000
"""Example digests fetched at a time."""

PAGE = 2000
"""Rows with texts that pass through the engine at a time, so that its memory does not grow with the data set."""


@dataclass(slots=True)
class _Turn:
    """How this process shares the file among its threads. DuckDB's own lock is for other processes."""

    lock: threading.RLock = field(default_factory=threading.RLock)
    connection: Any = None
    """The lock holder's connection while its block runs; nested calls reuse it."""
    writing: bool = False
    """Whether this connection is in a transaction."""
    gigabytes: int = 1
    """The engine's memory limit for this file; raised if its rows are long."""

    @property
    def limit(self) -> str:
        most = f"{self.gigabytes}GB" if self.gigabytes > 1 else ENGINE["memory_limit"]
        return f"SET memory_limit = '{most}'"


STORAGE = "v1.4.0"
"""The format of new files: one that every DuckDB version allowed by pyproject.toml can read."""
GROUP = 4096
"""Rows per row group. Every write rewrites the last group, which at DuckDB's default of 122,880 rows would be most of
the table."""

DAMAGED = re.compile("Could not read (enough|all) bytes|Corrupt database file|Failed to deserialize|Data Corruption")
"""DuckDB's words for a file that ends early or fails its checksums."""

_turns: dict[Path, _Turn] = {}

_types: dict[str, dict[str, str]] = {}

_idle: list[tuple[Path, Any]] = []
"""This process's idle engines, each with the file that its temp directory is next to."""


class Held(UserError):
    """Another process held the file for longer than the caller would wait."""


class Database:
    """Reads and writes rows in one file.

    `read_only` refuses writes and makes a missing file an error instead of creating it; it does not change how reads
    work. Every method raises a one-line UserError if the file cannot be used: it is held by another process for longer
    than READ_PATIENCE or WRITE_PATIENCE, not writable, on a full disk, not a store, or from a newer Refinery, or the
    given text is not valid Unicode.
    """

    def __init__(self, path: Path | str, *, read_only: bool = False, glances: bool = False):
        """`glances`: for reading the answers in another spec's store, which is never migrated. Raise UserError if a
        process holds it for longer than GLANCE."""
        self.path, self.read_only, self._glances = Path(path).absolute(), read_only, glances
        self._file = self.path
        """What DuckDB opens: `path`, or a copy of it."""
        self._turn = _turns.setdefault(self.path, _Turn())
        self._bodies = Names()
        if not self.path.exists():
            if read_only:
                raise UserError(f"{path}: there is no store here yet; `refinery run` makes it")
            try:
                self.path.parent.mkdir(parents=True, exist_ok=True)
            except OSError as error:
                raise UserError(f"{path}: cannot make the folder ({error.strerror})") from error
            self._migrate()
            return
        with self._open(write=False) as connection:
            lacking = self._pending(connection)
        if not lacking or glances:  # the tables of answers are the same in every released layout
            return
        if read_only and not (os.access(self.path, os.W_OK) and os.access(self.path.parent, os.W_OK)):
            self._use_copy()
        # do not migrate while another version is running: it would write rows in its own schema
        with exclusive(Path(f"{self._file}.lock"), f"the store {self.path.name}"):
            self._migrate()

    def _migrate(self) -> None:
        with self._open(write=True) as connection:
            self._pending(connection)
            migrate(connection)

    def _use_copy(self) -> None:
        """A store that cannot be written, as in an archive or a colleague's folder, is migrated and read as a copy."""
        folder = mkdtemp(prefix="refinery-")
        weakref.finalize(self, shutil.rmtree, folder, ignore_errors=True)
        self._file, self._turn = Path(folder, self.path.name), _Turn()
        for suffix in ("", ".wal"):
            with suppress(FileNotFoundError):
                shutil.copyfile(f"{self.path}{suffix}", f"{self._file}{suffix}")

    def query(self, sql: str, params: Sequence[Any] = ()) -> list[Row]:
        """Return the rows of an internal SELECT (never user SQL; see sql.py), with JSON columns decoded."""
        with self._open(write=False) as connection:
            return self._with_room(connection, lambda: _rows(connection.execute(sql, list(params))))

    def _with_room[Result](self, connection: Any, read: Callable[[], Result]) -> Result:
        """Retry `read` with twice the memory until it succeeds, up to half of the machine's RAM. DuckDB holds 2,048
        rows at a time, however long they are."""
        while not self._turn.writing:  # running out of memory would end the transaction
            try:
                return read()
            except duckdb.OutOfMemoryException:
                if 4e9 * self._turn.gigabytes > os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"):
                    raise
                self._turn.gigabytes *= 2
                connection.execute(self._turn.limit)
        return read()

    def _make_room(self, connection: Any, characters: int) -> None:
        """Raise the memory limit before a large write: unlike a read, it cannot be tried again."""
        if (gigabytes := 1 + COPIES * characters // 10**9) > self._turn.gigabytes:
            self._turn.gigabytes = gigabytes
            connection.execute(self._turn.limit)

    def scan(self, sql: str, params: Sequence[Any] = ()) -> list[Row]:
        """A low-memory `query` for counts or sums over the short columns of a whole table. DuckDB caches every block it
        reads up to its memory limit, but a scan never reads a block twice."""
        with self._open(write=False) as connection:
            # running out of memory would end a transaction
            if not self._turn.writing and self.path.stat().st_size > SMALL:
                try:
                    with suppress(duckdb.OutOfMemoryException):
                        connection.execute(f"SET memory_limit = '{SCAN}'")
                        return _rows(connection.execute(sql, list(params)))
                finally:
                    connection.execute(self._turn.limit)
            return self.query(sql, params)

    def df(self, sql: str, params: Sequence[Any] = ()) -> Any:
        """Return the result of a SELECT as a pandas data frame."""
        with needed_by("a data frame"):
            import_module("pandas")  # DuckDB loads it by itself
        with self._open(write=False) as connection:
            return self._with_room(connection, lambda: connection.sql(sql, params=list(params)).df())

    def execute(self, sql: str, params: Sequence[Any] = ()) -> None:
        """Run one internal write statement."""
        with self.together() as connection:
            connection.execute(sql, list(params))

    def replace(self, table: str, rows: Sequence[Mapping[str, Any]], keys: Sequence[str]) -> None:
        """Write `rows` in one transaction, replacing rows with the same `keys`. Keys must be unique within `rows`."""
        self.replace_all([(table, rows, keys)])

    def replace_all(self, parts: Sequence[Part]) -> None:
        """Several `replace` calls in one transaction and one opening of the file."""
        if not any(rows for _, rows, _ in parts):
            return
        with self.together() as connection:
            for table, rows, keys in parts:
                if table == "examples":  # content-addressed, so existing rows are identical
                    rows = self._new_examples(connection, rows)
                elif rows and keys:
                    self._delete(connection, table, rows, keys)
                for start in range(0, len(rows), PAGE):
                    self._insert(connection, table, rows[start : start + PAGE])

    def write_file(self, path: Path, table: str, rows: Sequence[Mapping[str, Any]]) -> None:
        """Write `rows` of this table to a Parquet file, without changing the database."""
        with self._open(write=False) as connection, self._given(connection, table, rows, list(rows[0])) as given:
            connection.execute(f"COPY ({given}) TO {quoted(path)} (FORMAT parquet)")

    def add_file(self, path: Path, table: str, keys: Sequence[str]) -> None:
        """Like `replace`, for a file from `write_file`; the rows do not pass through Python."""
        rows, which, names = f"read_parquet({quoted(path)})", "", []
        with self.together() as connection:
            if table == "examples":
                bodies = [{"body": body} for (body,) in connection.execute(f"SELECT body FROM {rows}").fetchall()]
                which, names = (
                    "WHERE body IN (SELECT unnest(?::VARCHAR[]))",
                    [[row["body"] for row in self._new_examples(connection, bodies)]],
                )
            elif keys:
                same = " AND ".join(f"t.{key} = gone.{key}" for key in keys)
                connection.execute(f"DELETE FROM {table} t USING {rows} gone WHERE {same}")
            connection.execute(f"INSERT INTO {table} BY NAME SELECT * FROM {rows} {which}", names)

    @contextmanager
    def held(self, *, write: bool = True) -> Iterator[None]:
        """Keep the file open during the block, which speeds up many small calls. Other processes wait meanwhile. Pass
        write=False if the block only reads; other readers then need not wait."""
        with self._open(write=write and not self.read_only):
            yield

    @contextmanager
    def _open(self, *, write: bool, patience: float | None = None, recurs: bool = False) -> Iterator[Any]:
        """Yield a connection to the file, once other threads and processes have released it."""
        with self._turn.lock, self._explained():
            if self._turn.connection is not None:
                yield self._turn.connection
                return
            if patience is None:
                patience = WRITE_PATIENCE if write else GLANCE if self._glances else READ_PATIENCE
            with _attached(self._file, write, patience, recurs) as engine:
                connection = self._turn.connection = engine.cursor()
                try:
                    connection.execute("USE store")
                    if self._turn.gigabytes > 1:
                        connection.execute(self._turn.limit)
                    yield connection
                finally:
                    self._turn.connection = None
                    connection.close()

    @contextmanager
    def _explained(self) -> Iterator[None]:
        """Turn file and system errors into a one-line UserError."""
        try:
            yield
        except (duckdb.OperationalError, duckdb.FatalException) as error:  # disk full, gone, memory capped
            raise UserError(_cure(self.path, error) or f"{self.path}: {_first_line(error)}") from error
        except (duckdb.Error, UnicodeEncodeError) as error:
            if DAMAGED.search(_first_line(error)):
                raise UserError(_cure(self.path, error)) from error
            if "surrogate" not in str(error):
                raise
            raise UserError(f"{self.path}: refused text that is not valid Unicode ({_first_line(error)})") from error

    @contextmanager
    def together(self, patience: float | None = None, *, recurs: bool = False) -> Iterator[Any]:
        """The writes of the block are one transaction; for many rows that takes half the time. Raises Held when another
        process keeps the file for more than `patience` seconds (by default WRITE_PATIENCE). `recurs`: leave the
        checkpoint to a later write."""
        if self.read_only:
            raise UserError(f"{self.path}: the store was opened to read only")
        with self._open(write=True, patience=patience, recurs=recurs) as connection:
            if self._turn.writing:
                yield connection
                return
            connection.execute("BEGIN")
            self._turn.writing = True
            try:
                yield connection
            except BaseException:
                with suppress(duckdb.Error):
                    connection.execute("ROLLBACK")
                raise
            finally:
                self._turn.writing = False
            connection.execute("COMMIT")

    def checkpoint_log(self, patience: float | None = None) -> None:
        """Move what recurring writes left in the write-ahead log into the file. Raises Held like `together`."""
        if Path(f"{self._file}.wal").exists():
            with self._open(write=True, patience=patience) as connection:
                connection.execute("CHECKPOINT")

    def _pending(self, connection: Any) -> list[str]:
        try:
            return pending(connection)
        except ValueError as error:
            raise UserError(f"{self.path} {error}") from error

    def _columns(self, connection: Any, table: str) -> dict[str, str]:
        """Map column name to DuckDB type; the same for every writable store."""
        if table not in _types:
            sql = "SELECT column_name, data_type FROM duckdb_columns() WHERE table_name = ? ORDER BY column_index"
            _types[table] = dict(connection.execute(sql, [table]).fetchall())
        return _types[table]

    def _insert(self, connection: Any, table: str, rows: Sequence[Mapping[str, Any]]) -> None:
        with self._given(connection, table, rows, list(rows[0])) as given:
            connection.execute(f"INSERT INTO {table} ({', '.join(rows[0])}) {given}")

    def _new_examples(self, connection: Any, rows: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
        """Return the rows not yet in `examples`. `_bodies` caches the stored digests. It is reloaded if its size
        differs from the table's: another process has written, or a transaction was rolled back."""
        [(count,)] = connection.execute("SELECT count(*) FROM examples").fetchall()
        if count != len(self._bodies):
            self._bodies = Names()
            cursor = connection.execute("SELECT body FROM examples")
            while found := cursor.fetchmany(NAMES):
                self._bodies.add([body for (body,) in found])
        new = self._bodies.add([row["body"] for row in rows])
        return [row for row, is_new in zip(rows, new, strict=True) if is_new]

    def _delete(self, connection: Any, table: str, rows: Sequence[Mapping[str, Any]], keys: Sequence[str]) -> None:
        same = " AND ".join(f"t.{key} = gone.{key}" for key in keys)
        with self._given(connection, table, rows, keys) as given:
            connection.execute(f"DELETE FROM {table} t USING ({given}) gone WHERE {same}")

    @contextmanager
    def _given(
        self, connection: Any, table: str, rows: Sequence[Mapping[str, Any]], names: Sequence[str]
    ) -> Iterator[str]:
        """Yield a SELECT of these columns of `rows`, typed as in the table. The engine reads string arrays in place,
        which is 100x faster than executemany, costs a quarter as much as list parameters, and needs no pyarrow."""
        types = self._columns(connection, table)
        texts = {n: np.array(as_texts([row[n] for row in rows], types[n]), dtype=object) for n in names}
        self._make_room(connection, sum(len(text) for column in texts.values() for text in column if text))
        connection.register("given", texts)
        yield f"SELECT {', '.join(_typed(name, types[name]) for name in names)} FROM given"
        connection.unregister("given")


def as_texts(values: Iterable[Any], kind: str) -> list[str | None]:
    """Serialize a column's values to strings that the engine casts back to `kind`. Raises UnicodeEncodeError for
    invalid Unicode, which crashes some engines."""
    if kind in ("JSON", "VARCHAR[]"):
        return [None if value is None else as_json(value) for value in values]
    if kind.endswith("[]"):
        return [None if value is None else str(value).replace("None", "NULL") for value in values]
    return [v if v is None or (type(v) is str and v.isascii()) else _valid(str(v)) for v in values]


def _valid(text: str) -> str:
    return text.encode("utf-8").decode("utf-8")


def _typed(name: str, kind: str) -> str:
    """Build the SQL that casts the string column `name` to `kind`."""
    value = f"from_json({name}, '[\"VARCHAR\"]')" if kind == "VARCHAR[]" else f"{name}::{kind}"
    return f"{value} AS {name}"


def _engine(path: Path) -> Any:
    """Return an engine with no file attached, whose temp directory is next to `path`."""
    with suppress(IndexError, duckdb.Error):  # none is idle, or it already spilled elsewhere
        beside, engine = _idle.pop()
        if beside != path:
            engine.execute(f"SET temp_directory = {quoted(f'{path}.tmp')}")
        return engine
    return duckdb.connect(config={**ENGINE, "temp_directory": f"{path}.tmp"})


@contextmanager
def _attached(path: Path, write: bool, patience: float, recurs: bool) -> Iterator[Any]:
    """Yield an engine with the file attached as `store`."""
    engine = _engine(path)
    if write:
        engine.execute(_RARE_CHECKPOINTS if recurs else _USUAL_CHECKPOINTS)
    _attach(engine, path, write, patience)
    try:
        yield engine
    finally:
        try:
            engine.execute("DETACH store")
        except duckdb.Error:  # an engine is unusable after a fatal error
            engine.close()
        else:
            _idle.append((path, engine))


def quoted(text: object) -> str:
    """Quote as a SQL string literal."""
    return "'" + str(text).replace("'", "''") + "'"


def _attach(engine: Any, path: Path, write: bool, patience: float) -> None:
    place, began, told = quoted(path), time.monotonic(), False
    how = f"READ_WRITE, ROW_GROUP_SIZE {GROUP}" if write else "READ_ONLY"
    is_new = not path.exists()
    how += "" if not is_new else f", STORAGE_VERSION '{STORAGE}'"
    while True:
        try:
            engine.execute(f"ATTACH {place} AS store ({how})")
            return
        except duckdb.Error as error:
            # "already attached": another engine of this process is still detaching the file
            if not any(words in str(error) for words in ("Could not set lock", "already attached")):
                if is_new and full_disk_reason(error):  # half a header would be taken for a damaged store
                    path.unlink(missing_ok=True)
                raise UserError(_why(path, error)) from error
            waited, pid = time.monotonic() - began, re.search(r"PID (\d+)", str(error))
            holder = f"process {pid[1]}" if pid else "another process"
            if waited >= patience:
                cure = "close it there, or try again"
                raise Held(f"{path}: {holder} has held the store for {patience:.0f} s; {cure}") from error
            if write and waited > TELL and not told:
                logging.getLogger("refinery").warning(f"{path}: waiting for {holder}, which holds the store")
                told = True
            time.sleep(random.uniform(0.005, 0.03))


def _cure(path: Path, error: Exception) -> str:
    """Return the line for a full disk or a damaged file, else ""."""
    text = _first_line(error)
    if full_disk_reason(error):
        return f"{path}: {text}; {FREE_SPACE}"
    if DAMAGED.search(text) or ("not a valid DuckDB" in text and _is_cut_header(path)):
        return f"{path}: the store is cut short or damaged; copy it again, or move it away to start anew"
    return ""


def _is_cut_header(path: Path) -> bool:
    """Whether a file ends within DuckDB's header, which begins with a checksum of 8 bytes and "DUCK"."""
    with path.open("rb") as file:
        return file.read(12)[8:] in (b"", b"DUCK")


def _why(path: Path, error: Exception) -> str:
    text = _first_line(error)
    if cure := _cure(path, error):
        return cure
    if "not a valid DuckDB database" in text:
        return f"{path} is not a Refinery store (not a DuckDB file); name another path or move it away"
    if "version number" in text:
        return f'{path}: a newer DuckDB than {duckdb.__version__} has written the store: pip install "duckdb>=2"'
    return f"{path}: cannot open the store: {text}"


def _first_line(error: Exception) -> str:
    return str(error).strip().splitlines()[0]


def _rows(cursor: Any) -> list[Row]:
    names = [column[0] for column in cursor.description]
    decoded = [i for i, column in enumerate(cursor.description) if str(column[1]) == "JSON"]
    rows = []
    for values in cursor.fetchall():
        row = list(values)
        for i in decoded:
            row[i] = None if row[i] is None else from_json(row[i])
        rows.append(dict(zip(names, row, strict=True)))
    return rows


def only(rows: list[Row]) -> Row | None:
    return rows[0] if rows else None
