"""Train what a spec asks for: tune on validation, then train every method and seed.

Only the final checkpoints see the domain's test items: grid points are chosen on the validation split alone. A failed
training run does not stop the others; the store records why it failed, and the same command retries it.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Any

from refinery.errors import Bug, UserError, together
from refinery.models.local.devices import describe_device, is_out_of_memory
from refinery.pipeline.context import RunContext
from refinery.pipeline.training import parallel_training
from refinery.pipeline.training.choice import choose_grid_point
from refinery.pipeline.training.jobs import STOP, Cell, Jobs
from refinery.pipeline.training.selection import Candidate, Selection
from refinery.plan.outlines import outline_cell, outline_grid
from refinery.records import SOURCE
from refinery.spec.spec import Point, Spec
from refinery.store.store import Row
from trainers import processes
from trainers.distill import teacher_check as gate
from trainers.job import TrainJob, directory
from trainers.memory.fitting import colocated_vllm_share
from trainers.memory.retry import Restart
from trainers.named_paths import link_checkpoints
from trainers.train import fingerprint, stands, train


def train_all(spec: Spec, run: RunContext) -> list[str]:
    """Train every method and seed at every point of the matrix, and mark exactly these checkpoints as final. Returns a
    line for each training run that failed. Raises an error if all failed, and parallel_training.Needed if they should
    run in several processes."""
    parts = []
    in_processes = cache(lambda: parallel_training.count(spec, run))
    for point in spec.points:
        part = Training(point, run, in_processes)
        parts.append(part)
        try:
            part.train()
        except UserError as error:
            if not point.keys:
                raise
            part.give_up(str(error))
    failed = [line for part in parts for line in part.failed]
    done = [cell for part in parts for cell in part.done]
    if processes.first():
        if done:
            stages = [fingerprint(job) for cell in done for job in cell.jobs[:-1]]
            run.store.mark_final([fingerprint(cell.jobs[-1]) for cell in done], stages)
        run.store.set_cells([row for part in parts for row in part.rows])
        run.store.set_choices([row for part in parts for row in part.choices])
        _name_checkpoints(spec, run, parts)
    if not done:
        raise together("nothing could be trained:", failed)
    return failed


def _name_checkpoints(spec: Spec, run: RunContext, parts: Sequence[Training]) -> None:
    """Link every final checkpoint under its method's name and seed."""
    links: dict[str, Path] = {}
    for part in parts:
        prefix = f"{part.point.folder}-" if part.point.keys else ""
        links |= {f"{prefix}{cell.method}-seed{cell.seed}": directory(cell.jobs[-1]) for cell in part.done}
    try:
        link_checkpoints(spec.store_path.parent, links)
    except OSError as error:
        run.progress.note(f"note: checkpoints have no links by name ({error}); `{spec.command('status')}` lists them")


@dataclass
class StepLine:
    """The progress of a training run: each step's loss, and beside it the last drift that was read."""

    update: Callable[[int, int, str], None]
    drift: str = ""

    def show_drift(self, drift: float) -> None:
        self.drift = f", drift {drift:.3f}"

    def show_step(self, done: int, total: int, loss: float) -> None:
        self.update(done, total, f"loss {loss:.3f}{self.drift}")


class LeftOut(Exception):
    """A compared method is not worth training. That is a finding, and no failure of the run."""


class Training:
    """Trains what one point of the matrix asks for."""

    def __init__(self, point: Point, run: RunContext, processes: Callable[[], int]):
        """`processes` returns the number of training processes."""
        assert point.spec.train is not None
        self.point, self.plan, self.run, self.processes = point, point.spec.train, run, processes
        self.store, self.say = run.store, run.progress
        self.jobs = Jobs(point.spec, run)
        self.selection = Selection(point.spec, run, partial(self.jobs.rows, SOURCE, "validation"))
        self.failed: list[str] = []
        self.done: list[Cell] = []
        self.choices: list[Row] = []
        """Rows of the table `choices`."""
        self.rows: list[Row] = []
        """Rows of the table `cells`."""
        self._gates: set[str] = set()

    def train(self) -> None:
        """Tune and train every method with every seed. Raises UserError if the rows or the base model are missing."""
        _ = self.jobs.base
        for name in self.plan.methods:
            try:
                self._train_method(name)
            except LeftOut as reason:
                self.say.note(f"warning: {name} is {reason}")
                for seed in self.plan.seeds:
                    self._note(name, seed, "", str(reason))
        self.choices = self._choose_method()

    def _train_method(self, name: str) -> None:
        before = len(self.failed)
        chosen = self._tune(name) if self.plan.tune else {}
        for seed in self.plan.seeds:
            if chosen is None:
                self._note(name, seed, "", " ".join(self.failed[before:]))
                continue
            cell = self.jobs.build(outline_cell(self.point.spec, name, seed, chosen))
            trained = self._train(cell, self._label("train", cell))
            self.done += [cell] if trained else []
            self._note(name, seed, fingerprint(cell.jobs[-1]), "" if trained else self.failed[-1])

    def give_up(self, why: str) -> None:
        """Note that this point failed as a whole. What it had trained before stays valid."""
        self.failed.append(f"{self.point.label}: {why}")
        self.say.note(f"failed: {self.failed[-1]}")
        self._note("", None, "", why)

    def _note(self, method: str, seed: int | None, checkpoint: str, error: str) -> None:
        status = "failed" if error else "complete"
        cell: Row = {"point": self.point.id, "keys": self.point.keys, "method": method, "seed": seed}
        self.rows.append(cell | {"checkpoint": checkpoint, "status": status, "error": str(error)})

    def _label(self, verb: str, cell: Cell) -> str:
        return " ".join(filter(None, [verb, self.point.label, cell.label]))

    def _tune(self, name: str) -> dict[str, Any] | None:
        """Train and score the grid; return the point that `select` prefers, or None if none can be taken."""
        cells, tried = [self.jobs.build(cell) for cell in outline_grid(self.point.spec, name)], []
        grid, whole = [cell.point for cell in cells], [{**cell.point, STOP: 1} for cell in cells]
        if self.plan.select.keep:
            _ = self.selection.base_general  # a benchmark that cannot be scored fails before the grid is trained
        # order a run's stop_after values consecutively, so that each resumes from the previous one
        for cell in sorted(cells, key=lambda cell: (whole.index({**cell.point, STOP: 1}), cell.point.get(STOP, 1))):
            label = self._label("tune", cell)
            if self._train(cell, label) is not None:
                tried.append(self.selection.score(Candidate(cell.jobs[-1], cell.point, cell.label, label)))
        point = choose_grid_point(sorted(tried, key=lambda each: grid.index(each.point)), self.plan.select)
        if tried and point is None:
            best = max(each.general for each in tried)
            problem = f"every point is below `select.floor` {self.plan.select.floor:g} (the best has {best:+.3f})"
            kept = f"their weights stay in {self.point.spec.weights_folder}"
            self.failed.append(f"tune {name}: {problem}, and {kept}; add gentler settings, or lower the floor")
            self.say.note(f"failed: {self.failed[-1]}")
        return point

    def _choose_method(self) -> list[Row]:
        """Choose among the first seeds of `select.among`."""
        first = {cell.method: cell for cell in reversed(self.done)}
        candidates = [
            Candidate(cell.jobs[-1], {"method": cell.method}, cell.label, self._label("choose", cell))
            for cell in (first[name] for name in self.plan.select.among if name in first)
        ]
        return self.selection.choose_method(candidates)

    def _train(self, cell: Cell, label: str) -> Path | None:
        """Train the cell and return its weights folder, or None if a stage failed."""
        path = None
        name, fallen = fingerprint(cell.jobs[-1]), self.run.fallen
        if fallen and name in fallen:
            self.failed.append(fallen[name])
            return None
        for number, job in enumerate(cell.jobs, 1):
            words = label if len(cell.jobs) == 1 else f"{label} stage {number}"

            is_new = not stands(directory(job))
            if is_new and (wanted := self.processes()) > 1:
                raise parallel_training.Needed(wanted)

            if job.params.schedule == "until_learnt":
                self.say.budgeted.add(words)
            line = StepLine(partial(self.say.update, words))
            try:
                if is_new:
                    self.run.note_once(f"training on {describe_device(dtype=job.params.dtype)}")
                if weakness := processes.shared(partial(self._gate, job)):
                    self._heed_weak_teacher(cell, job, weakness)
                self.say.doing = f"the first step of {words}"
                path = train(job, line.show_step, self.run.note_once, line.show_drift)  # seeds log the same notes
            except LeftOut:
                raise
            except Exception as error:
                known = isinstance(error, UserError)
                if isinstance(error, Restart) and fallen is not None:
                    raise parallel_training.Fallen(name, str(error), resumable=True) from error
                self.failed.append(f"{label}: {error}" if known else Bug.of(label, error))
                alone = not known or isinstance(error, Restart)  # the other processes wait for this one
                if processes.count() > 1 and (fallen is not None or alone):
                    raise parallel_training.Fallen(name, self.failed[-1]) from error
                self.say.note(f"failed: {self.failed[-1]}")
                return None
            if is_new and fallen is not None and colocated_vllm_share(job.params):
                raise parallel_training.Fallen(name, f"{words}: new processes free vLLM's memory", resumable=True)
        return path

    def _heed_weak_teacher(self, cell: Cell, job: TrainJob, weakness: str) -> None:
        """Raises LeftOut for an arm of a comparison that would learn from this teacher alone."""
        is_arm = any(cell.method == arm for arm, _ in self.point.spec.report.comparisons)
        has_trained = any(each.method == cell.method for each in self.done)
        if is_arm and not (job.params.SUPERVISED or has_trained or self.plan.stages):
            raise LeftOut(f"{gate.LEFT_OUT}: {weakness}; `train.gate: off` trains it anyway")
        self.say.note(f"warning: {' '.join(filter(None, [self.point.label, job.name]))}: {weakness}; expect no gain")

    def _gate(self, job: TrainJob) -> str:
        """Return why an unfinished job's teacher has too little to teach; "" if it has enough, or that is not known."""
        settings = self.plan.gate
        if settings is None or not gate.applies(job.method, job.params) or stands(directory(job)):
            return ""
        question = gate.Question(job, settings, self.plan.select)
        if (name := f"{job.name} {question.fingerprint()}") in self._gates:
            return ""
        self._gates.add(name)
        label = " ".join(filter(None, ["gate", self.point.label, job.name]))
        if not (rows := gate.known(question, self.store)):
            self.say.update(label, 0, 1)
            try:
                rows = gate.measured(question, self.store)
            except Exception as error:
                if not isinstance(error, UserError) and not is_out_of_memory(error):
                    raise
                self.say.note(f"{label}: not measured: {'out of memory' if is_out_of_memory(error) else error}")
                return ""
            finally:
                self.say.update(label, 1, 1)
            self.say.note(f"{label}: {gate.sentence(rows)}")
        return gate.warning(rows, settings)
