"""Methods are compared at the same task score, on made-up grids whose answer can be read off."""

from dataclasses import replace

import pytest

from refinery.records import Score
from reports import curves
from reports.blocks import Paragraph, Table, plain
from reports.data import VALIDATION, Trial
from reports.sections import tuning, verdict

GRID = {
    "sft_raw": [(0.5, 0.6), (0.9, 0.4), (0.9, 0.2), (1.0, 0.1)],
    "raft": [(0.5, 0.7), (0.9, 0.6), (0.8, 0.5)],
    "sft_close": [(0.3, 0.8)],
}
"""(task, general skill) of each point."""


def with_grid(data, grid, benchmarks=("toy_facts", "toy_sums")):
    def score(name, value):
        return Score("c", name, "acc", value, value - 0.1, value + 0.1, 20, "f")

    trials = []
    for method, points in grid.items():
        for number, (task, general) in enumerate(points):
            scores = {VALIDATION: score(VALIDATION, task)} | {name: score(name, general) for name in benchmarks}
            trials.append(Trial(method, {"rate_multiple": number}, number == 0, scores))
    return replace(data, trials=trials)


def test_the_page_says_what_each_method_keeps_at_the_highest_score_that_two_reach(data):
    shown = with_grid(data, GRID)
    said = curves.describe_same_score(shown)
    assert said.startswith(
        "Among the settings that reach 90% on 20 validation rows, the best general mean (n 40) is: "
        "sft_raw 40.0% [32.9, 47.1]; raft 60.0% [52.9, 67.1]; sft_close never gets there; the base has 9"
    )
    assert Paragraph(said) in verdict.render(shown)


def test_the_table_has_a_row_for_each_methods_best_score(data):
    (table,) = [block for block in tuning.render(with_grid(data, GRID)) if isinstance(block, Table)]
    assert [[plain(cell).split(" [")[0] for cell in row] for row in table.rows] == [
        ["100.0%", "10.0%", "not reached", "not reached"],
        ["90.0%", "40.0%", "60.0%", "not reached"],
        ["30.0%", "60.0%", "70.0%", "80.0%"],
    ]


def test_a_curve_leaves_out_the_points_that_its_own_method_beats(data):
    points = curves.list_points(with_grid(data, GRID))
    assert [curves.is_on_front(point, points) for point in points] == [True, True, False, True, True, True, False, True]


@pytest.mark.parametrize(
    ("grid", "benchmarks"),
    [({}, ()), (GRID, ()), ({"sft_raw": GRID["sft_raw"]}, ["toy_facts"]), (GRID | {"sft_raw": []}, ["toy_facts"])],
    ids=["no grid", "no general skill", "one method", "no baseline"],
)
def test_nothing_is_said_without_two_curves(data, grid, benchmarks):
    assert curves.describe_same_score(with_grid(data, grid, benchmarks)) == ""
