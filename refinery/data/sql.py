"""Sandboxed user SQL: an in-memory DuckDB that sees only the given tables.

The declared files are loaded first; then access to files, network, extensions and Python's variables is switched off,
the configuration is locked, and only then does the user's query run, which must be a single SELECT.
"""

import json
import os
import re
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from decimal import Decimal
from functools import lru_cache
from itertools import product
from pathlib import Path
from typing import Any

import duckdb

from refinery.data import Raw, limits
from refinery.data import files as rows_in
from refinery.data.columns import shape
from refinery.data.content import unchanged
from refinery.data.parquet import check_parquet, connected, plainly, rows_of
from refinery.data.settings import SourceSpec
from refinery.errors import UserError
from refinery.records import json_bytes
from refinery.store.database import quoted
from refinery.text.sentences import keep_whole_sentences

LOCKS = (
    "SET autoinstall_known_extensions = false",
    "SET autoload_known_extensions = false",
    "SET allow_persistent_secrets = false",
    "SET enable_external_access = false",
    "SET lock_configuration = true",
)
SECONDS, ROWS_A_SECOND, BYTES_A_SECOND = 10.0, 100, 1_000_000
"""CPU time of a query: SECONDS, and one more for so many rows and for so many bytes of its tables."""
MEMORY, MEMORY_A_BYTE = 500_000_000, 20
"""Bytes for a query's work, and again half as many for its result: MEMORY, and so many for each byte of its tables."""
RESULT_ROW, RESULT_VALUE = 200, 50
"""Bytes that Python needs for a row and for a value, besides the text."""
SCALE = "REFINERY_QUERY_SCALE"
"""The environment variable that multiplies a query's limits."""
TYPED_AT_ONCE = 100
"""Columns tested for numbers in one query: DuckDB's planning time grows with the square of their number."""
ROW_GROUP = 128_000_000
"""Approximate uncompressed bytes per Parquet row group: writers and readers hold a whole group in memory."""
MAX_OBJECT = 268_435_456
"""Maximum bytes per row."""
DETECTED = f"read_json(?, format='newline_delimited', records=true, sample_size=-1, maximum_object_size={MAX_OBJECT}, "
DETECTED += "dateformat='\x01', timestampformat='\x01')"
"""Strings stay strings, as when a file is read without SQL: 01/05/2024 and 007 may be answers. The date format is a
single control character, which matches no date and so disables date detection."""
ALSO_TEXTS = re.compile(r'"(?:[^"]|"")*"|\b(?:UUID|TIME)\b')
"""Matches the types that DuckDB still infers from strings, and quoted names (so they can be skipped)."""


@dataclass(frozen=True, slots=True)
class Rows:
    """In-memory rows with explicit DuckDB column types, so that a string that looks like a date stays a string."""

    rows: Iterable[Mapping[str, Any]]
    types: Mapping[str, str]


NUMBERS = (int, float, Decimal)
Table = Path | Sequence[Mapping[str, Any]] | Rows


def query(sql: str, tables: Mapping[str, Table]) -> list[dict[str, Any]]:
    """Return the rows of one SELECT over `tables`: files, or in-memory rows of JSON values.

    Without ORDER BY, DuckDB decides the row order. Raises UserError if the query fails (with DuckDB's message), is not
    a single SELECT, accesses anything but the tables, or exceeds the time or memory that their size allows.
    """
    with connected() as connection:
        for name, table in tables.items():
            with unchanged(rows_in.files_of(table)[0] if isinstance(table, Path) else ()):
                _load(connection, name, table)
        seconds, memory = _allowance(connection)
        connection.execute(f"SET memory_limit = '{memory}B'; SET max_temp_directory_size = '{memory}B'")
        _bound_text_functions(connection)
        if "whole_sentences" in sql.lower():  # registering it imports numpy
            connection.create_function("whole_sentences", keep_whole_sentences)
        for lock in LOCKS:
            connection.execute(lock)
        try:
            statement = _parse_select(connection, sql)
            with _interrupted_after(connection, seconds):
                connection.execute(statement)
                limits.check_columns(len(connection.description or ()), "sql")
                return list(_bounded_result(rows_of(connection), memory // 2))
        except duckdb.InterruptException:
            raise _over_limit(f"the query takes too long: more than its limit of {seconds:.0f} s of CPU time") from None
        except duckdb.OutOfMemoryException:
            raise _over_limit(f"the query needs more memory than its limit of {memory // 10**6:,} MB") from None
        except duckdb.Error as error:
            raise UserError(f"sql: {plainly(error)}") from None


@lru_cache(maxsize=256)  # a connection takes 20 ms, and a spec is checked many times
def check_syntax(sql: str) -> str:
    """Return why the text is not a single SELECT, or "". Runs nothing."""
    with connected() as connection:
        for lock in LOCKS:
            connection.execute(lock)
        try:
            _parse_select(connection, sql)
        except UserError as error:
            return str(error).removeprefix("sql: ")
        except duckdb.Error as error:
            return plainly(error)
    return ""


def _parse_select(connection: duckdb.DuckDBPyConnection, sql: str) -> Any:
    statements = connection.extract_statements(sql)
    if len(statements) != 1 or statements[0].type != duckdb.StatementType.SELECT:
        raise UserError("sql: the query must be a single SELECT")
    return statements[0]


def source_rows(source: SourceSpec) -> Iterator[Raw]:
    """Yield the rows of a source's query. A number in the column of the prompt or the answer becomes text again: in a
    table it was text, and is a number only so that SQL can compute with it."""
    assert source.sql is not None
    rows = query(source.sql.query, {name: Path(file) for name, file in source.sql.tables.items()})
    columns = shape(tuple(rows[0] if rows else ()))
    texts = [columns.prompt, *columns.after] * (source.prompt is None) + [columns.answer] * (source.answer is None)
    for values in rows if not columns.chat else ():
        values.update({name: str(values[name]) for name in texts if name and type(values[name]) in NUMBERS})
    return limits.bounded_rows(Raw(f"sql, row {number}", values) for number, values in enumerate(rows, 1))


def _allowance(connection: duckdb.DuckDBPyConnection) -> tuple[float, int]:
    """Return the (seconds, bytes) that a query over the loaded tables may take."""
    sql = """SELECT (SELECT coalesce(sum(estimated_size), 0) FROM duckdb_tables()),
                    (SELECT sum(memory_usage_bytes + temporary_storage_bytes) FROM duckdb_memory())"""
    [(rows, size)] = connection.execute(sql).fetchall()
    scale = os.environ.get(SCALE) or "1"
    if not re.fullmatch(r"[1-9]\d{0,5}", scale):
        raise UserError(f"{SCALE} is {scale}; write a whole number, such as 10")
    machine = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    memory = min(int(scale) * (MEMORY + MEMORY_A_BYTE * size), int(0.8 * machine))  # DuckDB's default
    return int(scale) * (SECONDS + rows / ROWS_A_SECOND + size / BYTES_A_SECOND), memory


def _bound_text_functions(connection: duckdb.DuckDBPyConnection) -> None:
    """Shadow the functions that make one huge value from a number: DuckDB's memory limit does not count it."""
    refusal = f"error('a value would be longer than the limit of {limits.megabytes(limits.ROW_BYTES)} for a row')"
    for name, parameters, size, kind in (
        ("repeat", "value, n", "strlen(value::VARCHAR) * n::DOUBLE", "BIGINT"),
        ("lpad", "value, n, fill", "n::DOUBLE", "INTEGER"),
        ("rpad", "value, n, fill", "n::DOUBLE", "INTEGER"),
    ):
        checked = f" CASE WHEN {size} > {limits.ROW_BYTES} THEN {refusal} ELSE n::{kind} END"
        arguments = parameters.replace(" n", checked)
        connection.execute(f"CREATE TEMP MACRO {name}({parameters}) AS system.main.{name}({arguments})")


def _over_limit(what: str) -> UserError:
    return UserError(f"sql: {what}; check its joins and recursion, or allow ten times as much with {SCALE}=10")


@contextmanager
def _interrupted_after(connection: duckdb.DuckDBPyConnection, seconds: float) -> Iterator[None]:
    """Interrupt the block's query after so much CPU time, which a busy machine does not use up. One that only waits
    gets ten times as long by the clock."""
    done, cpu, clock = threading.Event(), time.process_time(), time.monotonic()

    def watch() -> None:
        while not done.wait(0.1):
            if max(time.process_time() - cpu, (time.monotonic() - clock) / 10) > seconds:
                connection.interrupt()

    watcher = threading.Thread(target=watch, name="query", daemon=True)
    watcher.start()
    try:
        yield
    finally:
        done.set()
        watcher.join()


def _bounded_result(rows: Iterable[dict[str, Any]], max_bytes: int) -> Iterator[dict[str, Any]]:
    size = 0
    for number, row in enumerate(rows, 1):
        size += RESULT_ROW + RESULT_VALUE * len(row) + limits.measure(row)[0]
        if size > max_bytes:
            raise _over_limit(f"the result is too large: more than {max_bytes // 10**6:,} MB at its row {number:,}")
        yield row


def _load(connection: duckdb.DuckDBPyConnection, name: str, table: Table) -> None:
    target = '"' + name.replace('"', '""') + '"'
    create = f"CREATE TABLE {target} AS SELECT * FROM"
    try:
        kind = rows_in.kind(table) if isinstance(table, Path) else ""
        files = rows_in.files_of(table)[0] if isinstance(table, Path) else []
        if kind == "parquet":
            for file in files:
                check_parquet(connection, file)
            connection.execute(f"{create} read_parquet(?)", [[str(file) for file in files]])
            return
        if kind == "lines" and len(files) == 1 and _is_modest(files[0]):
            with suppress(duckdb.Error):  # 10x faster; files that DuckDB rejects take the slow path
                connection.execute(f"{create} {_detected(connection, files[0])}", [str(files[0])])
                return
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder) / "rows.jsonl"
            with file.open("wb") as written:
                written.writelines(_lines(table, kind == "table") if isinstance(table, Path) else _at_hand(table))
            if isinstance(table, Path) and kind == "table":
                reader = _typed(dict.fromkeys(rows_in.columns(table), "VARCHAR"))
            else:
                reader = _typed(table.types) if isinstance(table, Rows) else _detected(connection, file)
            connection.execute(f"{create} {reader}", [str(file)])
        if kind == "table":
            _read_numbers(connection, target)
    except (duckdb.Error, UserError) as error:
        raise UserError(f"sql: table {name}: {plainly(error)}") from None


def _is_modest(file: Path) -> bool:
    """Whether no line of plain JSON lines can be over a limit, so that DuckDB may read them unchecked."""
    with file.open("rb") as lines:
        return all(
            line is not None
            and (len(line) <= limits.DEPTH or line.count(b"[") + line.count(b"{") <= limits.DEPTH)
            and (len(line) <= limits.COLUMNS or line.count(b'":') <= limits.COLUMNS)
            for line in limits.bounded_lines(lines)
        )


def _lines(path: Path, is_table: bool) -> Iterator[bytes]:
    """Yield a file's rows as JSON lines, parsed by the usual readers; an empty table cell is NULL."""
    for raw in rows_in.read_path(path):
        if raw.values is None:
            raise UserError(f"{raw.place}: {raw.reason}: {raw.cause or raw.detail}")
        try:
            yield json_bytes({name: value or None for name, value in raw.values.items()} if is_table else raw.values)
        except UnicodeEncodeError:
            raise UserError(f"{raw.place}: invalid_text: save the file again as UTF-8") from None
        yield b"\n"


def _at_hand(table: Rows | Sequence[Mapping[str, Any]]) -> Iterator[bytes]:
    """Yield JSON lines without the unnamed column (a pandas index), which SQL could not refer to."""
    for row in table.rows if isinstance(table, Rows) else table:
        yield json.dumps({name: row[name] for name in row if name}).encode() + b"\n"


def _detected(connection: duckdb.DuckDBPyConnection, file: Path) -> str:
    """Build a read_json call with the types that DuckDB infers from all rows, but keep strings as strings."""
    found = connection.execute(f"DESCRIBE FROM {DETECTED}", [str(file)]).fetchall()
    return _typed({name: ALSO_TEXTS.sub(_as_text, kind) for name, kind, *_ in found})


def _as_text(found: re.Match[str]) -> str:
    return found[0] if found[0].startswith('"') else "VARCHAR"


def _read_numbers(connection: duckdb.DuckDBPyConnection, target: str) -> None:
    """Convert a text column to numbers if every value survives the round trip to a number and back."""
    columns = ['"' + name.replace('"', '""') + '"' for name, *_ in connection.execute(f"DESCRIBE {target}").fetchall()]
    kinds: dict[str, str] = {}
    for start, kind in product(range(0, len(columns), TYPED_AT_ONCE), ("DOUBLE", "BIGINT")):
        some = columns[start : start + TYPED_AT_ONCE]
        same = [f"coalesce(CAST(TRY_CAST({each} AS {kind}) AS VARCHAR) = {each}, {each} IS NULL)" for each in some]
        tests = ", ".join(f"bool_and({each})" for each in same)
        [fits] = connection.execute(f"SELECT {tests} FROM {target}").fetchall()
        kinds |= {column: kind for column, fit in zip(some, fits, strict=True) if fit}
    if kinds:
        casts = ", ".join(f"CAST({each} AS {kinds.get(each, 'VARCHAR')}) AS {each}" for each in columns)
        connection.execute(f"CREATE OR REPLACE TABLE {target} AS SELECT {casts} FROM {target}")


def _typed(types: Mapping[str, str]) -> str:
    """Build a read_json call with these column types. Omits the unnamed column (a pandas index), which SQL could not
    refer to."""
    columns = ", ".join(f"{quoted(name)}: {quoted(kind)}" for name, kind in types.items() if name)
    return f"read_json(?, format='newline_delimited', maximum_object_size={MAX_OBJECT}, columns={{{columns}}})"


def write_parquet(rows: Path, target: Path, types: Mapping[str, str]) -> None:
    """Convert a .jsonl file to Parquet with these column types, keeping row order. Raises UserError on failure."""
    with rows.open("rb") as lines:
        group = 1 + ROW_GROUP * sum(1 for _ in lines) // max(1, lines.tell())
    how = f"FORMAT parquet, COMPRESSION zstd, ROW_GROUP_SIZE {group}"
    try:
        with connected() as connection:
            connection.execute(f"COPY (SELECT * FROM {_typed(types)}) TO {quoted(target)} ({how})", [str(rows)])
    except duckdb.Error as error:
        raise UserError(f"{target}: {plainly(error)}") from None
