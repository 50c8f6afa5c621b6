"""Score trained candidates on what `train.select` goes by, and choose a grid point or a method (the rule is in
refinery/pipeline/choice.py). Candidates never see the items of the final test."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any

from evals.harness import judging
from evals.harness import score as harness
from evals.harness.models import Weights
from evals.harness.parts import choosing
from refinery.pipeline.choice import Tried, choose, general_mean
from refinery.pipeline.context import RunContext
from refinery.pipeline.evaluate import record_base
from refinery.records import Example, Score
from refinery.spec.spec import EvaluateSpec, Spec
from trainers import processes
from trainers.job import TrainJob, directory, fingerprint

VALIDATION = "heldout_validation"


@dataclass(frozen=True)
class Candidate:
    job: TrainJob
    """It is complete."""
    point: dict[str, Any]
    """What is chosen: tuned settings, or {"method": its name}."""
    name: str
    """For progress: "sft seed 0"."""
    label: str
    """For the line with its score: "choose sft seed 0"."""


class Selection:
    """The choices of one point of the matrix."""

    def __init__(self, spec: Spec, run: RunContext, validation_rows: Callable[[], list[Example]]):
        assert spec.train is not None
        self.spec, self.run, self.select, self.validation_rows = spec, run, spec.train.select, validation_rows
        self.judge = judging.of(spec, run.store)

    @cached_property
    def base_general(self) -> float:
        """The base model's general mean on the items set aside for selection; 0 without `select.keep`."""

        def score_base() -> float:
            base = record_base(self.spec, self.run.store, self.run.id)
            row = self.run.store.checkpoint(base)
            assert row is not None
            return general_mean(self._scores(base, row["path"], "the base"))

        return processes.shared(score_base) if self.select.keep else 0.0

    def choose_point(self, method: str, tried: Sequence[Tried]) -> dict[str, Any] | None:
        """Return the preferred point of a method's grid; None if there is none."""
        point, warning = choose(tried, self.select)
        if warning:
            self.run.progress.note(f"warning: tune {method}: {warning}")
        return point

    def choose_method(self, candidates: Sequence[Candidate]) -> str | None:
        """Return the name of the preferred method; a single one is not scored."""
        if len(candidates) < 2:
            return candidates[0].point["method"] if candidates else None
        has_rows = bool(self.validation_rows())
        tried = [self.score(candidate, has_rows=has_rows) for candidate in candidates]
        point, warning = choose(tried, self.select, by_interval=True)
        if warning:
            self.run.progress.note(f"warning: select.among: {warning}")
        return point["method"] if point else None

    def score(self, candidate: Candidate, *, has_rows: bool = True) -> Tried:
        """`has_rows`: whether there are validation rows."""
        keep, job, base = self.select.keep, candidate.job, self.base_general
        if not has_rows and not keep:
            return Tried(candidate.point, None, 0.0)
        first = [VALIDATION] if has_rows else []
        scores = processes.shared(partial(self._scores, fingerprint(job), str(directory(job)), candidate.name, first))
        score = next((each for each in scores if each.benchmark == VALIDATION), None)
        kept = general_mean(scores) - base if keep else 0.0
        measure = "validation loss" if self.select.by == "loss" else "validation"
        parts = [f"{measure} {score.value:.3f} [{score.low:.3f}, {score.high:.3f}]"] if score else []
        parts += [f"general {100 * kept:+.1f} points against the base"] if keep else []
        self.run.progress.note(f"{candidate.label}: {', '.join(parts)}")
        return Tried(candidate.point, score, kept)

    def _scores(self, checkpoint: str, path: str, name: str, first: Sequence[str] = ()) -> list[Score]:
        """Score a checkpoint on `first`, then on the general benchmarks."""
        settings, select, progress = self.spec.evaluate or EvaluateSpec(), self.select, self.run.progress
        progress.doing = f"the answers of {name}"
        general = [] if select.among else settings.general  # with a verdict, the final items stay unseen until it
        return harness.evaluate(
            checkpoint,
            Weights(path, settings, switches=self.spec.chat_template_kwargs, **self.spec.load_options),
            [*first, *map(choosing, settings.general)] if select.keep else [*first, *general],
            settings,
            store=self.run.store,
            heldout=self.validation_rows(),
            select=select,
            judge=self.judge,
            progress=lambda benchmark, done, total: progress.update(f"validate {name}", done, total, benchmark),
        )
