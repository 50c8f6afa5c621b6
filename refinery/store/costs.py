"""What each training row cost, as `refinery attribute` found it: kept here, and shown wherever rows are."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from refinery.records import Example
from refinery.store.outcomes import outcome
from refinery.store.store import Row, Store

TEXTS = ("prompt", "target", "response")


def proof_file(store: Path, checkpoint: str) -> Path:
    """Holds the verdict of the last training without the costliest rows, whose scores are in a store of their own."""
    return store.with_name(f"proof-{checkpoint}.txt")


def keep(store: Store, checkpoint: str, step: str, rows: Sequence[Mapping[str, Any]], *, learnt: bool) -> None:
    """`rows`: the other columns of the table `costs`. They replace what it had of that training."""
    own = [{"checkpoint": checkpoint, "learnt": learnt, "step": step, **row} for row in rows]
    store.replace("costs", own, ["checkpoint", "learnt"])


def kept(store: Store, inputs: str) -> list[Row]:
    """The costs that were computed of these inputs, the highest first."""
    return store.query("SELECT * FROM costs WHERE inputs = ? ORDER BY place", [inputs])


def of_rows(store: Store, example_ids: Sequence[str]) -> dict[str, list[Row]]:
    """Example id to its costs, one for each training that was asked about: the table's columns, `method` and `seed`,
    `among` how many rows it has its place, and with each of `near` what was asked, expected and answered since."""
    by_id: dict[str, list[Row]] = {}
    for row in _found(store, "list_contains(?::VARCHAR[], c.example_id)", list(example_ids)):
        by_id.setdefault(row["example_id"], []).append(row)
    return by_id


def costliest(store: Store, checkpoint: str, most: int) -> list[tuple[Row, Example]]:
    """Of the rows that a training learnt from the first, as `of_rows` has them, each with what was learnt."""
    found = _found(store, "c.checkpoint = ? AND c.learnt AND c.place <= ?", checkpoint, most)
    steps = list({row["step"] for row in found})
    ids = [row["example_id"] for row in found]
    there = store.with_examples(store.picked("outcomes", "example_id", ids, "list_contains(?::VARCHAR[], step)", steps))
    known = {row["example_id"]: outcome(row).example for row in there}
    return [(row, example) for row in found if (example := known.get(row["example_id"]))]


def summary(store: Store, checkpoint: str) -> Row | None:
    """Of what a training learnt from: `rows`, lost `items` behind their costs, how many rows are `sure` to have a cost
    above 0, and of all push towards what was lost the share of the costliest `tenth`. None where it was not asked."""
    sql = """SELECT count(*) AS rows, max(items) AS items, count(*) FILTER (cost > error) AS sure,
                    sum(greatest(cost, 0)) FILTER (place <= greatest(1, among // 10)) / sum(greatest(cost, 0)) AS tenth
             FROM (SELECT *, count(*) OVER () AS among FROM costs WHERE checkpoint = ? AND learnt)"""
    (row,) = store.query(sql, [checkpoint])
    return row if row["rows"] else None


def attributed(store: Store, step: str) -> list[Row]:
    """Checkpoint, method and seed of each training for which rows of that step (its fingerprint) have costs."""
    sql = """SELECT fingerprint AS checkpoint, name AS method, seed FROM checkpoints
             WHERE fingerprint IN (SELECT c.checkpoint FROM costs c SEMI JOIN outcomes o
                                   ON o.step = ? AND o.example_id = c.example_id)
             ORDER BY started_at, fingerprint"""
    return store.query(sql, [step]) if count(store) else []


def behind(store: Store, checkpoint: str, benchmark: str, item: str, most: int) -> list[Row]:
    """example_id, step and likeness of the rows that a lost item resembles, of those that the training learnt from."""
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
