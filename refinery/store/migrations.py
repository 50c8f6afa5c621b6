"""Migrate a store's schema with the SQL files in layout/, in numeric order.

A released file is never edited: a schema change gets a new file. Applied files are recorded in the table `migrations`.
A store that records an unknown name was made by a newer Refinery and is refused. Every table and column is documented
by a COMMENT.

No table has a primary key or an index: an index makes small appends slower as the table grows, and every large lookup
here is a scan that DuckDB prunes by the min/max of its row groups.
"""

from datetime import UTC, datetime
from pathlib import Path
from typing import Any

MIGRATIONS = {
    file.stem.partition("_")[2]: file.read_text("utf-8")
    for file in sorted(Path(__file__).with_name("layout").glob("*.sql"))
}
"""Name to statements."""


def pending(connection: Any) -> list[str]:
    """Return the migrations that the store lacks. Raises ValueError if this Refinery cannot use the store."""
    tables = {row[0] for row in connection.execute("SELECT table_name FROM duckdb_tables()").fetchall()}
    if tables and "migrations" not in tables:
        raise ValueError(f"is a DuckDB database but not a Refinery store (it holds a table {sorted(tables)[0]!r})")
    applied = {row[0] for row in connection.execute("SELECT name FROM migrations").fetchall()} if tables else set()
    if strange := sorted(applied - MIGRATIONS.keys()):
        raise ValueError(f"was written by a newer Refinery (its layout has {strange[0]!r}); upgrade Refinery to use it")
    return [name for name in MIGRATIONS if name not in applied]


def migrate(connection: Any) -> None:
    """Apply the pending migrations in order, each in one transaction with its record."""
    for name in pending(connection):
        connection.execute("BEGIN")
        connection.execute(MIGRATIONS[name])
        connection.execute("INSERT INTO migrations VALUES (?, ?)", [name, now()])
        connection.execute("COMMIT")


def now() -> datetime:
    """UTC without a zone, as the store's TIMESTAMP columns hold it."""
    return datetime.now(UTC).replace(tzinfo=None)
