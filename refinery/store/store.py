"""The store: one DuckDB file that holds everything a project made, with typed reads and writes."""

import os
import stat
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, fields
from functools import cached_property
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from refinery.errors.secrets import mask_spec, mask_values
from refinery.records import Sample, Score, as_json
from refinery.store.answers import StoredAnswers
from refinery.store.database import GLANCE, Row, only
from refinery.store.lock import exclusive
from refinery.store.migrations import now
from refinery.store.outcomes import StoredRows

if TYPE_CHECKING:
    from refinery.store.other_stores import Beside

ELSEWHERE = "elsewhere"
"""The `method` value of weights that Refinery did not train."""
WEIGHTS = "checkpoints"
"""The folder beside the store that holds trained weights, each under its fingerprint."""

__all__ = ["ELSEWHERE", "Row", "Store", "now"]


class Store(StoredRows, StoredAnswers):
    """Typed reads and writes on one store file. This class handles runs, training runs and scores; its two base classes
    handle the graph's rows and the models' answers. refinery/store/database.py describes how the file is shared and
    which errors are raised."""

    @contextmanager
    def run_lock(self) -> Iterator[None]:
        """Hold the lock for running or training on this store. A second taker gets a UserError naming the first."""
        with exclusive(self.path.with_name(self.path.name + ".lock"), f"the store {self.path.name}"), self.privately():
            yield

    @contextmanager
    def privately(self) -> Iterator[None]:
        """Close the files that are made during the block to whoever cannot read the store. DuckDB's log and the
        libraries' files take no mode but from the umask."""
        mode, umask = self.path.stat().st_mode, os.umask(0o077)
        closed = 0 if mode & stat.S_IROTH else stat.S_IRWXO
        if not mode & stat.S_IRGRP:
            closed |= stat.S_IRWXG
        os.umask(umask | closed)
        try:
            yield
        finally:
            os.umask(umask)

    @cached_property
    def beside(self) -> "Beside":
        """The answers in the stores of other specs."""
        from refinery.store.other_stores import Beside

        return Beside(self.path)

    # ---- runs

    def start_run(
        self,
        name: str,
        spec_text: str,
        spec_digest: str,
        versions: Mapping[str, Any],
        overrides: Sequence[str] = (),
        auto_values: Mapping[str, Any] | None = None,
    ) -> str:
        """Record a run and return its id. Credentials are masked. `auto_values`: by the id of each point."""
        run: Row = {"id": uuid.uuid4().hex, "name": name, "spec": mask_spec(spec_text), "spec_digest": spec_digest}
        run |= {"overrides": [mask_spec(each) for each in overrides], "auto_values": mask_values(auto_values or {})}
        run |= {"versions": dict(versions), "status": "running", "started_at": now(), "finished_at": None}
        self.replace("runs", [run], ["id"])
        return run["id"]

    def finish_run(self, run_id: str, status: str) -> None:
        """`status`: complete, failed or interrupted."""
        self.execute("UPDATE runs SET status = ?, finished_at = ? WHERE id = ?", [status, now(), run_id])

    @contextmanager
    def finishing(self, run_id: str) -> Iterator[None]:
        """Finish the run when the block exits, with a status that reflects how it exited."""
        status = "failed"
        try:
            yield
            status = "complete"
        except KeyboardInterrupt, SystemExit:  # Ctrl-C, SIGTERM
            status = "interrupted"
            raise
        finally:
            self.finish_run(run_id, status)

    def add_run_stage(self, row: Row) -> None:
        self.replace("run_stages", [row], ["run_id", "stage"])

    def run_stages(self) -> list[Row]:
        """Return each stage as the run that worked longest on it had it, since a repeated command finds the work
        done. Only runs of one spec count: the newest that had a forecast, or else the newest."""
        timed = "SELECT s.*, r.spec_digest, r.started_at FROM run_stages s JOIN runs r ON r.id = s.run_id"
        newest = "SELECT spec_digest FROM timed ORDER BY forecast_bytes IS NULL, started_at DESC LIMIT 1"
        longest = "row_number() OVER (PARTITION BY stage ORDER BY seconds DESC) = 1"
        return self.query(f"WITH timed AS ({timed}) FROM timed WHERE spec_digest = ({newest}) QUALIFY {longest}")

    def runs(self) -> list[Row]:
        """Newest first."""
        return self.query("SELECT * FROM runs ORDER BY started_at DESC")

    # ---- training

    def start_checkpoint(
        self,
        fingerprint: str,
        run_id: str,
        name: str,
        method: str,
        params: Mapping[str, Any],
        seed: int,
        data_fingerprint: str,
        base: str,
        path: str,
        role: str,
    ) -> None:
        """Record weights about to be made. `role`: final, tuning, stage, part, rewriter, former or base."""
        row: Row = {"fingerprint": fingerprint, "run_id": run_id, "name": name, "method": method, "role": role}
        row |= {"seed": seed, "params": mask_values(params), "data_fingerprint": data_fingerprint, "base": base}
        row |= {"path": str(path), "status": "running", "manifest": None, "started_at": now(), "finished_at": None}
        self.replace("checkpoints", [row], ["fingerprint"])

    def finish_checkpoint(self, fingerprint: str, manifest: Mapping[str, Any], status: str = "complete") -> None:
        sql = "UPDATE checkpoints SET status = ?, manifest = ?, finished_at = ? WHERE fingerprint = ?"
        self.execute(sql, [status, as_json(mask_values(manifest)), now(), fingerprint])

    def fail_checkpoint(self, fingerprint: str, detail: Mapping[str, Any]) -> None:
        """Mark a training run as failed, storing `detail` in place of the manifest. The next run retries it."""
        self.finish_checkpoint(fingerprint, detail, "failed")

    def mark_final(self, fingerprints: Sequence[str], stages: Sequence[str] = ()) -> None:
        """Mark these checkpoints as the spec's final ones and `stages` as its intermediate ones. Others that had those
        roles become "former"."""
        named = "UPDATE checkpoints SET role = ? WHERE list_contains(?::VARCHAR[], fingerprint)"
        with self.together():
            sql = "UPDATE checkpoints SET role = 'former' WHERE role IN ('final', 'stage') AND method <> ?"
            self.execute(sql, [ELSEWHERE])
            self.execute(named, ["stage", list(stages)])
            self.execute(named, ["final", list(fingerprints)])

    def keep_elsewhere(self, fingerprints: Sequence[str]) -> None:
        """Mark externally trained weights as "former", except these, which the spec still names."""
        sql = """UPDATE checkpoints SET role = 'former'
                 WHERE method = ? AND NOT list_contains(?::VARCHAR[], fingerprint)"""
        self.execute(sql, [ELSEWHERE, list(fingerprints)])

    def checkpoint(self, fingerprint: str) -> Row | None:
        return only(self.locate_weights(self.query("SELECT * FROM checkpoints WHERE fingerprint = ?", [fingerprint])))

    def checkpoints(self, run_id: str | None = None) -> list[Row]:
        """Return the checkpoints of one run, or of all; oldest first."""
        sql = "SELECT * FROM checkpoints WHERE run_id = coalesce(?, run_id) ORDER BY started_at, fingerprint"
        return self.locate_weights(self.query(sql, [run_id]))

    def locate_weights(self, rows: list[Row]) -> list[Row]:
        """Point rows of `checkpoints` at the weights beside this store: its folder may have been moved or copied since
        the paths were recorded."""
        for row in rows:
            recorded = Path(row["path"] or "")
            beside = self.path.parent / WEIGHTS / recorded.name
            if recorded.parts[-2:] == (WEIGHTS, row["fingerprint"]) and beside.is_dir():
                row["path"] = row["path"] if recorded.resolve() == beside.resolve() else str(beside)
        return rows

    def set_cells(self, rows: Sequence[Mapping[str, Any]]) -> None:
        """Replace the stored cells with those that the spec trains now."""
        with self.together():
            self.execute("DELETE FROM cells")
            self.replace("cells", rows, ())

    def cells(self, point: str | None = None) -> list[Row]:
        """Return the cells of one matrix point, or of all."""
        return self.query("SELECT * FROM cells WHERE point = coalesce(?, point) ORDER BY point, method, seed", [point])

    def set_choices(self, rows: Sequence[Mapping[str, Any]]) -> None:
        """Replace the stored candidates with those that the spec chooses among now."""
        with self.together():
            self.execute("DELETE FROM choices")
            self.replace("choices", rows, ())

    def choices(self, point: str | None = None) -> list[Row]:
        """Return the candidates of one matrix point, or of all, in the order of `train.select.among`."""
        return self.query("SELECT * FROM choices WHERE point = coalesce(?, point) ORDER BY rowid", [point])

    def cell_scores(self) -> list[Row]:
        """Return every score of every cell, as rows of point, keys (the values set by the matrix), method, seed and the
        columns of `scores`. Within a cell and benchmark, rows are in write order."""
        sql = """SELECT c.point, c.keys, c.method, c.seed, s.* FROM cells c JOIN scores s USING (checkpoint)
                 ORDER BY c.point, c.method, c.seed, s.benchmark, s.rowid"""
        return self.query(sql)

    def add_training_metrics(self, checkpoint: str, rows: Sequence[tuple[int, str, float]]) -> None:
        """Store (step, name, value) triples; a resumed training run overwrites its earlier values. Raises Held almost
        at once if another process holds the store: keep the rows and retry later, so that a reader never blocks
        training."""
        values = {(step, name): value for step, name, value in rows}
        with self.together(GLANCE, recurs=True):
            self.replace(
                "training_metrics",
                [{"checkpoint": checkpoint, "step": s, "name": n, "value": float(v)} for (s, n), v in values.items()],
                ["checkpoint", "step", "name"],
            )

    def training_metrics(self, checkpoint: str) -> list[Row]:
        """Rows of step, name, value in the order of steps."""
        sql = "SELECT step, name, value FROM training_metrics WHERE checkpoint = ? ORDER BY step, name"
        return self.query(sql, [checkpoint])

    # ---- evaluation and diagnostics

    def add_scores(self, scores: Sequence[Score]) -> None:
        """Store scores. Existing ones are rewritten, which makes them the newest of their benchmark."""
        rows = [asdict(score) for score in scores]
        self.replace("scores", rows, ["checkpoint", "benchmark", "metric", "fingerprint"])

    def scores(self, checkpoint: str | None = None, benchmark: str | None = None) -> list[Score]:
        """Return scores in write order per checkpoint and benchmark, so the newest evaluation comes last."""
        return [Score(**row) for row in self._of("scores", checkpoint, benchmark, "checkpoint, benchmark, rowid")]

    def add_samples(self, samples: Sequence[Sample]) -> None:
        rows = [{f.name: getattr(sample, f.name) for f in fields(Sample)} for sample in samples]
        self.replace("samples", rows, ["checkpoint", "benchmark", "metric", "item", "fingerprint"])

    def samples(self, checkpoint: str | None = None, benchmark: str | None = None) -> list[Sample]:
        order = "checkpoint, benchmark, metric, item"
        return [Sample(**row) for row in self._of("samples", checkpoint, benchmark, order)]

    def _of(self, table: str, checkpoint: str | None, benchmark: str | None, order: str) -> list[Row]:
        where = "checkpoint = coalesce(?, checkpoint) AND benchmark = coalesce(?, benchmark)"
        return self.query(f"SELECT * FROM {table} WHERE {where} ORDER BY {order}", [checkpoint, benchmark])

    def add_diagnostics(self, step_fingerprint: str, rows: Sequence[Mapping[str, Any]], against: str = "") -> None:
        """Store rows of family, name, value, n, low, high, detail, replacing the earlier rows of those families.
        `against`: the fingerprint of the step that the measures compare with, empty for the reference answers."""
        rows = [{"step": step_fingerprint, "against": against, **row} for row in rows]
        self.replace("diagnostics", rows, ["step", "against", "family"])

    def diagnostics(self, step_fingerprint: str, against: str = "") -> list[Row]:
        sql = """SELECT * EXCLUDE (step, against) FROM diagnostics WHERE step = ? AND against = ?
                 ORDER BY family, name"""
        return self.query(sql, [step_fingerprint, against])

    def add_preferences(self, rows: Sequence[Mapping[str, Any]]) -> None:
        """Store judgements, given with all columns. A new one replaces the rater's earlier one in the same order."""
        self.replace("preferences", rows, ["step", "against", "example_id", "rater", "kind", "first"])

    def preferences(self, step_fingerprint: str, against: str = "") -> list[Row]:
        sql = "SELECT * FROM preferences WHERE step = ? AND against = ? ORDER BY kind, rater, example_id, first"
        return self.query(sql, [step_fingerprint, against])


@contextmanager
def looked_at(path: Path) -> Iterator[Store]:
    """Yield the store at `path`, or a temporary empty one if it is missing, so that inspecting creates no store."""
    from refinery.store.other_stores import Beside

    with TemporaryDirectory() as folder:
        store = Store(path if path.exists() else Path(folder) / "empty.duckdb")
        store.beside = Beside(path)
        yield store
