"""Continual stages as a matrix: every benchmark's score after each stage, and the drop from its best.

    forgotten(b) = max over the stages before the last of score(stage, b) - score(last, b)

the usual measure of continual learning: below 0 where later stages made the benchmark better still (backward transfer).
The base model counts as the stage before the first, so that what it could do may be forgotten too.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import numpy as np

from evals.compare import estimates as paired
from evals.compare.comparable import alike, counting, judge
from evals.compare.items import BASE, Arm, Panel, Scores, arm, read, scores_of
from evals.stats import Continual, continual
from refinery.spec.spec import Spec
from refinery.store.store import Store


@dataclass(frozen=True)
class Matrix:
    """One method's mean scores, one row per stage and one column per benchmark."""

    method: str
    rows: list[str]
    """The base and the stages, in order."""
    columns: list[str]
    """Benchmarks."""
    values: list[list[float | None]]
    """One list per row; None where there is no score."""
    arms: Sequence[str] = ()
    """What the rows' checkpoints are called in `panels`: BASE, method@stage, and the method itself for the last."""
    panels: Mapping[str, Panel] = field(default_factory=dict)
    """Per-item scores by benchmark, if they were stored."""
    measures: Continual | None = None
    """Set if the spec has one domain benchmark per stage, in stage order, and some seed finished all stages and is
    scored on each."""
    notes: list[str] = field(default_factory=list)
    """Scores that were left out, and why."""

    def forgotten(self) -> list[float | None]:
        """A number for each benchmark; None where the last stage or all the others have no score."""
        found: list[float | None] = []
        for column in zip(*self.values, strict=True):
            before = [value for value in column[:-1] if value is not None]
            found.append(max(before) - column[-1] if before and column[-1] is not None else None)
        return found

    def lines(self) -> list[str]:
        """The matrix as plain text, with its measures and notes."""
        rows = zip([*self.rows, "forgotten"], [*self.values, self.forgotten()], strict=True)
        body = [[name, *("" if value is None else f"{value:.3f}" for value in values)] for name, values in rows]
        width, sizes = max(len(name) for name, *_ in body), [max(len(name), 7) for name in self.columns]
        lines = []
        for name, *cells in ([self.method, *self.columns], *body):
            padded = [cell.rjust(size) for cell, size in zip(cells, sizes, strict=True)]
            lines.append("  ".join([name.ljust(width), *padded]).rstrip())
        for measure in ("accuracy", "backward_transfer", "forward_transfer") if self.measures else ():
            if mean := getattr(self.measures, measure):
                ends = f"[{mean.low:.3f}, {mean.high:.3f}]" if math.isfinite(mean.low) else "(no interval)"
                called = "average accuracy" if measure == "accuracy" else measure.replace("_", " ")
                lines.append(f"{called} {mean.value:.3f} {ends}")
        return [*lines, *self.notes]


def matrices(spec: Spec, store: Store, base: str) -> list[Matrix]:
    """Return one matrix per method, from the scores so far; [] if the spec has no stages. `base`: the base checkpoint's
    fingerprint."""
    if spec.train is None or not spec.train.stages or spec.evaluate is None:
        return []
    kinds = dict.fromkeys(spec.evaluate.domain, "domain") | dict.fromkeys(spec.evaluate.general, "general")
    columns = list(kinds)
    known = [row for row in store.checkpoints() if row["status"] == "complete"]
    called = [stage.name or stage.data for stage in spec.train.stages]
    found = []
    for method in spec.train.methods:
        arms = [BASE, *(f"{method}@{name}" for name in called[:-1]), method]
        rows = [[row for row in known if row["name"] == name and row["role"] in ("final", "stage")] for name in arms]
        rows[0] = [row for row in known if row["fingerprint"] == base]
        for place in range(len(called) - 1, 0, -1):  # a stage that methods share is named after the first of them
            begun = {str(row["base"]).removeprefix("checkpoint:") for row in rows[place + 1]}
            rows[place] = rows[place] or [row for row in known if row["fingerprint"] in begun]
        notes: list[str] = []
        compared = [arm(store, name, own) for name, own in zip(arms, rows, strict=True)]
        scores = scores_of(compared)
        means = [_means(compared, scores, column, notes) for column in columns]
        there = [each for each in compared if each.runs] if rows[0] else []
        panels = {panel.benchmark: panel for panel in read(there, kinds).rising().found} if there else {}
        for index, panel in enumerate(map(panels.get, columns)):
            if panel and panel.prefixes:  # the stored scores of a staged skill may be on more items for one arm
                means[index] = [float(panel.values[name].mean()) if name in panel.values else None for name in arms]
        tasks = [panels[name] for name in spec.evaluate.domain if name in panels]
        values = [list(row) for row in zip(*means, strict=True)]
        measures = sequence(tasks, arms) if len(tasks) == len(spec.evaluate.domain) == len(called) else None
        found.append(Matrix(method, ["base", *called], columns, values, arms, panels, measures, notes))
    return found


def sequence(tasks: Sequence[Panel], arms: Sequence[str]) -> Continual | None:
    """Compute the continual-learning measures. `tasks`: one panel per stage, in order; `arms`: the base and each
    stage's checkpoint. None if a panel lacks an arm, or no seed finished all stages."""
    if not tasks or any(arm not in panel.values for panel in tasks for arm in arms):
        return None
    scores = [np.stack(paired.rows(panel, arms), axis=-1) for panel in tasks]
    return continual([paired.block(p, x) for p, x in zip(tasks, scores, strict=True)]) if len(scores[0]) else None


def _means(arms: Sequence[Arm], scores: Scores, benchmark: str, notes: list[str]) -> list[float | None]:
    """Return each arm's mean over its scored runs. Scores with other settings are left out and added to `notes`."""
    scored = {run: scores[run][benchmark] for arm in arms for run in arm.runs if benchmark in scores[run]}
    like, said = counting(next(iter(scored.values()), []), list(scored.values())[1:])
    if like is None:
        return [None] * len(arms)
    notes += [f"{benchmark}: {said}"] if said else []
    found: list[float | None] = []
    for each in arms:
        values = []
        for run in filter(scored.__contains__, each.runs):
            score = alike(scored[run], like)
            if differing := judge(score, like).words:
                notes.append(f"{each.name} seed {run.seed}: {benchmark} left out ({differing})")
            else:
                values.append(score.value)
        found.append(sum(values) / len(values) if values else None)
    return found
