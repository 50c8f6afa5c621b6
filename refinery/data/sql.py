"""Sandboxed user SQL: an in-memory DuckDB that sees only the given tables.

The declared files are loaded first; then access to files, network, extensions and Python's variables is switched off,
the configuration is locked, and only then does the user's query run, which must be a single SELECT.
"""

import json
import re
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import duckdb

from refinery.data import files as rows_in
from refinery.data.parquet import connected, plainly, rows_of
from refinery.errors import UserError
from refinery.records import json_bytes
from refinery.store.database import quoted

LOCKS = (
    "SET autoinstall_known_extensions = false",
    "SET autoload_known_extensions = false",
    "SET allow_persistent_secrets = false",
    "SET enable_external_access = false",
    "SET lock_configuration = true",
)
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


Table = Path | Sequence[Mapping[str, Any]] | Rows


def query(sql: str, tables: Mapping[str, Table]) -> list[dict[str, Any]]:
    """Return the rows of one SELECT over `tables`: files, or in-memory rows of JSON values.

    Without ORDER BY, DuckDB decides the row order. Raises UserError if the query fails (with DuckDB's message), is not
    a single SELECT, or accesses anything but the tables.
    """
    with connected() as connection:
        for name, table in tables.items():
            _load(connection, name, table)
        for lock in LOCKS:
            connection.execute(lock)
        try:
            statements = connection.extract_statements(sql)
            if len(statements) != 1 or statements[0].type != duckdb.StatementType.SELECT:
                raise UserError("sql: the query must be a single SELECT")
            connection.execute(statements[0])
            return list(rows_of(connection))
        except duckdb.Error as error:
            raise UserError(f"sql: {plainly(error)}") from None


def _load(connection: duckdb.DuckDBPyConnection, name: str, table: Table) -> None:
    target = '"' + name.replace('"', '""') + '"'
    create = f"CREATE TABLE {target} AS SELECT * FROM"
    try:
        kind = rows_in.kind(table) if isinstance(table, Path) else ""
        files = rows_in.files_of(table)[0] if isinstance(table, Path) else []
        if kind == "parquet":
            connection.execute(f"{create} read_parquet(?)", [[str(file) for file in files]])
            return
        if kind == "lines" and len(files) == 1:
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


def _lines(path: Path, is_table: bool) -> Iterator[bytes]:
    """Yield a file's rows as JSON lines, parsed by the usual readers; an empty table cell is NULL."""
    for raw in rows_in.read_path(path):
        if raw.values is None:
            raise UserError(f"{raw.place}: {raw.reason}: {raw.detail}")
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
    for name, *_ in connection.execute(f"DESCRIBE {target}").fetchall():
        column = '"' + name.replace('"', '""') + '"'
        for kind in ("BIGINT", "DOUBLE"):
            same = f"coalesce(CAST(TRY_CAST({column} AS {kind}) AS VARCHAR) = {column}, {column} IS NULL)"
            if connection.execute(f"SELECT coalesce(bool_and({same}), false) FROM {target}").fetchall()[0][0]:
                connection.execute(f"ALTER TABLE {target} ALTER {column} TYPE {kind}")
                break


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
