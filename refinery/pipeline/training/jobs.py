"""The training runs that a spec asks for. `run` trains them and `train --plan` lists them."""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any, cast

from refinery.errors import UserError
from refinery.models import identity
from refinery.models.files.gguf import is_gguf
from refinery.models.settings import ModelSpec
from refinery.models.weights import resolve, weight_files
from refinery.params import EARLIER, marked, varied
from refinery.pipeline.context import RunContext
from refinery.records import SOURCE, Example, handed_digest
from refinery.spec.spec import MethodSpec, Spec
from trainers.distill.params import OtherModel
from trainers.job import Role, TrainJob, directory, fingerprint
from trainers.params import TrainParams

STOP = "stop_after"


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
