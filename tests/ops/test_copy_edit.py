"""`rewrite` with `copy_edit`."""

import pytest

from refinery.models.interface import Reply
from refinery.ops import rewrite

REFERENCE, FREE, EDITED = "tickets: 12 euros", "You pay 12 euros to get in.", "Tickets are 12 euros."
CUT_OFF = Reply("You pay", "length", 5, 5)


@pytest.mark.parametrize(
    ("sampled", "edited", "candidates", "refused"),
    [
        (FREE, EDITED, [FREE, EDITED], {}),
        (CUT_OFF, EDITED, [EDITED], {"cut_off": 1}),
        (FREE, CUT_OFF, [FREE], {"cut_off": 1}),
    ],
)
def test_the_edit_follows_the_samples_and_either_may_fail(run, row, fake, sampled, edited, candidates, refused):
    ctx = fake(lambda _, chat, sample: edited if chat[-1]["content"].endswith(f"{REFERENCE}\nEdited:") else sampled)
    outcome = run(rewrite, row(REFERENCE), ctx, samples=1, copy_edit=True)
    assert (list(outcome.example.candidates), outcome.scores["refused"]) == (candidates, refused)
    assert len(ctx.requests) == rewrite.requests(rewrite.Params(samples=1, copy_edit=True)) == 2
    assert [request["temperature"] for request in ctx.requests] == [0, rewrite.Params().temperature]
