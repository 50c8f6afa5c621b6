"""Does a cheap measure predict forgetting? Covers measures of the trained model and of its data before training."""

from __future__ import annotations

from typing import TYPE_CHECKING

from reports import numbers
from reports.blocks import Block, Bullets, Cells, Figure, Heading, Paragraph, Table
from reports.charts import designs as plots
from reports.data import ReportData

if TYPE_CHECKING:
    from evals.measures.forecasts import Predictions

WORDS = {
    "forward_kl": "forward KL from the base, per token",
    "reverse_kl": "reverse KL from the base, per token",
    "forward_kl_sequence": "forward KL, per answer",
    "reverse_kl_sequence": "reverse KL, per answer",
    "nll": "NLL of the data under the base",
    "nll_change": "change of NLL against the references",
    "length_shift": "change of length",
    "embedding_to_own": "distance to the base’s own answers",
    "embedding_moved": "distance to the references",
    "all of the model": "all measures of the model",
    "all of the data": "all measures of the data",
}


def render(data: ReportData) -> list[Block]:
    if data.comparison is None:
        return []
    from evals.measures.forecasts import collect, predictions

    observations, _ = collect(data.store, data.spec)
    found = predictions(observations)
    methods = {each.method for each in observations if each.measures}
    if len(methods) < 2:
        return []
    blocks: list[Block] = [Heading("Forecasts"), Paragraph(_HOW)]
    ranks = [_ranks(found)] if found.forecast else []
    if not found.explained:
        words = f"No line is fitted to these {len(methods)} methods: that needs four or more that differ in a measure."
        return [*blocks, Paragraph(words, "warning"), *ranks]
    notes = [Bullets([_named(note) for note in found.notes])] if found.notes else []
    return [*blocks, _figure(data, found), *ranks, *notes]


_HOW = (
    "Forgetting is the base’s general mean minus a run’s. What was measured on the trained model may explain "
    "forgetting; what was measured on the data before training may forecast it. A method counts once, however many "
    "seeds it has."
)


def _figure(data: ReportData, found: Predictions) -> Figure:
    series = {name: data.series(name) for name in sorted({o.method for o in found.observations}, key=data.series)}
    clouds = []
    for name, fit in found.explained.items():
        if len(fit.measures) == 1:
            seen = [each for each in found.observations if name in each.measures]
            points = [(series[each.method], each.measures[name], 100 * each.forgotten) for each in seen]
            clouds.append(plots.Cloud(WORDS.get(name, name), points, (100 * fit.intercept, 100 * fit.slopes[0])))
    title = "What was forgotten, by what was measured"
    description = (
        "A mark for each training run: a measure along the axis, points of general skill forgotten upwards; the line "
        "is fitted to the means of methods."
    )
    drawn = plots.scatter(clouds, series, "forgotten, points")
    rows: list[Cells] = [
        {
            "Measure": WORDS.get(name, name),
            "R²": numbers.decimal_interval(fit.r2, fit.low, fit.high),
            "R², methods left out": numbers.decimal(fit.r2_left_out, 2)
            if numbers.known(fit.r2_left_out)
            else numbers.NOT_ESTIMABLE,
            "p": numbers.p_value(fit.p),
            "Methods / values": f"{numbers.count(fit.n)} / {numbers.count(fit.values)}",
        }
        for name, fit in found.explained.items()
    ]
    note = (
        "R²: the share of the differences between methods’ means in forgetting that a straight line explains. "
        "Methods left out: leave-one-out R²; below 0 is worse than their mean. p: of no relation, for each measure "
        "separately. Values: the number of distinct values of the measure; any two fit a line."
    )
    return Figure(title, description, drawn, Table.of(rows, note=note, name="forecasts"), _caption(found))


def _caption(found: Predictions) -> str:
    single = {name: fit for name, fit in found.explained.items() if len(fit.measures) == 1 and fit.values > 2}
    if not single:
        return "No measure takes more than two values here: a line through two says nothing."
    best, fit = max(single.items(), key=lambda pair: pair[1].r2)
    r2 = numbers.decimal_interval(fit.r2, fit.low, fit.high)
    return f"The best predictor is {WORDS.get(best, best)}: R² {r2}, over {numbers.counted(fit.n, 'method')}."


def _ranks(found: Predictions) -> Table:
    rows: list[Cells] = [
        {
            "Measured before training": WORDS.get(name, name),
            "Spearman": numbers.decimal_interval(rank.spearman, *rank.interval),
            "Kendall": numbers.decimal(rank.kendall, 2),
            "p": numbers.p_value(rank.p),
            "Methods": numbers.count(rank.n),
        }
        for name, rank in found.forecast.items()
    ]
    note = "Agreement of two rankings of the methods: by the measure of their data, and by what they then forgot."
    return Table.of(rows, "Predicted before training", note, "forecasts-ranks")


def _named(note: str) -> str:
    name, colon, rest = note.partition(":")
    return f"{WORDS.get(name, name)}{colon}{rest}."
