"""Each method's curve over the tuning grid, the settings that were chosen, and what it keeps at one task score."""

from collections.abc import Sequence

from reports import numbers
from reports.blocks import Block, Cells, Figure, Heading, Mono, Paragraph, Table
from reports.charts import models as plots
from reports.charts.models import Span, span
from reports.curves import Point, find_best_scores, find_keeping_most, is_on_front, list_points, read_base
from reports.data import VALIDATION, ReportData, Trial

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
    if not (points := list_points(data)):
        return []
    return [Heading("Tuning"), Paragraph(f"{_rule(data)} {_BEST}"), _figure(data, points), *_tabulate_levels(points)]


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


def _figure(data: ReportData, points: Sequence[Point]) -> Figure:
    marks = []
    rows: list[Cells] = []
    for number, point in enumerate(points, 1):
        trial, general = point.trial, point.general
        label = " ".join(map(numbers.plain_number, trial.params.values()))
        x = span(general) if general else Span(float(number))  # side by side where the general mean is not known
        is_on_curve = general is None or is_on_front(point, points)
        marks.append(plots.Trial(data.series(trial.method), label, x, span(point.task), trial.chosen, is_on_curve))
        rows.append(
            {
                "Method and settings": [Mono(trial.method), " ", Mono(_settings(trial))],
                "Validation accuracy": numbers.score_interval(point.task),
                "General mean": numbers.score_interval(general),
                "Items": f"{numbers.count(point.task.n)} / {numbers.count(general.n_items) if general else '–'}",
                "Chosen": "yes" if trial.chosen else "no",
            }
        )
    has_general = all(point.general for point in points)
    axes = ("general mean, %" if has_general else "grid point", "validation accuracy, %")
    description = "Each grid point of each method by its general mean and its accuracy on the validation split."
    legend = (
        f"Labels: {', '.join(data.trials[0].params)}. Rings mark what was chosen; bars are 95% intervals over items."
    )
    if has_general:
        legend += " A curve joins the points of a method that no other point of it beats on both axes."
    base = read_base(data)
    caption = f"The base's general mean is {numbers.score_interval(base)}." if base else ""
    series = {name: data.series(name) for name in dict.fromkeys(trial.method for trial in data.trials)}
    chart = plots.grid_points(marks, series, axes)
    table = Table.of(rows, note="Items: validation / general.", words=["Chosen"])
    return Figure("New skill against general skill over the grid", description, chart, table, caption, legend)


def _tabulate_levels(points: Sequence[Point]) -> list[Block]:
    """A row for each method's best validation score."""
    methods = list(dict.fromkeys(point.trial.method for point in points))
    if len(methods) < 2 or not all(point.general for point in points):
        return []
    rows: list[Cells] = []
    for level in sorted(set(find_best_scores(points).values()), reverse=True):
        rows.append({"Validation accuracy of at least": numbers.percent(level)})
        for method in methods:
            best = find_keeping_most(points, method, level)
            rows[-1][method] = numbers.score_interval(best.general) if best else "not reached"
    note = "The highest general mean among a method's points with that score, with its 95% interval over items."
    return [Table.of(rows, "What each method keeps at the same task score", note, name="same-task-score")]


def _settings(trial: Trial) -> str:
    return " ".join(f"{key}={numbers.plain_number(value)}" for key, value in trial.params.items())
