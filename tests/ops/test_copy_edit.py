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
    outcome = run(rewrite, row(REFERENCE), ctx, copy_edit=True)
    assert (list(outcome.example.candidates), outcome.scores["refused"]) == (candidates, refused)
    assert len(ctx.requests) == rewrite.requests(rewrite.Params(copy_edit=True)) == 2
    assert sorted(request["temperature"] for request in ctx.requests) == [0, rewrite.Params().temperature]


@pytest.mark.parametrize(("said", "refused"), [("Waxy leaves.", {"mere_copy": 1}), ("Its leaves are waxy.", {})])
def test_another_way_to_name_the_option_is_no_edit(run, row, fake, said, refused):
    ctx = fake(lambda _, chat, sample: f"The answer is B, holly. {said}")
    exam = row("B. Holly. waxy leaves", question="Which tree stays green?\nA. Oak\nB. Holly")
    assert run(rewrite, exam, ctx, copy_edit=True).scores["refused"] == refused
