"""Everything a report shows, gathered once from the store (reports/gather/rows.py). It is the sections' only input."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from evals.compare.items import Panel
from evals.compare.results import Comparison, Estimate
from refinery.diagnostics._gates import Swept, beside_thresholds
from refinery.lab import MODELS
from refinery.records import Score
from refinery.spec.spec import Spec, asked, order
from refinery.store.history import RowShown, list_dropped, sample_rows
from refinery.store.store import Row, Store
from reports.blocks import Explorer

if TYPE_CHECKING:  # scipy.stats is slow to import
    from evals.measures.stages import Matrix

VALIDATION = "heldout_validation"
"""The benchmark that settings are chosen on: the spec's own validation split."""


@dataclass(frozen=True)
class Step:
    """One stored step of the graph, or the source."""

    name: str
    op: str
    fingerprint: str
    reads: list[str]
    row: Row
    """Its row of the table `steps`."""
    counts: list[tuple[str, str, int]]
    """(action, reason, rows), most rows first within each action."""
    transient: int
    """Rows that a server failed to answer; the next run retries them."""

    @property
    def total(self) -> int:
        return sum(n for _, _, n in self.counts)

    def of(self, *actions: str) -> int:
        return sum(n for action, _, n in self.counts if action in actions)


@dataclass(frozen=True)
class Gate:
    """The cosines that a semantic filter decided on."""

    step: str
    threshold: float
    cosines: list[float]
    """The best candidate's cosine, for every row that was not passed through."""


RAW = "raw"
"""The name of the reference answers in a comparison of two steps."""


@dataclass(frozen=True)
class Compared:
    """The diagnostics that compare two steps."""

    raw: str
    """A step's name, or RAW."""
    refined: str
    rows: list[Row]
    """Rows of the table `diagnostics`."""


@dataclass(frozen=True)
class ItemShown:
    """One benchmark item that the base got right and the baseline did not."""

    benchmark: str
    baseline: str
    prompt: str
    target: str
    answers: dict[str, str]
    """The answers of the base, the baseline and the best other method; trained models use their first seed."""


@dataclass(frozen=True)
class Trial:
    """One point of the tuning grid, trained by one method on the first seed."""

    method: str
    params: dict[str, Any]
    """The tuned parameters."""
    chosen: bool
    scores: dict[str, Score]
    """Benchmark to score; VALIDATION is among them."""


@dataclass(frozen=True)
class Choice:
    """The winner of `train.select.among`."""

    method: str
    folder: Path
    """Holds its weights: the run's `model`, or the checkpoint if that is not an export of them."""


@dataclass(frozen=True)
class Staged:
    """The results of one method that was trained in stages."""

    matrix: Matrix
    scores: list[list[Estimate | None]]
    """The matrix's values with their intervals."""
    since_learnt: list[Estimate | None]
    """For each benchmark of an earlier stage: its score after the last stage minus that after its own stage."""
    general: Estimate | None
    """The general mean after the last stage minus the base's."""


@dataclass(frozen=True, kw_only=True)
class ReportData:
    """What the store holds of one spec; a section's only input."""

    spec: Spec
    store: Store
    runs: list[Row]
    """Newest first."""
    steps: list[Step]
    final: Step | None
    """The step that the methods train on; the graph's last step if nothing is trained."""
    gates: list[Gate]
    compared: list[Compared]
    """In step order; each step's comparison with the raw answers comes first."""
    base: Row | None
    """The base model's row of the table `checkpoints`."""
    checkpoints: dict[str, list[Row]]
    """Method name to its final checkpoints, in the order of the spec's seeds; the baseline first."""
    metrics: dict[str, dict[str, dict[int, float]]]
    """Checkpoint to metric name to optimizer step to value."""
    panels: list[Panel]
    comparison: Comparison | None
    items: list[ItemShown]
    trials: list[Trial]
    requests: list[Row]
    """Per model: requests answered and tokens."""
    notes: list[str] = field(default_factory=list)
    stages: list[Staged] = field(default_factory=list)
    explorer: Explorer | None = None
    """Items that methods lost or gained."""
    rewriters: dict[str, tuple[Row, dict[str, dict[int, float]]]] = field(default_factory=dict)
    """Maps a rewriter's name to the checkpoint that steps use, and its metrics by name and optimizer step."""
    removing: list[str] = field(default_factory=list)
    """The steps that masked or cut text. With any, a report quotes only the rows that have passed them all: no earlier
    text, no held-out row, and not the spec, whose queries may name what they mask."""

    @cached_property
    def rows(self) -> list[RowShown]:
        """Sample rows for each outcome, loaded on first use. A row that a step dropped comes without its texts."""
        lineage = behind(self.spec, self.final.name) if self.final else []
        steps = [{**step.row, "name": step.name} for step in self.steps if step.name in lineage]
        if not steps or not {*self.removing} <= {*lineage, *self.spec.all_sources}:
            return []
        if self.removing:
            rows = [replace(row, answer="", rejected="", scores={}) for row in sample_rows(self.store, steps[-1:])]
        else:
            rows = sample_rows(self.store, steps)
        dropped = self._list_dropped(row.id for row in rows)
        return [RowShown(row.id, "", "", "", "", row.what, {}) if row.id in dropped else row for row in rows]

    @cached_property
    def sweeps(self) -> list[Swept]:
        """The thresholds and the rows nearest to them that may be quoted, loaded on first use."""
        sweeps = []
        for swept in beside_thresholds(self.store, self.spec, [step.row for step in self.steps]):
            ids = {row["id"] for row in (*swept.below, *swept.above)}
            quoted = set() if self.removing else ids - self._list_dropped(ids)
            below, above = ([row for row in side if row["id"] in quoted] for side in (swept.below, swept.above))
            sweeps.append(Swept(swept.gate, below, above))
        return sweeps

    def _list_dropped(self, ids: Iterable[str]) -> set[str]:
        return list_dropped(self.store, [step.row for step in self.steps], ids)

    @cached_property
    def scores(self) -> Mapping[tuple[str, str], Sequence[Score]]:
        """Scores of the base and the methods by checkpoint and benchmark, in the order they were written."""
        found: dict[tuple[str, str], list[Score]] = defaultdict(list)
        for run in (run for runs in self.arms.values() for run in runs):
            for score in self.store.scores(run["fingerprint"]):
                found[score.checkpoint, score.benchmark].append(score)
        return found

    @property
    def auto_values(self) -> dict[str, dict[str, Any]]:
        """What the keys that were `auto` became, by section. A learning rate is the one measured for the first seed."""
        recorded = self.runs[0]["auto_values"] if self.runs else None
        sections = {name: dict(values) for name, values in (recorded or {}).get(self.spec.point.id, {}).items()}
        for name, (first, *_) in self.trained.items():
            rate = (first["manifest"] or {}).get("learning_rate")
            if rate is not None and first["params"].get("learning_rate") == "auto":
                sections.setdefault(f"train.methods.{name}", {})["learning_rate"] = rate
        return sections

    @property
    def label(self) -> str:
        """The spec's name and its matrix point, to distinguish it from other specs."""
        return f"{self.spec.name} {self.spec.point.label}".strip()

    @property
    def arms(self) -> dict[str, list[Row]]:
        """The base and the methods, each with its checkpoints; empty if there is no base."""
        return {"base": [self.base], **self.checkpoints} if self.base else {}

    @property
    def trained(self) -> dict[str, list[Row]]:
        """The checkpoints that the spec trains, excluding external ones."""
        return {name: rows for name, rows in self.checkpoints.items() if name not in self.spec.checkpoints}

    @property
    def models(self) -> list[str]:
        """The base model that is trained or evaluated; if there is none, the models that the steps call."""
        return [self.spec.model] if self.spec.train or self.spec.evaluate else asked(self.spec)

    @property
    def lab(self) -> bool:
        """Whether the results come from the bundled small models or the lab's rows."""
        return any(model in MODELS for model in self.models) or bool(self.spec.source and self.spec.source.lab)

    def evaluation(self, benchmark: str) -> str:
        """Return the fingerprint of the evaluation used in the comparison, or "" if there is none."""
        return next(
            (panel.like.fingerprint for panel in self.panels if panel.benchmark == benchmark and panel.like), ""
        )

    def series(self, name: str) -> int:
        """Return the method's colour and marker index, which is the same in every chart."""
        ordered = sorted(self.spec.compared, key=lambda other: other != self.spec.report.baseline)
        return ordered.index(name) if name in ordered else len(ordered)


def benchmarks(spec: Spec) -> dict[str, str]:
    """Each benchmark that the spec evaluates, and whether it is a domain or a general one."""
    asked = spec.evaluate
    return dict.fromkeys(asked.domain, "domain") | dict.fromkeys(asked.general, "general") if asked else {}


def list_quotable(panels: Sequence[Panel], removing: Sequence[str]) -> list[Panel]:
    """Return the benchmarks whose items may be shown. No step masks the held-out rows that test the domain."""
    return [panel for panel in panels if panel.kind == "general" or not removing]


def origin(spec: Spec) -> str:
    """Return where the spec's rows come from, or "" if it has no source."""
    source = spec.source
    if source is None:
        return ""
    return str(source.lab or source.path or source.shipped or (source.hub and source.hub.id) or "a query")


def behind(spec: Spec, name: str) -> list[str]:
    """Return the step and all steps upstream of it, in graph order."""
    steps, found = order(spec), {name}
    for step in reversed(steps):
        if step in found:
            found |= set(spec.graph[step].upstream)
    return [step for step in steps if step in found]


def leaves(value: Any, path: str = "", into: Any = (dict, list)) -> list[tuple[str, Any]]:
    """Every value in nested parameters, by its dotted path."""
    if not isinstance(value, into) or not value:
        return [(path, value)]
    items = value.items() if isinstance(value, dict) else enumerate(value)
    return [leaf for key, inner in items for leaf in leaves(inner, f"{path}.{key}" if path else str(key), into)]


def called(data: ReportData, reports: Sequence[ReportData]) -> str:
    """Return the spec's label among `reports`; points of a single matrix omit the spec's name."""
    alone = len({each.spec.name for each in reports}) == 1
    return data.spec.point.label if alone and data.spec.point.keys else data.label


def is_primary(score: Score) -> bool:
    """Whether the score is its benchmark's primary metric."""
    return score.metric == score.settings.get("primary_metric", score.metric)
