"""Which steps the names of a spec stood for: at each point of its matrix, and in each version of its graph."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from refinery.records import REVIEW
from refinery.store.history import in_order
from refinery.store.migrations import now
from refinery.store.store import Row, Store


@dataclass(frozen=True)
class StoredPoint:
    """A row of the table `points`. A spec without a matrix has one, whose id, label and keys are empty."""

    id: str
    number: int
    label: str
    keys: dict[str, Any]

    @property
    def line(self) -> str:
        """The label on one line: a matrix may vary prompts."""
        return " ".join(self.label.split())


@dataclass(frozen=True)
class GraphVersion:
    """The graph of one point as one or several consecutive runs had it."""

    number: int
    started_at: datetime
    steps: list[Row]
    """Rows of the table `steps` under this version's names, in dependency order; only those that have begun."""

    def find_complete(self, name: str) -> Row | None:
        return next((step for step in self.steps if step["name"] == name and step["status"] == "complete"), None)


def set_points(store: Store, points: Sequence[StoredPoint]) -> None:
    if list_points(store) == list(points):
        return
    rows = [{"point": each.id, "number": each.number, "label": each.label, "keys": each.keys} for each in points]
    with store.together():
        store.execute("DELETE FROM points")
        store.replace("points", rows, ())


def list_points(store: Store) -> list[StoredPoint]:
    """Return the points of the last refine stage in the matrix's order; none before the first."""
    rows = store.query("SELECT * FROM points ORDER BY number")
    return [StoredPoint(row["point"], row["number"], row["label"], row["keys"]) for row in rows]


@dataclass(frozen=True)
class StoredGraph:
    """The rows of the table `graphs` for one version."""

    version: int
    started_at: datetime
    fingerprints: dict[str, str]
    """By name; also of steps that the run did not reach."""


def read_graph(store: Store, point: str) -> StoredGraph | None:
    """Return the newest version of the point's graph."""
    rows = store.query("SELECT * FROM graphs WHERE point = ? QUALIFY version = max(version) OVER ()", [point])
    if not rows:
        return None
    return StoredGraph(rows[0]["version"], rows[0]["started_at"], {row["name"]: row["step"] for row in rows})


def record_graph(store: Store, point: str, fingerprints: Mapping[str, str]) -> None:
    """Add a version to the point, unless its newest has just these names and fingerprints."""
    newest = read_graph(store, point)
    if newest and newest.fingerprints == dict(fingerprints):
        return
    shared = {"point": point, "version": newest.version + 1 if newest else 1, "started_at": now()}
    store.replace("graphs", [{**shared, "name": name, "step": step} for name, step in fingerprints.items()], ())


def list_versions(store: Store, point: str, names: Iterable[str] = ()) -> list[GraphVersion]:
    """Return the point's versions, newest first; with `names`, only those of their steps."""
    sql = """SELECT g.version AS graph, g.started_at AS graph_at, s.* REPLACE (g.name AS name)
             FROM graphs g LEFT JOIN steps s ON s.fingerprint = g.step WHERE g.point = ?
             ORDER BY g.version DESC, g.rowid"""
    wanted = set(names)
    versions: dict[tuple[int, datetime], list[Row]] = {}
    for row in store.query(sql, [point]):
        steps = versions.setdefault((row.pop("graph"), row.pop("graph_at")), [])
        if row["fingerprint"] and (not wanted or row["name"] in wanted):
            steps.append(row)
    return [GraphVersion(*key, in_order(steps)) for key, steps in versions.items()]


def list_reviews(store: Store, point: str) -> list[Row]:
    """Return the steps by which the last run applied a person's decisions."""
    graph = read_graph(store, point)
    steps = ((name, store.step(each)) for name, each in graph.fingerprints.items()) if graph else ()
    return [{**step, "name": name} for name, step in steps if step and step["op"] == REVIEW]
