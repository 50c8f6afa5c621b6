"""What a kill leaves in the write-ahead log is read; a damaged store is refused, and left as it is."""

from pathlib import Path

import duckdb
import pytest

from refinery.errors import UserError
from refinery.records import Outcome
from refinery.store import Store
from refinery.store.journal import Journal

ROWS = 3
HEADERS, BLOCK = 3 * 4096, 262_144
"""Bytes of DuckDB's headers, and of each block after them."""


def read_ids(path):
    return [outcome.example_id for outcome in Store(path, read_only=True).outcomes("f")]


def flip_byte(path, offset):
    content = bytearray(path.read_bytes())
    content[offset] ^= 0xFF
    path.write_bytes(content)


def query(path, sql):
    with duckdb.connect(str(path), read_only=True) as connection:
        return connection.execute(sql).fetchall()


@pytest.fixture
def path(tmp_path):
    """A store whose last row is in the write-ahead log alone, as after a kill."""
    store = Store(tmp_path / "store.duckdb")
    outcomes = [(k, Outcome(f"e{k}", "dropped", "too_long", None)) for k in range(ROWS)]
    store.add_outcomes("f", outcomes[:-1])
    with store.together(recurs=True):
        store.add_outcomes("f", outcomes[-1:])
    assert Path(f"{store.path}.wal").exists()
    return store.path


def test_a_reader_sees_the_logged_rows_and_changes_nothing(path):
    before = path.read_bytes()
    assert read_ids(path) == ["e0", "e1", "e2"]
    assert path.read_bytes() == before


@pytest.mark.parametrize("read_only", [True, False])
@pytest.mark.parametrize(
    "blocks",
    [
        "SELECT block_id FROM pragma_metadata_info()",
        "SELECT DISTINCT block_id FROM pragma_storage_info('outcomes') WHERE persistent AND block_id >= 0",
    ],
    ids=["metadata", "rows"],
)
def test_a_damaged_block_is_refused_and_left_as_it_is(path, blocks, read_only):
    for (block,) in query(path, blocks):
        flip_byte(path, HEADERS + block * BLOCK + BLOCK // 2)
    damaged = path.read_bytes()
    with pytest.raises(UserError, match="cut short or damaged"):
        Store(path, read_only=read_only).outcomes("f")
    assert path.read_bytes() == damaged


def test_a_journal_leaves_the_file_alone_while_it_runs_and_whole_at_its_end(tmp_path):
    store = Store(tmp_path / "store.duckdb")
    before = store.path.read_bytes()
    with Journal(store, every=3600) as journal:
        for k in range(ROWS):
            journal.outcome("f", k, Outcome(f"e{k}", "dropped", "ok", None))
            journal.flush()
        assert store.path.read_bytes() == before and len(read_ids(store.path)) == ROWS
    assert [file.name for file in tmp_path.iterdir()] == ["store.duckdb"]
    assert query(store.path, "SELECT count(*) FROM outcomes") == [(ROWS,)]


def test_a_long_log_is_moved_into_the_file(tmp_path):
    store = Store(tmp_path / "store.duckdb")
    for checkpoint in "abcdefgh":
        store.add_training_metrics(checkpoint, [(step, "loss", 1.0) for step in range(2000)])
        assert sum(log.stat().st_size for log in tmp_path.glob("*.wal")) < 200_000
    assert store.count("training_metrics") == 16_000
