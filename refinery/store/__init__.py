"""One DuckDB file that holds rows, answers, runs, training runs and scores."""

from refinery.store.store import ELSEWHERE, Row, Store, looked_at, now
