"""A benchmark's items with the answer of every compared checkpoint."""

from dataclasses import dataclass

from refinery.store.store import Row, Store

_ANSWERS = """
    WITH newest AS (
        SELECT checkpoint, arg_max(fingerprint, rowid) AS fingerprint FROM scores WHERE benchmark = $1 GROUP BY ALL
    ), answers AS (
        SELECT s.*, c.name, c.seed, c.role, c.started_at
        FROM samples s JOIN newest USING (checkpoint, fingerprint) JOIN checkpoints c ON c.fingerprint = s.checkpoint
        WHERE s.benchmark = $1 AND s.prompt <> '' AND c.role IN ('base', 'final', 'imported')
    ), found AS (
        SELECT DISTINCT item FROM answers WHERE contains(lower(concat_ws(' ', prompt, target, response)), lower($2))
    )
    SELECT *, (SELECT count(*) FROM found) AS total FROM answers
    WHERE item IN (FROM found ORDER BY length(item), item LIMIT $3)
    ORDER BY length(item), item, role <> 'base', started_at, name, seed
"""
"""Texts are stored only with the primary metric. Sorting by length first puts item 2 before item 10."""


@dataclass(frozen=True, slots=True)
class Item:
    item: str
    prompt: str
    target: str
    answers: list[Row]
    """name, seed, metric, value and response of each checkpoint, the base first."""


def benchmarks(store: Store) -> list[str]:
    """Return the names of the benchmarks that have scores."""
    return [row["benchmark"] for row in store.query("SELECT DISTINCT benchmark FROM scores ORDER BY ALL")]


def answered(store: Store, benchmark: str, search: str, limit: int) -> tuple[int, list[Item]]:
    """Return the number of items whose prompt, target or any answer contains `search`, and the first `limit` of them.
    Only each checkpoint's newest evaluation counts."""
    rows = store.query(_ANSWERS, [benchmark, search, limit])
    found: dict[str, Item] = {}
    for row in rows:
        item = found.setdefault(row["item"], Item(row["item"], row["prompt"], row["target"], []))
        item.answers.append({key: row[key] for key in ("name", "seed", "metric", "value", "response")})
    return (rows[0]["total"] if rows else 0), list(found.values())
