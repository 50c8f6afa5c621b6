"""A benchmark's items with the answers of several checkpoints."""

from collections.abc import Sequence
from dataclasses import dataclass

from refinery.store.store import Row, Store

_ANSWERS = """
    WITH newest AS (
        SELECT checkpoint, arg_max(fingerprint, rowid) AS fingerprint FROM scores
        WHERE benchmark = $1 AND list_contains($2::VARCHAR[], checkpoint) GROUP BY ALL
    ), answers AS (
        SELECT * FROM samples JOIN newest USING (checkpoint, fingerprint) WHERE benchmark = $1 AND prompt <> ''
    ), found AS (
        SELECT DISTINCT item FROM answers WHERE contains(lower(concat_ws(' ', prompt, target, response)), lower($3))
    )
    SELECT *, (SELECT count(*) FROM found) AS total FROM answers
    WHERE item IN (FROM found ORDER BY item LIMIT $4) ORDER BY item
"""
"""Texts are stored only with the primary metric."""


@dataclass(frozen=True, slots=True)
class Item:
    item: str
    prompt: str
    target: str
    answers: list[Row]
    """name, seed, metric, value and response of each checkpoint."""


def has_items(store: Store, benchmark: str) -> bool:
    return bool(store.query("SELECT 1 FROM samples WHERE benchmark = ? AND prompt <> '' LIMIT 1", [benchmark]))


def answered(
    store: Store, benchmark: str, checkpoints: Sequence[Row], search: str, limit: int
) -> tuple[int, list[Item]]:
    """Return the number of items whose prompt, target or any answer contains `search`, and the first `limit` of them.
    Answers come in the order of `checkpoints`, each from its newest evaluation."""
    rows = store.query(_ANSWERS, [benchmark, [each["fingerprint"] for each in checkpoints], search, limit])
    found = {row["item"]: Item(row["item"], row["prompt"], row["target"], []) for row in rows}
    for checkpoint in checkpoints:
        who = {"name": checkpoint["name"], "seed": None if checkpoint["role"] == "base" else checkpoint["seed"]}
        for row in rows:
            if row["checkpoint"] == checkpoint["fingerprint"]:
                found[row["item"]].answers.append(who | {key: row[key] for key in ("metric", "value", "response")})
    return (rows[0]["total"] if rows else 0), list(found.values())
