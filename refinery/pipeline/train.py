"""Train what a spec asks for: tune on validation, then train every method and seed.

Only the final checkpoints see the domain's test items: grid points are chosen on the validation split alone. A failed
training run does not stop the others; the store records why it failed, and the same command retries it.
"""

import itertools
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache, cached_property, partial
from pathlib import Path
from typing import Any, cast

from refinery.errors import Bug, UserError, together
from refinery.models import identity
from refinery.models.local.devices import describe_device, is_out_of_memory
from refinery.models.settings import ModelSpec
from refinery.params import EARLIER, marked, varied
from refinery.pipeline import parallel_training
from refinery.pipeline.choice import choose_grid_point
from refinery.pipeline.context import RunContext
from refinery.pipeline.selection import Candidate, Selection
from refinery.records import SOURCE, Example, handed_digest
from refinery.spec.spec import MethodSpec, Point, Spec
from refinery.store.store import Row
from trainers import processes
from trainers.distill import teacher_check as gate
from trainers.distill.params import OtherModel
from trainers.job import Role, TrainJob, directory
from trainers.memory.fitting import colocated_vllm_share
from trainers.memory.forecast import PACE_STEPS
from trainers.memory.retry import Restart
from trainers.named_paths import link_checkpoints
from trainers.params import TrainParams
from trainers.train import fingerprint, stands, train

STOP = "stop_after"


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


@dataclass(frozen=True)
class Cell:
    """One method with one seed and one choice of tuned settings. Its jobs are its stages; the last one makes the
    weights that are compared."""

    method: str
    """Its name in the spec."""
    seed: int
    point: dict[str, Any]
    jobs: list[TrainJob]

    @property
    def label(self) -> str:
        """ "sft_raw seed 1", or while tuning "sft_raw learning_rate=0.001"."""
        if self.jobs[-1].role == "tuning":
            return " ".join([self.method, *(f"{key}={value}" for key, value in self.point.items())])
        return f"{self.method} seed {self.seed}"


@dataclass
class StepLine:
    """The progress of a training run: each step's loss, and beside it the last drift that was read."""

    update: Callable[[int, int, str], None]
    show_pace: Callable[[Sequence[float]], None] = lambda step_seconds: None
    drift: str = ""
    ends: list[float] = field(default_factory=list)
    """When each of the first steps ended."""

    def show_drift(self, drift: float) -> None:
        self.drift = f", drift {drift:.3f}"

    def show_step(self, done: int, total: int, loss: float) -> None:
        self.update(done, total, f"loss {loss:.3f}{self.drift}")
        if len(self.ends) <= PACE_STEPS:
            self.ends.append(time.monotonic())
            self.show_pace([end - start for start, end in itertools.pairwise(self.ends)])


class Jobs:
    """Turns methods of a spec into jobs for trainers/train.py."""

    def __init__(self, spec: Spec, run: RunContext):
        self.spec, self.run = spec, run
        self._known: dict[str, tuple[list[Example], str]] = {}
        self._teachers: dict[tuple[str, str | None], str] = {}

    @cached_property
    def base(self) -> str:
        """Identity of the model that is trained."""
        return self.weights(self.spec.model, self.spec.revision)

    def weights(self, model: str, revision: str | None) -> str:
        """Identity of a model, which is downloaded if it is not here."""
        return identity(ModelSpec(model=model, revision=revision), fetch=True)

    def _teacher(self, teacher: Any) -> str:
        """Return a separate teacher's identity; "" if there is none or it is unavailable. In that case the training run
        reports the error."""
        if not isinstance(teacher, OtherModel):
            return ""
        if (name := (teacher.model, teacher.revision)) not in self._teachers:
            self._teachers[name] = ""
            with suppress(UserError):
                self._teachers[name] = self._served(teacher.model) or self.weights(*name)
        return self._teachers[name]

    def _served(self, model: str) -> str:
        """Return the teacher's identity if it is a served entry of `models`, else ""."""
        if (server := self.spec.served_teacher(model)) is None:
            return ""
        # it is sent token ids, so drop the settings that only shape its answers
        plain = server.model_copy(update={"extra_body": {}, "chat_template_kwargs": {}, "tokenizer": None})
        return identity(plain, fetch=True)

    def rows(self, step: str, split: str) -> list[Example]:
        """Return the step's output rows in one split. Raises NotRefined if the step is not complete."""
        return [example for example in self._step(step)[0] if example.split == split]

    def _step(self, name: str) -> tuple[list[Example], str]:
        """All rows of a step and the digest of them."""
        if name not in self._known:
            found = self.run.examples(self.spec, name)
            self._known[name] = found, handed_digest(found)
        return self._known[name]

    def job(
        self,
        name: str,
        method: MethodSpec,
        data: str,
        seed: int,
        role: Role,
        point: Mapping[str, Any] | None = None,
        before: TrainJob | None = None,
        extra: Mapping[str, Any] | None = None,
    ) -> TrainJob:
        """Build one job. `point`: tuned parameters, which override the method's. `before`: the job whose weights it
        starts from."""
        params = cast(TrainParams, varied(method.params, dict(point or {})))
        params = params.model_copy(update={"init": None}) if before else params  # only the first stage starts there
        params = self._limit_epochs(data, params)
        teacher = getattr(params, "teacher", None)
        return TrainJob(
            name=name,
            method=method.method,
            params=params,
            seed=seed,
            model=str(directory(before)) if before else self.spec.model,
            base_identity=f"checkpoint:{fingerprint(before)}" if before else self.base,
            teacher_identity=self._teacher(teacher),
            teacher_server=self.spec.served_teacher(teacher.model) if isinstance(teacher, OtherModel) else None,
            examples=self.rows(data, "train"),
            data_fingerprint=self._step(data)[1],
            out=self.spec.weights_folder,
            store=self.run.store,
            run_id=self.run.id,
            role=role,
            revision=None if before else self.spec.revision,
            trust_remote_code=self.spec.trust_remote_code,
            origin=self.spec.model if before else "",
            extra=dict(extra or {}),
            chat_template_kwargs=self.spec.chat_template_kwargs,
            fast_paths=self.spec.fast_paths,
            init_identity=self.weights(params.init, None) if params.init else "",
            validation=self._validation(data, params) if params.schedule == "until_learnt" else (),
        )

    def _validation(self, step: str, params: TrainParams) -> list[Example]:
        """Steps reword training rows alone, and the references' loss says little about a model that learns others."""
        if getattr(params, "end_by", "loss") != "loss":
            return self.rows(step, "validation") or (self.rows(SOURCE, "validation") if self.spec.source else [])
        return [] if self._is_rewritten(step) else self.rows(step, "validation")

    def _limit_epochs(self, step: str, params: TrainParams) -> TrainParams:
        """The job holds the outcome alone, so that two ways to the same training share a checkpoint."""
        if params.rewritten_epochs is None:
            return params
        epochs = min(params.epochs, params.rewritten_epochs) if self._is_rewritten(step) else params.epochs
        return params.model_copy(update={"epochs": epochs, "rewritten_epochs": None})

    def _is_rewritten(self, step: str) -> bool:
        return any(row.response != row.answer for row in self.rows(step, "train"))


class Cells(Jobs):
    """Builds the training runs of the section `train`, each as a Cell."""

    def __init__(self, spec: Spec, run: RunContext):
        assert spec.train is not None
        super().__init__(spec, run)
        self.plan = spec.train

    def tuning(self, name: str) -> Iterator[Cell]:
        """A cell for each combination of `train.tune`, all with the first seed; none without `train.tune`."""
        for values in itertools.product(*self.plan.tune.values()) if self.plan.tune else ():
            cell = self.cell(name, self.plan.seeds[0], dict(zip(self.plan.tune, values, strict=True)), "tuning")
            later = [stop for stop in self.plan.tune.get(STOP, ()) if stop > cell.point[STOP]]
            yield replace(cell, jobs=[replace(job, next_stop=min(later, default=None)) for job in cell.jobs])

    def cell(self, name: str, seed: int, point: dict[str, Any], role: Role = "final") -> Cell:
        """Build the cell of one method and seed: a single job, or one job per stage, each starting from the previous
        stage's weights."""
        own = self.plan.methods[name]
        if not self.plan.stages:
            extra = self._extra(own, point, ())
            return Cell(name, seed, point, [self.job(name, own, own.data, seed, role, point, extra=extra)])
        jobs: list[TrainJob] = []
        earlier: list[str] = []
        for number, stage in enumerate(self.plan.stages, 1):
            last = number == len(self.plan.stages)
            method = self.plan.methods[stage.method] if stage.method else own
            label = name if last else f"{name}@{stage.name or stage.data}"
            extra = self._extra(method, point, earlier)
            before = jobs[-1] if jobs else None
            jobs.append(self.job(label, method, stage.data, seed, role if last else "stage", point, before, extra))
            earlier.append(stage.data)
        return Cell(name, seed, point, jobs)

    def _extra(self, method: MethodSpec, point: dict[str, Any], earlier: Sequence[str]) -> dict[str, list[Example]]:
        """Rows of other steps that the method's parameters name, such as `replay: general`. `earlier`: the steps that
        earlier stages were trained on."""
        found = {}
        for path, named in marked(varied(method.params, point), "step"):
            steps = dict.fromkeys(earlier) if named == EARLIER else [named]
            found[str(path[0])] = [example for step in steps for example in self.rows(step, "train")]
        return found


class Training:
    """Trains what one point of the matrix asks for."""

    def __init__(self, point: Point, run: RunContext, processes: Callable[[], int]):
        """`processes` returns the number of training processes."""
        assert point.spec.train is not None
        self.point, self.plan, self.run, self.processes = point, point.spec.train, run, processes
        self.store, self.say = run.store, run.progress
        self.cells = Cells(point.spec, run)
        self.selection = Selection(point.spec, run, partial(self.cells.rows, SOURCE, "validation"))
        self.failed: list[str] = []
        self.done: list[Cell] = []
        self.choices: list[Row] = []
        """Rows of the table `choices`."""
        self.rows: list[Row] = []
        """Rows of the table `cells`."""
        self._gates: set[str] = set()

    def train(self) -> None:
        """Tune and train every method with every seed. Raises UserError if the rows or the base model are missing."""
        _ = self.cells.base
        for name in self.plan.methods:
            before = len(self.failed)
            chosen = self._tune(name) if self.plan.tune else {}
            for seed in self.plan.seeds:
                if chosen is None:
                    self._note(name, seed, "", " ".join(self.failed[before:]))
                    continue
                cell = self.cells.cell(name, seed, chosen)
                trained = self._train(cell, self._label("train", cell))
                self.done += [cell] if trained else []
                self._note(name, seed, fingerprint(cell.jobs[-1]), "" if trained else self.failed[-1])
        self.choices = self._choose_method()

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
        cells, tried = list(self.cells.tuning(name)), []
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
            line = StepLine(partial(self.say.update, words), partial(self.run.correct_forecast, job.name))
            try:
                if is_new:
                    self.run.note_once(f"training on {describe_device(dtype=job.params.dtype)}")
                if processes.first():
                    self._gate(job)
                self.say.doing = f"the first step of {words}"
                path = train(job, line.show_step, self.run.note_once, line.show_drift)  # seeds log the same notes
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

    def _gate(self, job: TrainJob) -> None:
        """Check whether an unfinished job's teacher has anything to teach. It never stops the job."""
        settings = self.plan.gate
        if settings is None or not gate.applies(job.method, job.params) or stands(directory(job)):
            return
        question = gate.Question(job, settings, self.plan.select)
        if (name := f"{job.name} {question.fingerprint()}") in self._gates:
            return
        self._gates.add(name)
        label = " ".join(filter(None, ["gate", self.point.label, job.name]))
        if not (rows := gate.known(question, self.store)):
            self.say.update(label, 0, 1)
            try:
                rows = gate.measured(question, self.store)
            except Exception as error:
                if not isinstance(error, UserError) and not is_out_of_memory(error):
                    raise
                return self.say.note(f"{label}: not measured: {'out of memory' if is_out_of_memory(error) else error}")
            finally:
                self.say.update(label, 1, 1)
            self.say.note(f"{label}: {gate.sentence(rows)}")
        if said := gate.warning(rows, settings):
            self.say.note(f"warning: {label.removeprefix('gate ')}: {said}")
