"""What a run advises about its task, given where validation stopped the training."""

import pytest

from evals.compare.outcomes import ModelVerdict, TaskResult
from reports.verdict import advise_on_task


@pytest.mark.parametrize(
    ("outcome", "ending", "advice"),
    [
        ("no gain shown", "budget", "its budget"),
        ("no gain shown", "stalled", ""),
        ("no gain shown", None, ""),
        ("improved", "stalled", ""),
        ("learnt", "budget", ""),
    ],
)
def test_the_budget_is_named_only_where_it_ended_a_run_without_a_gain(outcome, ending, advice):
    verdict = ModelVerdict("anchored", "base", 0.05, TaskResult(outcome, ("test",), 0.1, 0.2, 30), (), None)
    given = advise_on_task(verdict, ending)
    assert advice in given and bool(given) == bool(advice)
