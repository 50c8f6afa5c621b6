"""One DuckDB file that holds rows, answers, runs, trainings and scores."""

from refinery.store.store import ELSEWHERE, Row, Store, looked_at, now
