"""Build the training jobs that a spec outlines (refinery/plan/outlines.py), with their rows and weights."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.models import identity
from refinery.models.files.gguf import is_gguf
from refinery.models.settings import ModelSpec
from refinery.models.weights import resolve, weight_files
from refinery.params import EARLIER, marked
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress
from refinery.plan.outlines import CellOutline, JobOutline, list_cells, list_jobs
from refinery.records import SOURCE, Example, handed_digest
from refinery.spec.spec import Spec
from refinery.store.store import Store
from trainers.distill.params import OtherModel
from trainers.folder import stands
from trainers.job import TrainJob, directory, fingerprint
from trainers.params import TrainParams

STOP = "stop_after"


@dataclass(frozen=True)
class Cell(CellOutline):
    jobs: list[TrainJob]
    """One for each stage."""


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
        """Identity of a model, which is downloaded if it is not here. A configuration and a tokenizer are enough to
        plan with."""
        place = None if is_gguf(model) else Path(resolve(model))
        if self.run.is_planning and place and place.is_dir() and not weight_files(place):
            return f"shapes:{place}"
        is_on_hub = place is not None and not place.is_dir()
        return identity(ModelSpec(model=model, revision=revision), fetch=not (self.run.is_planning and is_on_hub))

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

    def build(self, cell: CellOutline) -> Cell:
        """Raises NotRefined if a step that it reads is not complete."""
        jobs: list[TrainJob] = []
        for stage in cell.stages:
            jobs.append(self.job(stage, jobs[-1] if jobs else None))
        if cell.role == "tuning" and self.spec.train and STOP in cell.point:
            later = [stop for stop in self.spec.train.tune[STOP] if stop > cell.point[STOP]]
            jobs = [replace(job, next_stop=min(later, default=None)) for job in jobs]
        return Cell(**vars(cell), jobs=jobs)

    def job(self, outline: JobOutline, before: TrainJob | None = None) -> TrainJob:
        """`before`: the job whose weights it starts from."""
        data = outline.data
        params = self._limit_epochs(data, outline.params)
        teacher = getattr(params, "teacher", None)
        return TrainJob(
            name=outline.name,
            method=outline.method.method,
            params=params,
            seed=outline.seed,
            model=str(directory(before)) if before else self.spec.model,
            base_identity=f"checkpoint:{fingerprint(before)}" if before else self.base,
            teacher_identity=self._teacher(teacher),
            teacher_server=self.spec.served_teacher(teacher.model) if isinstance(teacher, OtherModel) else None,
            examples=self.rows(data, "train"),
            data_fingerprint=self._step(data)[1],
            out=self.spec.weights_folder,
            store=self.run.store,
            run_id=self.run.id,
            role=outline.role,
            revision=None if before else self.spec.revision,
            trust_remote_code=self.spec.trust_remote_code,
            origin=self.spec.model if before else "",
            extra=self._extra(outline),
            chat_template_kwargs=self.spec.chat_template_kwargs,
            fast_paths=self.spec.fast_paths,
            init_identity=self.weights(params.init, None) if params.init else "",
            validation=self._validation(data, params) if params.schedule == "until_learnt" else (),
        )

    def _validation(self, step: str, params: TrainParams) -> list[Example]:
        """Steps reword training rows alone, and the references' loss says little about a model that learns others."""
        ends_by_loss = getattr(params, "end_by", "loss") == "loss"
        if ends_by_loss and self._is_rewritten(step):
            return []
        own = self.rows(step, "validation")
        if own or not self.spec.source:
            return own
        if ends_by_loss and not self._is_part_of_source(step):
            return []
        return self.rows(SOURCE, "validation")

    def _is_part_of_source(self, step: str) -> bool:
        """Whether the step only leaves rows out, so that the source's validation rows are like those that it keeps."""
        texts = {row.id: (row.prompt, row.answer) for row in self.rows(SOURCE, "train")}
        return all(texts.get(row.id) == (row.prompt, row.answer) for row in self.rows(step, "train"))

    def _limit_epochs(self, step: str, params: TrainParams) -> TrainParams:
        """The job holds the outcome alone, so that two ways to the same training share a checkpoint."""
        if params.rewritten_epochs is None:
            return params
        epochs = min(params.epochs, params.rewritten_epochs) if self._is_rewritten(step) else params.epochs
        return params.model_copy(update={"epochs": epochs, "rewritten_epochs": None})

    def _is_rewritten(self, step: str) -> bool:
        return any(row.response != row.answer for row in self.rows(step, "train"))

    def _extra(self, outline: JobOutline) -> dict[str, list[Example]]:
        """Rows of other steps that the method's parameters name, such as `replay: general`."""
        found = {}
        for path, named in marked(outline.params, "step"):
            steps = dict.fromkeys(outline.earlier) if named == EARLIER else [named]
            found[str(path[0])] = [example for step in steps for example in self.rows(step, "train")]
        return found


def list_unfinished(spec: Spec, store: Store, stages: Sequence[str]) -> list[JobOutline]:
    """Return what these stages still have to train. What is complete may have run on a larger machine."""
    if not store.checkpoints():  # a first run need not read its rows to know
        return list_jobs(spec, stages)
    jobs, unfinished = Jobs(spec, RunContext(store, "", Progress(), is_planning=True)), []
    for cell in list_cells(spec, stages):
        try:
            built = jobs.build(cell).jobs
        except UserError:  # its rows are not refined yet, or its stage will say what is wrong
            unfinished += cell.stages
        else:
            unfinished += [each for each, job in zip(cell.stages, built, strict=True) if not stands(directory(job))]
    return unfinished
