"""Evaluate on a cluster: each task is one benchmark of one checkpoint, scored on any machine as it would be here.

Each worker has its own store beside the run's, seeded with the run's scores and judge replies. New results are sent
back and written here. Answers in progress are saved in the same location as without a cluster, so either kind of run
can resume the other, and a worker can resume a dead worker's task.
"""

import os
import shutil
import socket
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from evals.compare.items import ANSWERS
from evals.harness import judging, results
from evals.harness import score as harness
from evals.harness.models import Subject
from evals.harness.parts import STAGED
from refinery.errors import UserError
from refinery.graph.cluster.worker import Place, lacking
from refinery.models import identity
from refinery.models.local.devices import using_device
from refinery.pipeline.context import RunContext
from refinery.records import Example, Sample, Score
from refinery.spec.spec import Spec
from refinery.store.answers import GENERATION_KEYS
from refinery.store.store import Row, Store
from refinery.versions import versions

APART = ".scoring"
"""Suffix of a worker's store."""

OF_STAGED = f"""SELECT * FROM samples
                WHERE fingerprint IN (SELECT fingerprint FROM scores WHERE (settings->>'{STAGED}') IS NOT NULL)"""
"""The answers that a later stage builds on."""


class Assignment(NamedTuple):
    """What one checkpoint is asked."""

    row: Row
    benchmarks: Sequence[str]
    sizes: Mapping[str, int]
    """Items of each staged skill."""


@dataclass(frozen=True)
class Job:
    """What all evaluations of a spec have in common."""

    spec: Spec
    subject: Callable[[Row], Subject]
    """Returns the model to evaluate for a checkpoint."""
    heldout: Sequence[Example]
    place: Place
    current: Path
    """The folder that the spec's paths are relative to."""
    version: str


@dataclass(frozen=True)
class Scored:
    """What an evaluation adds to the store."""

    scores: list[Score] = field(default_factory=list)
    samples: list[Sample] = field(default_factory=list)
    judged: list[Row] = field(default_factory=list)
    """The judge's replies, as rows of the table `generations`."""
    told: list[str] = field(default_factory=list)
    """Warnings."""
    error: str = ""
    """Why there is no score."""


def evaluate_apart(
    run: RunContext,
    spec: Spec,
    subject: Callable[[Row], Subject],
    heldout: Sequence[Example],
    rows: Sequence[Row],
    benchmarks: Sequence[str],
) -> Iterator[tuple[Row, Scored]]:
    """Evaluate every checkpoint on the same benchmarks."""
    return evaluate_assignments(run, spec, subject, heldout, [Assignment(row, benchmarks, {}) for row in rows])


def evaluate_assignments(
    run: RunContext,
    spec: Spec,
    subject: Callable[[Row], Subject],
    heldout: Sequence[Example],
    work: Sequence[Assignment],
) -> Iterator[tuple[Row, Scored]]:
    """Evaluate every checkpoint on its benchmarks; yield each result once it is stored."""
    assert run.cluster is not None
    calls = [(row, benchmark, sizes) for row, benchmarks, sizes in work for benchmark in benchmarks]
    with _known(run.store, spec) as known:
        place = Place(run.store.path.parent, known, run.store.path)
        job = Job(spec, subject, heldout, place, Path.cwd(), versions()["refinery"])
        run.progress.update("evaluations", 0, len(calls))
        for done, (number, found) in enumerate(run.cluster.each(score, job, calls), 1):
            with run.store.together():
                run.store.replace("generations", found.judged, GENERATION_KEYS)
                results.replace_scores(run.store, found.scores, found.samples)
            row, benchmark, _ = calls[number]
            run.progress.update("evaluations", done, len(calls), f"{row['name']}: {benchmark}")
            yield row, found


@contextmanager
def _known(store: Store, spec: Spec) -> Iterator[Path]:
    """Yield the path of a temporary store with the run's scores and judge replies."""
    judge = spec.evaluate.judge if spec.evaluate else None
    path = store.path.with_name(f"{store.path.name}.{uuid.uuid4().hex}{APART}")
    _clear(store)
    try:
        store.copy_answers(path, [identity(spec.models[judge])] if judge else [])
        known = Store(path)
        for row in store.checkpoints():
            known.add_scores(store.scores(row["fingerprint"]))
        known.add_samples([Sample(**row) for row in store.query(OF_STAGED)])
        yield path
    finally:
        _clear(store)


def _clear(store: Store) -> None:
    """Delete the workers' stores, including those left by an earlier run that was killed."""
    for path in store.path.parent.glob(f"{store.path.name}.*{APART}*"):
        path.unlink(missing_ok=True)


def score(job: Job, row: Row, benchmark: str, sizes: Mapping[str, int] | None = None) -> Scored:
    """Score one checkpoint on one benchmark; runs in a worker."""
    with suppress(OSError):
        os.chdir(job.current)
    if wrong := lacking(job.place, job.version) or _unseen(row["path"]):
        return Scored(error=wrong)
    path = job.place.known.with_name(f"{job.place.store.name}.{uuid.uuid4().hex}{APART}")
    shutil.copyfile(job.place.known, path)
    try:
        with using_device(job.spec.device):
            return _scored(job, row, benchmark, Store(path), sizes)
    finally:
        path.unlink(missing_ok=True)


def _scored(job: Job, row: Row, benchmark: str, store: Store, sizes: Mapping[str, int] | None) -> Scored:
    """Evaluate in the worker's own store and return what was added to it."""
    spec, name = job.spec, row["fingerprint"]
    assert spec.evaluate is not None
    before = _order(store, name)
    told: list[str] = []
    found: list[Score] = []
    judge, select = judging.of(spec, store), spec.train.select if spec.train else None
    about: dict[str, Any] = {"heldout": job.heldout, "select": select, "judge": judge, "warn": told.append}
    error = ""
    try:
        found = harness.evaluate(name, job.subject(row), [benchmark], spec.evaluate, store=store, sizes=sizes, **about)
    except UserError as why:
        error = str(why)
    judged = store.query("SELECT * FROM generations WHERE request IS NOT NULL")  # replies known before have no request
    if not found or _order(store, name) == before:  # already scored
        return Scored(judged=judged, told=told, error=error)
    scores = [each for each in store.scores(name) if each.fingerprint == found[0].fingerprint]
    samples = [*store.samples(name, benchmark), *store.samples(name, f"{ANSWERS}/{benchmark}")]
    return Scored(scores, samples, judged, told)


def _order(store: Store, checkpoint: str) -> list[tuple[str, str, int]]:
    """Return (benchmark, fingerprint, items) of a checkpoint's scores, in the order they were written."""
    return [(each.benchmark, each.fingerprint, each.n) for each in store.scores(checkpoint)]


def _unseen(path: str) -> str:
    """Return an error message if the weights are not on this machine. Hub models are downloaded, so they pass."""
    if not Path(path).is_absolute() or Path(path).exists():
        return ""
    share = "weights must lie in a folder that all machines share"
    return f"machine {socket.gethostname()} does not see {path}: {share}"
