"""The tuning grid of every method: what each setting gained and lost, and which were chosen."""

import math
from collections.abc import Mapping

from evals.harness.parts import choosing
from refinery.records import Score
from reports import numbers
from reports.blocks import Block, Cells, Figure, Heading, Mono, Paragraph, Table
from reports.charts import models as plots
from reports.charts.models import Span, span
from reports.data import VALIDATION, ReportData, Trial, is_primary
from reports.sections.pareto import beaten

_ALONE = "Settings were chosen on the validation split alone, with the first seed, over the same grid for every method."
_BOTH = (
    "Settings were chosen with the first seed, over the same grid for every method: of the settings {near} the best "
    "validation accuracy, the one that keeps most general skill, which was measured on items that no other score has."
)
_DRIFT = "Of settings that validate alike, those with a drift above {:g} were passed over."
_FLOOR = "Settings that change it by less than {} points were skipped."
_BEST = (
    "A chosen score is the best of several and therefore slightly optimistic; the comparison above uses other items."
)


def render(data: ReportData) -> list[Block]:
    if data.trials and data.spec.train and data.spec.train.select.by == "loss":
        return [Heading("Tuning"), _losses(data)]
    return [Heading("Tuning"), Paragraph(f"{_rule(data)} {_BEST}"), _figure(data)] if data.trials else []


def _losses(data: ReportData) -> Table:
    rows: list[Cells] = [
        {
            "Method and settings": [Mono(trial.method), " ", Mono(_settings(trial))],
            "Validation loss": numbers.decimal_interval(score.value, score.low, score.high),
            "Items": numbers.count(score.n),
            "Chosen": "yes" if trial.chosen else "no",
        }
        for trial in data.trials
        for score in [trial.scores[VALIDATION]]
    ]
    return Table.of(rows, note="In bits per byte of the reference; lower is better.", words=["Chosen"])


def _rule(data: ReportData) -> str:
    select = data.spec.train.select if data.spec.train else None
    if select is None:
        return _ALONE
    if not select.keep:
        return f"{_ALONE} {_DRIFT.format(select.max_drift)}" if select.max_drift else _ALONE
    both = _BOTH.format(near=f"within {100 * select.within:g} points of" if select.within else "inside the interval of")
    return both if select.floor is None else f"{both} {_FLOOR.format(numbers.points(select.floor))}"


def _figure(data: ReportData) -> Figure:
    general = [_general(data, trial.scores) for trial in data.trials]
    points = []
    rows: list[Cells] = []
    for number, (trial, mean) in enumerate(zip(data.trials, general, strict=True), 1):
        score = trial.scores[VALIDATION]
        label = " ".join(map(numbers.plain_number, trial.params.values()))
        x = span(mean[0]) if mean else Span(float(number))  # side by side where the general mean is not known
        points.append(plots.Trial(data.series(trial.method), label, x, span(score), trial.chosen))
        rows.append(
            {
                "Method and settings": [Mono(trial.method), " ", Mono(_settings(trial))],
                "Validation accuracy": numbers.score_interval(score),
                "General mean": numbers.score_interval(mean and mean[0]),
                "Items": f"{numbers.count(score.n)} / {numbers.count(mean[1]) if mean else '–'}",
                "Chosen": "yes" if trial.chosen else "no",
            }
        )
    axes = ("general mean, %" if all(general) else "grid point", "validation accuracy, %")
    description = "Each grid point of each method by its general mean and its accuracy on the validation split."
    tuned = ", ".join(data.trials[0].params)
    marks, said = f"Labels: {tuned}. Rings mark what was chosen; lines are 95% intervals over items.", []
    if base := _base(data):
        said.append(f"The base's general mean is {numbers.score_interval(base[0])}.")
    if front := _front(data):
        listed = ", ".join(f"{trial.method} at {_settings(trial)}" for trial in front)
        said.append(f"By their values alone, no point is better on both axes than {listed}.")
    series = {name: data.series(name) for name in dict.fromkeys(trial.method for trial in data.trials)}
    chart = plots.grid_points(points, series, axes)
    table = Table.of(rows, note="Items: validation / general.", words=["Chosen"])
    return Figure("New skill against general skill over the grid", description, chart, table, " ".join(said), marks)


def _front(data: ReportData) -> list[Trial]:
    """Return the grid points on the Pareto front, best validation accuracy first."""
    means = {place: mean for place, trial in enumerate(data.trials) if (mean := _general(data, trial.scores))}
    levels = {place: (data.trials[place].scores[VALIDATION].value, mean[0].value) for place, mean in means.items()}
    best = [place for place, by in beaten(levels).items() if not by]
    return [data.trials[place] for place in sorted(best, key=lambda at: (-levels[at][0], data.trials[at].method))]


def _settings(trial: Trial) -> str:
    return " ".join(f"{key}={numbers.plain_number(value)}" for key, value in trial.params.items())


def _base(data: ReportData) -> tuple[Span, int] | None:
    """Return the base's general mean on the same items, if grid points were selected by retention."""
    if data.base is None or not (data.spec.train and data.spec.train.select.keep):
        return None
    scores = data.store.scores(checkpoint=data.base["fingerprint"])
    return _general(data, {score.benchmark: score for score in scores if is_primary(score)})


def _general(data: ReportData, scores: Mapping[str, Score]) -> tuple[Span, int] | None:
    """Return the unweighted mean of the general benchmarks and their item count, or None unless all were measured. The
    benchmarks are independent samples, so the distances to the interval ends add in quadrature."""
    wanted = data.spec.evaluate.general if data.spec.evaluate else []
    if data.spec.train and data.spec.train.select.keep:
        wanted = [choosing(benchmark) for benchmark in wanted]
    found = [scores[benchmark] for benchmark in wanted if benchmark in scores]
    if not found or len(found) != len(wanted):
        return None
    value = sum(score.value for score in found) / len(found)
    below = math.hypot(*(score.value - score.low for score in found)) / len(found)
    above = math.hypot(*(score.high - score.value for score in found)) / len(found)
    return Span(value, value - below, value + above), sum(score.n for score in found)
