"""Store and query the per-row costs that `refinery attribute` computes; they are shown wherever rows are."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from refinery.records import Example
from refinery.store.outcomes import outcome
from refinery.store.store import Row, Store

TEXTS = ("prompt", "target", "response")


def proof_file(store: Path, checkpoint: str) -> Path:
    """Return the file with the verdict of the last training run without the costliest rows. That run's scores are in a
    separate store."""
    return store.with_name(f"proof-{checkpoint}.txt")


def keep(store: Store, checkpoint: str, step: str, rows: Sequence[Mapping[str, Any]], *, learnt: bool) -> None:
    """Replace the checkpoint's stored costs for this value of `learnt`. `rows`: the other columns of `costs`."""
    own = [{"checkpoint": checkpoint, "learnt": learnt, "step": step, **row} for row in rows]
    store.replace("costs", own, ["checkpoint", "learnt"])


def kept(store: Store, inputs: str) -> list[Row]:
    """Return the costs computed from these inputs, highest first."""
    return store.query("SELECT * FROM costs WHERE inputs = ? ORDER BY place", [inputs])


def of_rows(store: Store, example_ids: Sequence[str]) -> dict[str, list[Row]]:
    """Map example id to its costs, one per attributed training run. Each has the table's columns, `method`, `seed` and
    `among` (the number of rows it is ranked among); each item in `near` gets its prompt, target and response."""
    by_id: dict[str, list[Row]] = {}
    for row in _found(store, "list_contains(?::VARCHAR[], c.example_id)", list(example_ids)):
        by_id.setdefault(row["example_id"], []).append(row)
    return by_id


def costliest(store: Store, checkpoint: str, most: int) -> list[tuple[Row, Example]]:
    """Return the `most` costliest training rows of a checkpoint, in the format of `of_rows`, each with its example."""
    found = _found(store, "c.checkpoint = ? AND c.learnt AND c.place <= ?", checkpoint, most)
    steps = list({row["step"] for row in found})
    ids = [row["example_id"] for row in found]
    there = store.with_examples(store.picked("outcomes", "example_id", ids, "list_contains(?::VARCHAR[], step)", steps))
    known = {row["example_id"]: outcome(row).example for row in there}
    return [(row, example) for row in found if (example := known.get(row["example_id"]))]


def summary(store: Store, checkpoint: str) -> Row | None:
    """Summarize the costs of a checkpoint's training rows, or return None if it has none. `rows`: their number.
    `items`: lost items behind the costs. `sure`: rows whose cost is significantly above 0. `tenth`: the costliest
    tenth's share of the total positive cost."""
    sql = """SELECT count(*) AS rows, max(items) AS items, count(*) FILTER (cost > error) AS sure,
                    sum(greatest(cost, 0)) FILTER (place <= greatest(1, among // 10)) / sum(greatest(cost, 0)) AS tenth
             FROM (SELECT *, count(*) OVER () AS among FROM costs WHERE checkpoint = ? AND learnt)"""
    (row,) = store.query(sql, [checkpoint])
    return row if row["rows"] else None


def attributed(store: Store, step: str) -> list[Row]:
    """Return checkpoint, method and seed of each training run with costs for rows of `step` (a fingerprint)."""
    sql = """SELECT fingerprint AS checkpoint, name AS method, seed FROM checkpoints
             WHERE fingerprint IN (SELECT c.checkpoint FROM costs c SEMI JOIN outcomes o
                                   ON o.step = ? AND o.example_id = c.example_id)
             ORDER BY started_at, fingerprint"""
    return store.query(sql, [step]) if count(store) else []


def behind(store: Store, checkpoint: str, benchmark: str, item: str, most: int) -> list[Row]:
    """Return example_id, step and likeness of the training rows that most resemble a lost item."""
    near = """from_json(near, '[{"benchmark": "VARCHAR", "item": "VARCHAR", "likeness": "DOUBLE"}]')"""
    sql = f"""SELECT example_id, step, near.likeness AS likeness
              FROM (SELECT example_id, step, unnest({near}) AS near FROM costs WHERE checkpoint = ? AND learnt)
              WHERE near.benchmark = ? AND near.item = ? AND near.likeness > 0
              ORDER BY near.likeness DESC, example_id LIMIT ?"""
    return store.query(sql, [checkpoint, benchmark, item, most])


def count(store: Store) -> int:
    return int(store.query("SELECT count(*) AS n FROM costs")[0]["n"])


def _found(store: Store, which: str, *params: Any) -> list[Row]:
    sql = f"""SELECT c.*, k.name AS method, k.seed, n.among FROM costs c
              JOIN checkpoints k ON k.fingerprint = c.checkpoint
              JOIN (SELECT checkpoint, learnt, count(*) AS among FROM costs GROUP BY ALL) n
                ON n.checkpoint = c.checkpoint AND n.learnt = c.learnt
              WHERE {which} ORDER BY k.started_at, c.checkpoint, c.place"""
    found = store.query(sql, params)
    names = list({near["item"] for row in found for near in row["near"]})
    where, trained = "prompt <> '' AND list_contains(?::VARCHAR[], checkpoint)", {row["checkpoint"] for row in found}
    texts = {
        (row["checkpoint"], row["benchmark"], row["item"]): {name: row[name] for name in TEXTS}
        for row in store.picked("samples", "item", names, where, list(trained))
    }
    for row in found:
        for near in row["near"]:
            key = (row["checkpoint"], near["benchmark"], near["item"])
            near.update(texts.get(key, dict.fromkeys(TEXTS, "")))
    return found
