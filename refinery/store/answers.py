"""Storage of model and encoder answers. refinery/models/cache/ describes when an answer is reused."""

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from refinery.store.database import Database, Row, quoted

GENERATION_KEYS = ("digest", "max_tokens")
LIKELIHOOD_KEYS = ("digest",)
ANSWERS = {"generations": GENERATION_KEYS, "likelihoods": LIKELIHOOD_KEYS}
"""The tables of model answers, each with its key columns."""
LOOKUP_BATCH = 2000
VECTORS = 256
"""Written at a time, since the engine sorts their numbers in memory."""
NAMED = {"generations": "digest", "likelihoods": "digest", "embeddings": "text"}
"""The tables of answers, each with the column that identifies the request."""


def reusable(rows: Iterable[Mapping[str, Any]], max_tokens: int) -> Mapping[str, Any] | None:
    """Of one digest's stored answers, return the one that a request with `max_tokens` would reproduce, or None."""
    for row in rows:
        if row.get("max_tokens", max_tokens) == max_tokens:  # a likelihood has no limit
            return row
        fits = row["max_tokens"] <= max_tokens or 0 < row["completion_tokens"] <= max_tokens
        if row["finish_reason"] == "stop" and fits:
            return row
    return None


def shortened(names: Sequence[str]) -> np.ndarray:
    """The first 64 bits of each name, uint64."""
    return np.array([int(name[:16], 16) for name in names], dtype=np.uint64)


class StoredAnswers(Database):
    """The part of a Store (refinery/store/store.py) that caches answers."""

    def answers(self, table: str, digests: Sequence[str], *, whole: bool = False) -> dict[str, list[Row]]:
        """Map each stored digest to its rows in `generations` or `likelihoods`, one per max_tokens it was requested
        with. `whole`: include the request."""
        found: dict[str, list[Row]] = {}
        columns = "*" if whole else "* EXCLUDE (model, request, created_at)"
        sql = f"SELECT {columns} FROM {table} WHERE digest IN (SELECT unnest(?::VARCHAR[]))"
        for row in self.query(sql, [list(digests)]) if digests else []:
            found.setdefault(row["digest"], []).append(row)
        return found

    def has_answers(self, model: str) -> bool:
        """Whether any generation by the model with this identity is stored."""
        return bool(self.query("SELECT 1 AS found FROM generations WHERE model = ? LIMIT 1", [model]))

    def known(self, table: str) -> np.ndarray:
        """Return the `shortened` names of all requests answered in this table, unordered."""
        with self._open(write=False) as connection:
            sql = f"SELECT ('0x' || left({NAMED[table]}, 16))::UBIGINT AS short FROM {table}"
            return np.asarray(connection.execute(sql).fetchnumpy()["short"], dtype=np.uint64)

    def count(self, table: str) -> int:
        return int(self.query(f"SELECT count(*) AS n FROM {table}")[0]["n"])

    def copy_answers(self, path: Path, models: Sequence[str]) -> None:
        """Create a store at `path` that holds only the answers of the models with these identities."""
        type(self)(path)
        with self._open(write=False) as connection:
            connection.execute(f"ATTACH {quoted(path)} AS apart")
            try:
                for table in ANSWERS:
                    rows = f"SELECT * REPLACE (NULL AS request) FROM {table}"  # requests take the most space
                    sql = f"INSERT INTO apart.{table} {rows} WHERE list_contains(?::VARCHAR[], model)"
                    connection.execute(sql, [list(models)])
            finally:
                connection.execute("DETACH apart")

    def add_embeddings(self, encoder: str, texts: Sequence[str], vectors: np.ndarray) -> None:
        """Store (n, d) float32 vectors for n text digests (refinery/models/encoder.py)."""
        keys = [{"encoder": encoder, "text": text} for text, _ in zip(texts, vectors, strict=True)]
        if not keys:
            return
        with self.together() as connection:
            self._delete(connection, "embeddings", keys, ["encoder", "text"])
            for start in range(0, len(keys), VECTORS):
                _insert_vectors(connection, encoder, texts[start : start + VECTORS], vectors[start : start + VECTORS])

    def embeddings(self, encoder: str, texts: Sequence[str]) -> dict[str, np.ndarray]:
        """Map each stored text digest in `texts` to its (d,) float32 vector."""
        found: dict[str, np.ndarray] = {}
        sql = "SELECT text, vector FROM embeddings WHERE encoder = ? AND text IN (SELECT unnest(?::VARCHAR[]))"
        if not texts:
            return found
        with self._open(write=False) as connection:
            columns = connection.execute(sql, [encoder, list(texts)]).fetchnumpy()
        for text, vector in zip(columns["text"], columns["vector"], strict=True):
            found[text] = np.asarray(vector, dtype=np.float32)
        return found


def _insert_vectors(connection: Any, encoder: str, texts: Sequence[str], vectors: np.ndarray) -> None:
    """The engine reads the numbers in place. As text, they take several times as long."""
    lists = "SELECT place // $width AS line, list(number ORDER BY place) AS vector FROM given GROUP BY line"
    connection.register("given", {"place": np.arange(np.size(vectors)), "number": np.ravel(vectors)})
    sql = f"INSERT INTO embeddings SELECT $encoder, ($texts::VARCHAR[])[line + 1], vector FROM ({lists})"
    connection.execute(sql, {"encoder": encoder, "texts": list(texts), "width": len(vectors[0])})
    connection.unregister("given")
