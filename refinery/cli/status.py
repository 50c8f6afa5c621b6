"""`refinery status` and `refinery runs`: what the last run did, whether one is in progress, and what it left."""

from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path
from statistics import fmean
from typing import Annotated

import typer
from rich.console import Console

from refinery.cli.options import Json, Overrides, Point, SpecOrStore
from refinery.cli.printing import add, console, funnel_table, moment, print_json, since, step_names, table
from refinery.errors import UserError
from refinery.graph.points import have_same_rows, read_points
from refinery.graph.row_totals import fates
from refinery.pipeline.stored_spec import opened
from refinery.store.batches import BatchRecord, OpenBatches
from refinery.store.history import Funnel, funnel
from refinery.store.runs import Status, runs_of, status_of, stores
from refinery.store.store import Row, Store

COLUMNS = 4
"""Checkpoints side by side, so that a table of scores fits 80 columns."""


def status(spec: SpecOrStore, set_: Overrides = [], json: Json = False, point: Point = "") -> None:  # noqa: B006
    store, loaded = opened(spec, set_)
    points = read_points(store, loaded, point)
    is_labelled = bool(point) or not have_same_rows(points)
    parts = [
        (each, funnel(store, each.steps), fates(store, each.spec, each.steps) if each.spec else [])
        for each in (points if is_labelled else points[:1])
    ]
    found = status_of(store, step_names(loaded))
    batches = OpenBatches(store.path).read_records()
    if json:
        steps = [
            {"name": s.name, "op": s.op, "status": s.status, "rows": s.rows, **s.actions, "to_retry": s.retry}
            | ({"point": each.point.number} if is_labelled else {})
            for each, counted, _ in parts
            for s in counted
        ]
        data = [
            asdict(fate) | ({"point": each.point.number} if is_labelled else {})
            for each, _, totals in parts
            for fate in totals
        ]
        about = {"store": found.store, "bytes": found.bytes, "run": found.run, "running": found.running}
        about |= {"batches": [asdict(record) for record in batches]} if batches else {}
        return print_json(
            about | {"steps": steps, "data": data, "checkpoints": found.checkpoints, "scores": found.scores}
        )
    out = console()
    _head(out, found)
    for each, counted, totals in parts:
        _steps(out, counted, each.title if is_labelled else "", is_running=bool(found.running))
        for fate in totals:
            out.print(f"{fate.step}: {fate.words()}", markup=False)
    _batches(out, batches)
    _models(out, found, {*{(each.checkpoint, each.benchmark): each.fingerprint for each in store.scores()}.values()})
    if found.running:
        return
    command = loaded.command if loaded else "refinery {} SPEC".format
    if found.run and found.run["status"] in ("killed", "interrupted", "failed"):
        out.print(f"\n`{command('run')}` goes on where it stopped", markup=False)
    elif waiting := sum({step.fingerprint: step.retry for _, counted, _ in parts for step in counted}.values()):
        again = f"`{command('retry')}` retries them"
        out.print(f"\n{waiting:,} rows failed for a reason that may pass: {again}", markup=False)


def _head(out: Console, found: Status) -> None:
    run = found.run
    if run is None:
        out.print("no run yet (a preview may have filled the request cache)")
    elif found.running:
        out.print(f"{run['name']}: running for {since(run['started_at'], None)} (process {found.running['pid']})")
    else:
        took = f", took {since(run['started_at'], run['finished_at'])}" if run["finished_at"] else ""
        out.print(f"{run['name']}: {run['status']}, started {moment(run['started_at'])}{took}")
    out.print(f"store {_near(Path(found.store))} ({found.bytes / 1e6:.1f} MB)", soft_wrap=True)


def _steps(out: Console, steps: list[Funnel], title: str, *, is_running: bool) -> None:
    if title:
        out.print(f"\n{title}{'' if steps else ' has not run'}", style="bold", soft_wrap=True)
    if not steps:
        return
    states = [each.status if each.status == "complete" or is_running else "unfinished" for each in steps]
    if not title:
        out.print()
    out.print(funnel_table(steps, states))


def _batches(out: Console, batches: list[BatchRecord]) -> None:
    if not batches:
        return
    out.print("\nopen batches, as last polled:")
    for record in batches:
        age = since(datetime.fromtimestamp(record.uploaded_at, UTC).replace(tzinfo=None), None)
        progress = f"{record.status}, {record.finished:,} of {record.requests:,} requests, submitted {age} ago"
        reserved = f", ${record.reserved:.4g} reserved" if record.reserved else ""
        out.print(f"  {record.step}: {record.batch_id or 'no id yet'} {progress}{reserved}", soft_wrap=True)


def _models(out: Console, found: Status, newest: set[str]) -> None:
    """Checkpoints by name, then mean scores over their seeds. `newest`: fingerprints of the last evaluations."""
    if found.checkpoints:
        by_name: dict[tuple[str, str], list[Row]] = {}
        for row in found.checkpoints:
            by_name.setdefault((row["name"], row["role"]), []).append(row)
        made = table("checkpoint", "role", "method", "seeds", "state")
        for (name, role), rows in by_name.items():
            done = sum(row["status"] == "complete" for row in rows)
            state = "complete" if done == len(rows) else f"{done} of {len(rows)} complete"
            seeds = ", ".join(str(seed) for seed in dict.fromkeys(row["seed"] for row in rows))
            add(made, name, role, rows[0]["method"], seeds if role != "base" else "", state)
        out.print()
        out.print(made)
        for row in found.checkpoints:
            if row["role"] == "final" and row["status"] == "complete" and row["path"]:
                out.print(f"{row['name']} seed {row['seed']}: {_near(Path(row['path']))}", markup=False, soft_wrap=True)
    names = list(dict.fromkeys((row["role"] != "base", row["name"]) for row in found.scores))
    ordered = [name for _, name in sorted(names, key=lambda pair: pair[0])]
    for start in range(0, len(ordered), COLUMNS):
        some = ordered[start : start + COLUMNS]
        scores = table("benchmark", "metric", *some, right=some)
        for benchmark, metric, settings in dict.fromkeys(_measured(row) for row in found.scores):
            cells = []
            for name in some:
                same = ("benchmark", benchmark), ("metric", metric), ("fingerprint", settings), ("name", name)
                values = [row["value"] for row in found.scores if all(row[key] == value for key, value in same)]
                cells.append(f"{fmean(values):.3f}" if values else "")
            add(scores, benchmark if settings in newest else f"{benchmark} (earlier settings)", metric, *cells)
        out.print()
        out.print(scores)


def _measured(row: Row) -> tuple[str, str, str]:
    """Return a score's grouping key: scores with different settings get separate lines and are not averaged."""
    return row["benchmark"], row["metric"], row["fingerprint"]


def runs(
    path: Annotated[Path, typer.Argument(help="A folder of runs, a spec, or a .duckdb store.")] = Path("runs"),
    set_: Overrides = [],  # noqa: B006
    json: Json = False,
) -> None:
    if path.is_dir():
        if set_:
            raise UserError(f"--set overrides a key of a spec, and {path} is a folder")
        there = [Store(each, read_only=True) for each in stores(path)]
    elif not path.exists():
        raise UserError(f"{path}: no such folder, spec or store")
    else:
        there = [opened(path, set_)[0]]
    found = [{**run, "store": str(_near(store.path))} for store in there for run in runs_of(store)]
    found.sort(key=lambda run: run["started_at"], reverse=True)
    if json:
        return print_json({"runs": found})
    listed = table("run", "status", "started", "took", "store")
    for run in found:
        took = since(run["started_at"], run["finished_at"]) if run["finished_at"] else ""
        add(listed, run["name"], run["status"], moment(run["started_at"]), took, run["store"])
    out = console()
    out.print(listed if found else f"no runs in {path}")


def _near(path: Path) -> Path:
    return path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path
