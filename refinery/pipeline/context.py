"""What the stages of one run share."""

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field

from refinery.data.sources import read_source
from refinery.errors import UserError
from refinery.graph.rows import Cluster
from refinery.graph.run import StepProgress, StepResult, run_graph
from refinery.graph.steps import Resolved, is_complete, resolved
from refinery.models.local.devices import describe_device, is_out_of_memory
from refinery.models.local.resident import keeping_below
from refinery.ops._review.applying import correct_items, read_decided
from refinery.params import marked
from refinery.pipeline.progress import Progress
from refinery.records import REVIEW, SOURCE, Example, Outcome
from refinery.spec.spec import Point, Spec
from refinery.store.store import Row, Store
from trainers import processes


class NotRefined(UserError):
    """The rows of a step are not complete: the refine stage has to run first."""


@dataclass
class RunContext:
    store: Store
    id: str
    """The run's id in the table `runs`."""
    progress: Progress
    known: dict[str, Resolved] = field(default_factory=dict)
    """Resolved steps, by point of the matrix."""
    cluster: Cluster | None = None
    """The cluster that processes rows and evaluations, while one is connected."""
    processes: int | None = None
    """Number of training processes. Default: one per GPU."""
    fallen: dict[str, str] | None = None
    """Training runs not to retry, as fingerprint to reason: they crashed the processes of parallel_training.py, which
    then starts new ones. None outside those processes."""
    peaks: Mapping[str, int] = field(default_factory=dict)
    """Bytes of memory by stage, as announced at the start."""
    is_planning: bool = False
    """Nothing is stored, and no weights are fetched."""
    _noted: set[str] = field(default_factory=set, init=False)

    def steps(self, spec: Spec) -> Mapping[str, str]:
        """Fingerprint of each source and step, by name. Computed once for each point of the matrix."""
        if (point := spec.point.id) not in self.known:
            self.known[point] = resolved(spec, self.store, fetch=bool(self.id))
        return self.known[point].fingerprints

    def rows_of_steps(self, spec: Spec) -> dict[str, Row]:
        """Row of the table `steps` for each source and step that the store has, by name."""
        found = {name: self.store.step(fingerprint) for name, fingerprint in self.steps(spec).items()}
        return {name: {**row, "name": name} for name, row in found.items() if row}

    def examples(self, spec: Spec, name: str, split: str | None = None) -> list[Example]:
        """Return the output rows of a source or step. A source that is missing in the store is read now, except in
        multi-process training. A missing step raises NotRefined."""
        self.progress.doing = f"reading the rows of {name}"
        fingerprint = self.steps(spec)[name]
        if not is_complete(self.store, fingerprint):
            if self.is_planning and name not in spec.graph:
                return [each.example for each in read_source(spec.all_sources[name]) if each.example is not None]
            if name in spec.graph or processes.count() > 1:
                command = spec.command("run", "--stage", "refine")
                raise NotRefined(f'step "{name}" is not complete; run `{command}` first')
            run_graph(spec.model_copy(update={"graph": {}}), self.store, run_id=self.id, progress=self.progress.step)
        found = (outcome.example for _, outcome in self.store.stream(fingerprint, split=split))
        return [example for example in found if example is not None]

    def read_test_rows(self, spec: Spec) -> list[Example]:
        """Return the source's test rows, and those that own benchmarks take from steps."""
        from evals.benchmarks.own import read_step_rows

        heldout = self.examples(spec, SOURCE, "test") if spec.source else []
        if spec.evaluate is None:
            return heldout
        decided: dict[str, Outcome] = {}
        for name, step in spec.graph.items():
            if step.op == REVIEW:
                decided |= read_decided(self.store, self.steps(spec)[name])

        def read_step(name: str, split: str) -> list[Example]:
            return list(correct_items(self.examples(spec, name, split), decided))

        return heldout + read_step_rows(spec.evaluate, read_step)

    def run_graph(self, spec: Spec, *, is_whole: bool = False) -> dict[str, StepResult]:
        """Run the spec's graph, and name the device of each model that answers in this process. `is_whole`: it is not
        a part of the user's graph, and becomes the current version of its point."""
        named: set[str] = set()

        def report(step: StepProgress) -> None:
            if step.usage.sent and step.name not in named and not self.cluster:  # by now the model is loaded
                named.add(step.name)
                self._name_devices(spec, step.name)
            self.progress.step(step)

        try:
            known, point = self.known.get(spec.point.id), spec.point.id if is_whole else None
            return run_graph(
                spec, self.store, run_id=self.id, progress=report, known=known, cluster=self.cluster, point=point
            )
        except Exception as error:
            if not is_out_of_memory(error):
                raise
        cure = "take a smaller model or shorter prompts, or serve the model elsewhere (`backend: openai`)"
        raise UserError(f"refine: out of memory even with one request at a time; {cure}")  # batches shrink before

    def _name_devices(self, spec: Spec, step: str) -> None:
        for _, name in marked(spec.graph[step].params, "model"):
            model = spec.models[name]
            if model.backend == "transformers":
                self.note_once(f"{model.model} (models.{name}) runs on {describe_device(model.device, model.dtype)}")

    @contextmanager
    def measuring(self, stage: str) -> Iterator[None]:
        """Keep the block under the memory that was announced for the stage, and store what it took."""
        announced, started = self.peaks.get(stage), time.monotonic()
        with keeping_below(announced) as peak:
            yield
        row: Row = {"run_id": self.id, "stage": stage, "seconds": time.monotonic() - started}
        self.store.add_run_stage(row | {"peak_bytes": peak.resident, "forecast_bytes": announced})

    def note_once(self, line: str) -> None:
        if line not in self._noted:
            self._noted.add(line)
            self.progress.note(line)

    @contextmanager
    def apart(self, point: Point, stage: str, failed: list[str]) -> Iterator[None]:
        """Run the block for one point of a matrix: a UserError is added to `failed`, and the other points continue.
        Without a matrix the error is raised."""
        try:
            yield
        except UserError as error:
            if not point.keys:
                raise
            failed.append(f"{stage} {point.label}: {error}")
            self.progress.note(f"failed: {failed[-1]}")
