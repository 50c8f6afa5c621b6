"""Training in stages: every benchmark's score after each stage, and how much of earlier stages was forgotten."""

from collections.abc import Sequence

import numpy as np

from reports import numbers
from reports.blocks import Block, Cells, Column, Figure, Heading, Mono, Paragraph, Table, Text
from reports.charts import designs as plots
from reports.charts.models import Span
from reports.data import ReportData, Staged


def render(data: ReportData) -> list[Block]:
    if not data.stages:
        return []
    blocks: list[Block] = [Heading("Stages"), Paragraph(_HOW, "note")]
    blocks += [_matrix(number, staged) for number, staged in enumerate(data.stages)]
    notes = [Paragraph(f"{note}.", "warning") for staged in data.stages for note in staged.matrix.notes]
    tables = [_summary(data.stages), _forgetting(data.stages)]
    return [*blocks, *notes, *_curves(data), *(table for table in tables if table.rows)]


_HOW = (
    "Rows are the base and the model after each stage; columns are benchmarks. Forgotten is the best score before "
    "the last stage minus the last one, which chance alone pushes above 0; since learnt compares the last stage with "
    "that which taught the benchmark, where a benchmark belongs to a stage by its position in the spec."
)


def _matrix(number: int, staged: Staged) -> Figure:
    matrix = staged.matrix
    likes = staged.scores[0]
    cells = [list(map(_label_cell, row, likes, strict=True)) for row in matrix.values]
    title = f"{matrix.method}: every stage on every benchmark"
    description = "Mean scores over seeds, a row for each stage and a column for each benchmark."
    drawn = plots.matrix(matrix.rows, matrix.columns, cells)
    rows: list[list[Text]] = [
        [Mono(name), *map(numbers.score_interval, scores)]
        for name, scores in zip(matrix.rows, staged.scores, strict=True)
    ]
    lost = [
        "" if v is None else numbers.change_like(v, like) for v, like in zip(matrix.forgotten(), likes, strict=True)
    ]
    rows.append(["forgotten since its best, points", *lost])
    rows.append(["since learnt, points", *(numbers.labelled_change(s) if s else "" for s in staged.since_learnt)])
    columns = [Column("After"), *(Column(each, "right") for each in matrix.columns)]
    return Figure(title, description, drawn, Table(columns, rows, name=f"stages-{number + 1}"), _caption(staged))


def _label_cell(score: float | None, like: object) -> tuple[float, str] | None:
    if score is None:
        return None
    return score, numbers.fixed(score, 2) if numbers.is_cosine(like) else numbers.percent(score, 0)


def _caption(staged: Staged) -> str:
    changes = zip(staged.since_learnt, staged.matrix.columns, strict=True)
    known = [(change, name) for change, name in changes if change is not None]
    if not known:
        return ""
    worst, name = min(known, key=lambda pair: pair[0].value)
    if worst.value >= 0:
        return "No benchmark of an earlier stage fell in later ones."
    chance = "" if worst.high < 0 else ", which may be chance"
    loss = f"{numbers.points_interval(worst)} {numbers.name_unit(worst)}"
    return f"Of what an earlier stage taught, most was lost on {name}: {loss}{chance}."


def _curves(data: ReportData) -> list[Figure]:
    """Plot every method's domain benchmarks on a normalised scale; empty if none was learnt."""
    from evals.stats import normalised

    tasks = data.spec.evaluate.domain if data.spec.evaluate else []
    stages, margin = data.stages[0].matrix.rows, data.spec.report.margin
    panels: list[plots.Panel] = []
    rows: list[Cells] = []
    for matrix in (staged.matrix for staged in data.stages):
        values = np.array([row[: len(tasks)] for row in matrix.values], dtype=float)  # unknown is NaN
        found = {task: curve for task, curve in zip(tasks, normalised(values, margin).T, strict=True) if curve[0] == 0}
        rows += [
            {
                "Method and benchmark": [Mono(matrix.method), " ", Mono(task)],
                **dict(zip(stages, map(numbers.percent, curve), strict=True)),
            }
            for task, curve in found.items()
        ]
        lines = [
            plots.Line(tasks.index(task), range(len(curve)), [Span(100 * each) for each in curve])
            for task, curve in found.items()
        ]
        panels += [plots.Panel(matrix.method, lines)] if lines else []
    if not panels:
        return []
    title = "What was learnt, and what became of it"
    description = "A curve for each domain benchmark over the stages, from the base to the best that was reached."
    series = {task: number for number, task in enumerate(tasks)}
    ticks = [(float(place), stage) for place, stage in enumerate(stages)]
    drawn = plots.curves(panels, series, "after stage", ticks)
    caption = (
        "Each benchmark from 0 (the base) to 100 (the best that this sequence reached), as SDFT draws it: what falls "
        f"was forgotten. Left out is what never rose by more than {numbers.margin_points(margin)} points."
    )
    return [Figure(title, description, drawn, Table.of(rows, name="stages-curves"), caption)]


def _summary(stages: Sequence[Staged]) -> Table:
    """Tabulate the usual continual-learning metrics (evals/stats/sequences.py) if stages have their own benchmarks."""
    rows: list[Cells] = [
        {
            "Method": Mono(staged.matrix.method),
            "Last accuracy": numbers.score_interval(numbers.in_unit_of(found.accuracy, staged.scores[0][0])),
            "Backward transfer": numbers.labelled_change(
                numbers.in_unit_of(found.backward_transfer, staged.scores[0][0])
            ),
            "Forward transfer": numbers.labelled_change(
                numbers.in_unit_of(found.forward_transfer, staged.scores[0][0])
            ),
            "General change": numbers.points_interval(staged.general),
        }
        for staged in stages
        if (found := staged.matrix.measures)
    ]
    note = (
        "Over the domain benchmarks, one per stage: last accuracy is their mean after the last stage, backward "
        "transfer the mean change since each was learnt, forward transfer the mean change by the stages before its "
        "own. General change: the general mean after the last stage, against the base. In points, with 95% intervals "
        "over seeds and items."
    )
    return Table.of(rows, "Continual learning by method", note, "stages")


def _forgetting(stages: Sequence[Staged]) -> Table:
    """Tabulate forgetting of earlier stages' benchmarks after each stage, by both definitions."""
    rows: list[Cells] = [
        {
            "Method": Mono(matrix.method),
            "After": Mono(stage),
            "Since learnt, points": numbers.labelled_change(since),
            "Since its best, points (biased)": numbers.change_like(best, since),
        }
        for matrix in (staged.matrix for staged in stages)
        if (found := matrix.measures)
        for stage, since, best in zip(matrix.rows[2:], found.forgetting, found.forgetting_from_best, strict=True)
    ]
    note = (
        "Mean loss over the benchmarks of the stages before; above 0 was forgotten. Since learnt: against what the "
        "benchmark’s own stage had left. Since its best: against the best of all earlier stages, which most papers "
        "print. The best of several noisy scores is too good, so that chance alone pushes this above 0: it has no "
        "interval."
    )
    return Table.of(rows, "Forgotten after each stage", note, "stages-forgetting", words=["After"])
