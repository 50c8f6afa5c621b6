"""A writer that is killed halfway through a block leaves a store that opens whole; other damage is still refused."""

import shutil

import duckdb
import pytest

from refinery.errors import UserError
from refinery.records import Outcome
from refinery.store import Store
from refinery.store.database import GROUP
from refinery.store.torn_blocks import BLOCK, HEADERS, mend_torn_blocks

ROWS = 3


def read_ids(path):
    return [outcome.example_id for outcome in Store(path, read_only=True).outcomes("f")]


def flip_byte(path, offset):
    content = bytearray(path.read_bytes())
    content[offset] ^= 0xFF
    path.write_bytes(content)


def query(path, sql):
    with duckdb.connect(str(path), read_only=True) as connection:
        return connection.execute(sql).fetchall()


def commit_without_checkpoint(path, sql):
    with duckdb.connect(str(path)) as connection:
        connection.execute("PRAGMA disable_checkpoint_on_shutdown")
        connection.execute(sql)


@pytest.fixture
def path(tmp_path):
    """A store whose last row is in the write-ahead log alone."""
    store = Store(tmp_path / "store.duckdb")
    store.add_outcomes("f", [(k, Outcome(f"e{k}", "dropped", "ok", None)) for k in range(ROWS - 1)])
    last = f"SELECT * REPLACE ({ROWS - 1} AS position, 'e{ROWS - 1}' AS example_id) FROM outcomes LIMIT 1"
    commit_without_checkpoint(store.path, f"INSERT INTO outcomes {last}")
    return store.path


@pytest.mark.parametrize("pages", [1, 2, 14])
def test_a_checkpoint_that_stops_within_a_block_loses_no_row(path, tmp_path, pages):
    finished = tmp_path / "finished.duckdb"
    for suffix in ("", ".wal"):
        shutil.copy(f"{path}{suffix}", f"{finished}{suffix}")
    duckdb.connect(str(finished)).execute("CHECKPOINT").close()
    [(block,)] = query(path, "SELECT block_id FROM pragma_metadata_info()")
    with path.open("r+b") as file:
        file.seek(offset := HEADERS + block * BLOCK)
        file.write(finished.read_bytes()[offset : offset + pages * 4096])
    with pytest.raises(duckdb.Error, match="checksum"):
        query(path, "SELECT 1")

    assert read_ids(path) == ["e0", "e1", "e2"]
    Store(path).add_outcomes("f", [(ROWS, Outcome("e3", "dropped", "ok", None))])
    assert query(path, "SELECT count(*) FROM outcomes") == [(ROWS + 1,)]


@pytest.mark.slow
def test_a_torn_block_that_only_a_query_reads_is_mended_too(path):
    with duckdb.connect() as connection:
        connection.execute(f"ATTACH '{path}' AS store (ROW_GROUP_SIZE {GROUP})")
        columns = ", ".join(f"range + {n} AS c{n}" for n in range(100))
        connection.execute(f"CREATE TABLE store.wide AS SELECT {columns} FROM range({40 * GROUP})")
    commit_without_checkpoint(path, "DELETE FROM outcomes")
    whole, total, read_late = path.read_bytes(), "SELECT sum(COLUMNS(*)) FROM wide", 0
    expected = query(path, total)
    for (block,) in query(path, "SELECT block_id FROM pragma_metadata_info()"):
        flip_byte(path, HEADERS + block * BLOCK)  # the checksum
        try:
            read_late += len(query(path, "SELECT 1"))
        except duckdb.Error as error:
            assert "checksum" in str(error)
        Store(path, read_only=True)
        assert path.read_bytes() == whole and query(path, total) == expected
    assert read_late


def test_a_damaged_block_of_rows_is_refused_and_left_as_it_is(path):
    sql = "SELECT DISTINCT block_id FROM pragma_storage_info('outcomes') WHERE persistent AND block_id >= 0"
    for (block,) in query(path, sql):
        flip_byte(path, HEADERS + block * BLOCK + BLOCK // 2)
    damaged = path.read_bytes()
    with pytest.raises(UserError, match="cut short or damaged"):
        read_ids(path)
    assert path.read_bytes() == damaged


def test_a_block_that_stops_the_opening_but_holds_no_metadata_gets_its_checksum_back(path):
    [(block,), *_] = query(path, "SELECT block_id FROM pragma_storage_info('outcomes') WHERE block_id >= 0")
    flip_byte(path, offset := HEADERS + block * BLOCK)
    damaged, errors = (
        path.read_bytes(),
        [duckdb.Error(f"does not match stored checksum 1 in block at location {offset}")],
    )

    def list_metadata_blocks():
        if errors:
            raise errors.pop()
        return []

    mend_torn_blocks(path, list_metadata_blocks)
    assert not errors and path.read_bytes() == damaged


def test_a_wrong_checksum_is_refused_if_no_writer_was_killed(path):
    duckdb.connect(str(path)).execute("CHECKPOINT").close()
    [(block,)] = query(path, "SELECT block_id FROM pragma_metadata_info()")
    flip_byte(path, HEADERS + block * BLOCK + BLOCK - 100)
    with pytest.raises(UserError, match="cut short or damaged"):
        read_ids(path)
