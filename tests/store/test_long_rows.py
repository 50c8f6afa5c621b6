"""Rows as long as reasoning traces, with the store's limits scaled down."""

import json
import random
import threading

import pytest

from refinery.data import sql
from refinery.errors import UserError
from refinery.store import database, outcomes
from refinery.store.journal import Journal
from refinery.store.store import Store
from tests.store.test_store import kept


@pytest.fixture
def store(tmp_path):
    return Store(tmp_path / "store.duckdb")


def test_pages_shrink_for_long_rows_and_grow_again(store, monkeypatch):
    for name, value in {"PAGE_TEXT": 50_000, "READ_PAGE": 64, "FIRST_PAGE": 4, "SPANS": 3}.items():
        monkeypatch.setattr(outcomes, name, value)
    given = [(k, kept(k, answer="x" * (10_000 if k < 40 else 10))) for k in [*range(200), *range(700, 800)]]
    written = list(outcomes.batches(given))
    assert [len(batch) for batch in written] == [5] * 8 + [260]
    for batch in written:
        store.add_outcomes("f", batch)
    pages, query = [], store.query

    def watched(*asked):
        rows = query(*asked)
        pages.append([len(row["answer"]) for row in rows if "answer" in row])
        return rows

    monkeypatch.setattr(store, "query", watched)
    assert list(store.stream("f")) == given
    assert max(map(sum, pages)) <= 50_000 and max(map(len, pages)) == 64


@pytest.mark.slow
def test_a_read_gets_more_memory_where_the_machine_has_it(store, monkeypatch):
    chance = random.Random(0)
    given = [(k, kept(k, answer=chance.randbytes(50_000).hex())) for k in range(200)]
    store.add_outcomes("f", given)
    monkeypatch.setitem(database.ENGINE, "memory_limit", "20MB")
    monkeypatch.setattr(database, "_idle", [])
    with monkeypatch.context() as small, pytest.raises(UserError, match="Out of Memory"):
        small.setattr("os.sysconf", lambda _: 4096)
        store.outcomes("f")
    assert list(store.stream("f")) == given


def test_rows_do_not_pile_up_behind_a_slow_write(store, monkeypatch):
    monkeypatch.setattr("refinery.store.journal.BACKLOG", 45_000)
    writing, go_on, write, noted = threading.Event(), threading.Event(), store.replace_all, []

    def slow(parts):
        writing.set()
        go_on.wait(20)
        write(parts)

    def note():
        for k in range(1, 20):
            journal.outcome("f", k, kept(k, answer="x" * 10_000))
            noted.append(k)

    with Journal(store, every=0.01) as journal:
        monkeypatch.setattr(store, "replace_all", slow)
        journal.outcome("f", 0, kept(0))
        assert writing.wait(20)
        (step := threading.Thread(target=note)).start()
        step.join(0.3)
        behind = len(noted)
        go_on.set()
        step.join()
    assert behind <= 4 and len(store.outcomes("f")) == 20


def test_row_groups_of_an_export_follow_the_length_of_rows(tmp_path, monkeypatch):
    parquet = pytest.importorskip("pyarrow.parquet")
    monkeypatch.setattr(sql, "ROW_GROUP", 100_000)
    rows = [{"text": f"{k:0100}"} for k in range(9000)]
    (tmp_path / "in").write_text("\n".join(map(json.dumps, rows)))
    sql.write_parquet(tmp_path / "in", tmp_path / "out", {"text": "VARCHAR"})
    written = parquet.ParquetFile(tmp_path / "out")
    assert written.num_row_groups >= 4 and written.read().to_pylist() == rows
