"""What a run advises about its task, given where validation stopped the training."""

import pytest

from evals.compare.outcomes import ModelVerdict, TaskResult
from refinery.records import Score
from reports.data import VALIDATION, Trial
from reports.verdict import advise_on_task


def make_trials(method, half, whole):
    scores = {1: whole, 0.5: half}
    best = max(scores, key=scores.get)
    return [
        Trial(method, {"stop_after": stop}, stop == best, {VALIDATION: Score("", "", "acc", value, 0, 1, 20, "")})
        for stop, value in scores.items()
    ]


@pytest.mark.parametrize(
    ("outcome", "half", "whole", "advises_epochs"),
    [
        ("no gain shown", 0.3, 0.1, False),
        ("no gain shown", 0.1, 0.1, True),
        ("improved", 0.2, 0.4, True),
        ("improved", 0.35, 0.4, False),
        ("learnt", 0.5, 0.9, False),
    ],
)
def test_more_epochs_are_advised_only_where_validation_leaves_room(outcome, half, whole, advises_epochs):
    verdict = ModelVerdict("anchored", "base", 0.05, TaskResult(outcome, ("test",), 0.1, 0.2, 30), (), None)
    advice = advise_on_task(verdict, make_trials("anchored", half, whole) + make_trials("sft", 0.9, 0.1))
    assert ("epochs" in advice) == advises_epochs
    assert ("more rows" in advice) == (outcome == "no gain shown")
