"""A table step that the driver's memory cannot hold is refused before the cluster works on any row."""

from unittest.mock import Mock

import pytest

from refinery.errors import UserError
from refinery.graph.cluster import limits
from refinery.graph.run import run_graph
from refinery.spec.load import load_spec
from refinery.store.store import Store

SPEC = """
source: {lab: clinic, limit: 100, split: {train: 1.0}}
graph:
  some: {op: sample, from: source, n: 100}
  asked: {op: sql, from: some, query: 'FROM "some"'}
"""


def test_the_limit_counts_the_rows_that_reach_the_step(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "memory", lambda: 52_000)
    (path := tmp_path / "spec.yaml").write_text(SPEC)
    store = Store(tmp_path / "s.duckdb")
    with pytest.raises(UserError, match=r"step asked: sql runs on this machine, .* about 20 rows, and may get 100"):
        run_graph(load_spec(path), store, cluster=Mock())
    assert store.last_step("some") is None
    assert run_graph(load_spec(path, ["graph.some.n=20"]), store, cluster=Mock())["asked"].rows == 20
