"""Read-only queries on a store's runs: which exist, whether one is active, and what they produced."""

import fcntl
import os
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from refinery.errors import UserError
from refinery.store.history import Funnel, funnel, latest
from refinery.store.lock import last_holder
from refinery.store.store import Row, Store


@dataclass(frozen=True, slots=True)
class Status:
    """A project's current status."""

    store: str
    bytes: int
    run: Row | None
    """The newest run: id, name, status, started_at, finished_at. `status` is killed if its process is gone."""
    running: Row | None
    """{"pid", "started"} of the process that holds the store's lock now."""
    steps: list[Funnel]
    checkpoints: list[Row] = field(default_factory=list)
    scores: list[Row] = field(default_factory=list)
    """One row for each checkpoint, benchmark, metric and settings: name, role, seed, benchmark, metric, value, low,
    high, n, fingerprint."""


def status_of(store: Store, names: Iterable[str] = ()) -> Status:
    running = holder(store)
    listed = runs_of(store, running)
    columns = "fingerprint, name, method, role, seed, status, path"
    sql = """SELECT c.name, c.role, c.seed, s.benchmark, s.metric, s.value, s.low, s.high, s.n, s.fingerprint
             FROM scores s JOIN checkpoints c ON c.fingerprint = s.checkpoint
             WHERE c.role IN ('base', 'final', 'imported') AND NOT starts_with(s.benchmark, 'answers/')
             ORDER BY s.benchmark, s.metric, s.fingerprint, c.role, c.name, c.seed"""
    checkpoints = store.query(f"SELECT {columns} FROM checkpoints ORDER BY role, name, seed, started_at")
    return Status(
        store=str(store.path),
        bytes=store.path.stat().st_size,
        run=listed[0] if listed else None,
        running=running,
        steps=funnel(store, latest(store, names)),
        checkpoints=store.locate_weights(checkpoints),
        scores=store.query(sql),
    )


def runs_of(store: Store, running: Row | None = None) -> list[Row]:
    """Return every run, newest first. A run stored as running is reported as killed if it does not hold the lock."""
    running = running or holder(store)
    sql = "SELECT id, name, status, started_at, finished_at, spec_digest FROM runs ORDER BY started_at DESC"
    found = store.query(sql)
    for number, row in enumerate(found):
        if row["status"] == "running" and not (running and number == 0):
            row["status"] = "killed"
    return found


def holder(store: Store) -> Row | None:
    """Return {"pid", "started"} of the process now running on this store, or None.

    The lock is probed briefly, and only if its last holder is still alive.
    """
    path = store.path.with_name(store.path.name + ".lock")
    if (held := last_holder(path)) is None:
        return None
    try:
        with suppress(PermissionError):  # alive, but another user's
            os.kill(held["pid"], 0)
        with path.open() as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return held
    except OSError:
        return None
    return None


RUNS = Path("runs")
"""The default location of stores. A run can be referred to by its folder's name there."""


def stores(folder: Path) -> list[Path]:
    """Return the stores in `folder` and its direct subfolders."""
    return sorted([*folder.glob("*.duckdb"), *folder.glob("*/*.duckdb")])


def only_store(folder: Path, called: str = "") -> Path | None:
    """Return the store in a run's folder, or None. Raises UserError, naming the folder `called`, if there are
    several."""
    found = stores(folder)
    if len(found) > 1:
        raise UserError(f"{called or folder}: holds {len(found)} stores, name one: {', '.join(map(str, found[:4]))}")
    return found[0] if found else None


def store_in(folder: Path) -> Path:
    """Return the store in a run's folder. Raises UserError unless there is exactly one."""
    found = only_store(folder)
    if found is None:
        raise UserError(f"{folder}: holds no store of a run; name the spec, or a folder with refinery.duckdb in it")
    return found


def has_old_fingerprints(store: Store, run_id: str) -> bool:
    """Whether a run's steps and checkpoints were named under the rule of release 0.4.0 or earlier, which left some
    defaults out. No spec gives those fingerprints now."""
    return bool(store.query("SELECT id FROM runs WHERE id = ? AND auto_values IS NULL", [run_id]))
