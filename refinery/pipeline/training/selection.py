"""Score trained candidates on what `train.select` goes by, and choose a grid point or a method (the rules are in
refinery/pipeline/training/choice.py). Candidates never see the items of the final test."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import Any

from evals.compare.delivery import find_fault
from evals.compare.items import BASE, UNFINISHED, WORDY, Arm, Run, read, read_cut_items
from evals.compare.outcomes import ModelVerdict
from evals.harness import judging
from evals.harness import score as harness
from evals.harness.models import Weights, widen_dtype
from evals.harness.parts import choosing, whole
from evals.skills import without_untestable
from refinery.pipeline.context import RunContext
from refinery.pipeline.evaluate import record_base
from refinery.pipeline.training.choice import (
    Tried,
    choose,
    find_only_sound,
    general_change,
    general_scores,
    leads,
    weigh,
)
from refinery.records import Example, Score
from refinery.spec.spec import EvaluateSpec, Spec
from refinery.store.store import Row
from reports.data import is_primary
from trainers import processes
from trainers.folder import MANIFEST, read_json
from trainers.job import TrainJob, directory, fingerprint

VALIDATION = "heldout_validation"
MORE_ROOM = 3
"""Where the token limit may have cost a candidate points, it is asked again with so many times the tokens."""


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


def _read_drift(job: TrainJob) -> float | None:
    return processes.shared(lambda: (read_json(directory(job) / MANIFEST) or {}).get("drift"))


def _is_for_choosing(score: Score) -> bool:
    return score.benchmark.endswith(choosing(""))


def _name_part(benchmark: str) -> str:
    """A comparison refuses the names of the items for choosing, so that no final score is made of them."""
    return benchmark.replace("@", " ")


class Selection:
    """The choices of one point of the matrix."""

    def __init__(self, spec: Spec, run: RunContext, validation_rows: Callable[[], list[Example]]):
        assert spec.train is not None
        self.spec, self.run, self.select, self.validation_rows = spec, run, spec.train.select, validation_rows
        self.settings, self.judge = spec.evaluate or EvaluateSpec(), judging.of(spec, run.store)

    @cached_property
    def _base_scores(self) -> list[Score]:
        """On the items set aside of each general benchmark; empty if none are."""
        if not self.select.sets_items_aside:
            return []
        return processes.shared(partial(self._score_base, [*map(choosing, self.settings.general)]))

    @cached_property
    def base_general(self) -> dict[str, float]:
        """Of those, the primary score of each testable benchmark."""
        scores = general_scores(self._base_scores)
        return {name: scores[name] for name in without_untestable(scores, scores)}

    def choose_method(self, candidates: Sequence[Candidate]) -> list[Row]:
        """Return a row of the table `choices` for each candidate; a single one is scored only against the base."""
        is_contest, has_rows = len(candidates) > 1, bool(candidates and self.validation_rows())
        folders = [str(directory(each.job)) for each in candidates]
        self.settings = widen_dtype(self.settings, folders, str(self.spec.model_ref.find_folder() or self.spec.model))
        measures_general = is_contest and self.select.sets_items_aside
        base: list[Score] = []
        if self.select.against_base and has_rows:
            base = processes.shared(partial(self._score_base, [VALIDATION]))
            self.run.progress.note(f"the base: {self._describe_validation(base[0])}")
        has_rows = has_rows and (is_contest or bool(base))
        measures_general |= self.select.floor is not None
        winner = None
        if measures_general and has_rows and (clear := self._choose_by_drift(candidates)):
            (winner, tried), measures_general = clear, False
        else:
            tried = [self.score(each, has_rows=has_rows, general=measures_general) for each in candidates]
        eligible = self._list_eligible(candidates, tried) if base else tried
        if winner not in [each.point for each in eligible]:
            rule = weigh if self.select.weigh else partial(choose, by_interval=True)
            winner = rule(eligible, self.select)
        rows = []
        for candidate, scores in zip(candidates, tried, strict=True):
            method, tuned = candidate.point["method"], self.spec.repairs.get(candidate.point["method"], "")
            row: Row = {"point": self.spec.point.id, "method": method, "checkpoint": fingerprint(candidate.job)}
            row |= {"validation": scores.domain and scores.domain.value, "chosen": candidate.point == winner}
            row |= {"general": scores.general if measures_general else None}
            rows.append(row | {"purpose": "repair" if tuned else "finetune", "tuned": tuned})
        return rows

    def _list_eligible(self, candidates: Sequence[Candidate], tried: Sequence[Tried]) -> list[Tried]:
        """Return those that may be delivered, and log why the others may not."""
        pairs = list(zip(candidates, tried, strict=True))
        base_general = self._base_scores if any(map(_is_for_choosing, tried[0].scores)) else []

        def find_faults() -> list[str]:
            verdicts = {each.name: self._judge(each, own, base_general) for each, own in pairs}
            return [find_fault(name, verdicts, is_final=False) for name in verdicts]

        eligible = []
        for (candidate, own), fault in zip(pairs, processes.shared(find_faults), strict=True):
            if fault:
                self.run.progress.note(f"{candidate.name} is passed over: it {fault}")
            else:
                eligible.append(own)
        return eligible

    def _judge(self, candidate: Candidate, tried: Tried, base_general: Sequence[Score]) -> ModelVerdict:
        """Return the verdict against the base, by the rules of the final one, on the items for choosing."""
        from evals.compare.verdict import judge_model

        limits = tried.raised_limits if VALIDATION in tried.raised_limits else None
        base = [*self._score_base([VALIDATION], limits), *base_general]
        primary = [score for score in (*base, *tried.scores) if is_primary(score)]
        kinds = {VALIDATION: "domain"}
        for score in filter(_is_for_choosing, tried.scores):
            if score.benchmark.removesuffix(choosing("")) in self.base_general:
                kinds[_name_part(score.benchmark)] = "general"
        runs = {
            BASE: Run(self.run.store, base[0].checkpoint),
            candidate.name: Run(self.run.store, fingerprint(candidate.job), candidate.job.seed),
        }
        by_run = {
            run: {_name_part(each.benchmark): [each] for each in primary if each.checkpoint == run.checkpoint}
            for run in runs.values()
        }
        panels = read([Arm(name, [run]) for name, run in runs.items()], kinds, scores=by_run)
        verdict = judge_model(panels, candidate.name, margin=self.spec.report.margin)
        is_worse = verdict.task is not None and verdict.task.outcome == "worse"
        if self.select.by == "loss" and is_worse and not self._learns_references(candidate.job):
            return replace(verdict, task=None)  # a sound model that has other words for them raises their loss too
        return verdict

    def _learns_references(self, job: TrainJob) -> bool:
        if any(row.response != row.answer for row in job.examples):
            return False
        logged = "SELECT 1 FROM training_metrics WHERE checkpoint = ? AND name = 'sft_loss' LIMIT 1"
        return bool(self.run.store.query(logged, [fingerprint(job)]))

    def _choose_by_drift(self, candidates: Sequence[Candidate]) -> tuple[dict[str, Any] | None, list[Tried]] | None:
        """Return the winner and the validation scores, if `select.max_drift` decides."""
        drifts = [_read_drift(each.job) for each in candidates] if self.select.max_drift else []
        if (index := find_only_sound(drifts, self.select)) is None:
            return None
        tried = [self.score(each, general=False) for each in candidates]
        if not leads(tried[index], tried, self.select.tie_rows):
            return None
        reason = f"none validates clearly better, and only its drift is within {self.select.max_drift:g}"
        self.run.progress.note(f"{candidates[index].label}: {reason}")
        return tried[index].point, tried

    def score(self, candidate: Candidate, *, has_rows: bool = True, general: bool | None = None) -> Tried:
        """`has_rows`: whether there are validation rows. `general`: whether to measure general skill; by default, as
        for a grid point."""
        general = bool(self.select.keep) if general is None else general
        job, base = candidate.job, self.base_general if general else {}
        if not has_rows and not general:
            return Tried(candidate.point, None, 0.0)
        # without a choice of weights, the report charts the grid on the final items
        for_chart = [] if self.select.among else self.settings.general
        benchmarks = [*([VALIDATION] if has_rows else []), *(map(choosing, base) if general else for_chart)]
        ask = partial(self._scores, fingerprint(job), str(directory(job)), candidate.name)
        scores = processes.shared(partial(ask, benchmarks))
        values = general_scores(scores) if general else {}
        limits = processes.shared(partial(self._raise_limits, scores, base))
        if limits:
            again = processes.shared(partial(ask, list(limits), limits))
            for name, value in general_scores(again).items():
                values[name] = min(value, base[name])  # the base had less room, so a gain would mean nothing
            if VALIDATION in limits:
                others = [each for each in scores if each.benchmark != VALIDATION]
                scores = [each for each in again if each.benchmark == VALIDATION] + others
        score = next((each for each in scores if each.benchmark == VALIDATION), None)
        kept = general_change(values, base, with_gains=not self.select.weigh)
        parts = [self._describe_validation(score)] if score else []
        if general:
            parts.append(f"general {100 * kept:+.1f} points against the base")
        if limits:
            parts.append(f"with more tokens for {', '.join(map(whole, limits))}")
        self.run.progress.note(f"{candidate.label}: {', '.join(parts)}")
        return Tried(candidate.point, score, kept, scores, _read_drift(job), limits)

    def _raise_limits(self, scores: Sequence[Score], base: Mapping[str, float]) -> dict[str, int]:
        """Map each benchmark on which cut-off answers may have cost points to a higher limit. The verdict leaves such
        answers undecided, but a ranking needs a number, and a wrecked model runs into every limit too."""
        limits = {}
        for score in filter(is_primary, scores):
            has_dropped = _is_for_choosing(score) and score.value < base.get(whole(score.benchmark), 0.0)
            if not has_dropped and score.benchmark != VALIDATION:
                continue
            marks = read_cut_items(Run(self.run.store, score.checkpoint), score)
            if marks[UNFINISHED] or marks[WORDY]:
                limits[score.benchmark] = MORE_ROOM * score.settings["max_tokens"]
        return limits

    def _describe_validation(self, score: Score) -> str:
        measure = "validation loss" if self.select.by == "loss" else "validation"
        return f"{measure} {score.value:.3f} [{score.low:.3f}, {score.high:.3f}]"

    def _score_base(self, benchmarks: Sequence[str], limits: Mapping[str, int] | None = None) -> list[Score]:
        base = record_base(self.spec, self.run.store, self.run.id)
        row = self.run.store.checkpoint(base)
        assert row is not None
        return self._scores(base, row["path"], "the base", benchmarks, limits)

    def _scores(
        self, checkpoint: str, path: str, name: str, benchmarks: Sequence[str], limits: Mapping[str, int] | None = None
    ) -> list[Score]:
        """`limits`: tokens of an answer, by benchmark, in place of the usual ones."""
        progress, base, settings = self.run.progress, self.spec.model_ref, self.settings
        if limits:  # smaller batches keep the memory the same
            lengths = {whole(benchmark): tokens for benchmark, tokens in limits.items()}
            batch_size = max(1, settings.batch_size // MORE_ROOM)
            settings = settings.model_copy(update={"lengths": lengths, "batch_size": batch_size})
        progress.doing = f"the answers of {name}"
        return harness.evaluate(
            checkpoint,
            Weights(base.at(path), settings, str(base.find_folder() or base.name)),
            benchmarks,
            settings,
            store=self.run.store,
            heldout=self.validation_rows(),
            select=self.select,
            judge=self.judge,
            progress=lambda benchmark, done, total: progress.requests(f"validate {name}", done, total, benchmark),
        )
