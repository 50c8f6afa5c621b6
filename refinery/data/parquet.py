"""Parquet files, read by DuckDB."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import duckdb

from refinery.data import limits
from refinery.errors import UserError

BATCH = 8
"""Rows converted at a time: few, as each may repeat a long value that the file holds once."""


def read_parquet(path: Path, limit: int | None = None) -> Iterator[dict[str, Any]]:
    """Yield a Parquet file's rows in order, up to `limit`. Raises UserError if it cannot be read."""
    try:
        with connected() as connection:
            check_parquet(connection, path)
            connection.execute("SELECT * FROM read_parquet(?) LIMIT ?", [str(path), limit])
            yield from rows_of(connection)
    except duckdb.Error as error:
        raise UserError(f"{path}: {plainly(error)}") from None


def parquet_columns(path: Path) -> list[str]:
    """Return the column names from a Parquet file's footer. Raises UserError if it cannot be read."""
    try:
        with connected() as connection:
            check_parquet(connection, path)
            connection.execute("SELECT * FROM read_parquet(?) LIMIT 0", [str(path)])
            return [column[0] for column in connection.description or ()]
    except duckdb.Error as error:
        raise UserError(f"{path}: {plainly(error)}") from None


def check_parquet(connection: duckdb.DuckDBPyConnection, path: Path) -> None:
    """Raise UserError if the footer shows that the file is over a limit."""
    root = connection.execute("SELECT num_children FROM parquet_schema(?) LIMIT 1", [str(path)]).fetchall()
    limits.check_columns(root[0][0] or 0, str(path))
    sql = "SELECT coalesce(sum(total_uncompressed_size), 0) FROM parquet_metadata(?)"
    [(unpacked,)] = connection.execute(sql, [str(path)]).fetchall()
    limits.check_unpacked(unpacked, path.stat().st_size, str(path), "save it uncompressed if it really holds rows")


def connected() -> duckdb.DuckDBPyConnection:
    connection = duckdb.connect(":memory:", config={"python_enable_replacements": "false", "threads": "2"})
    return connection.execute("SET enable_progress_bar = false")  # it would print while rows are read


def rows_of(connection: duckdb.DuckDBPyConnection) -> Iterator[dict[str, Any]]:
    columns = [(column[0], str(column[1]) == "JSON") for column in connection.description or ()]
    while batch := connection.fetchmany(BATCH):
        for row in batch:
            pairs = zip(columns, row, strict=True)
            yield {name: json.loads(value) if decode and value else value for (name, decode), value in pairs}


def plainly(error: duckdb.Error | UserError) -> str:
    """The first line of DuckDB's message, without its class."""
    first = next((line for line in str(error).splitlines() if line.strip()), "failed").strip()
    kind, _, rest = first.partition(": ")
    return rest if rest and kind.endswith("Error") else first
