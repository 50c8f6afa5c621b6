"""`rewrite` with `revise`: which rows are written again, and what the writer is told."""

import pytest

from refinery.models.interface import Reply
from refinery.ops import rewrite

REFERENCE = "The ticket costs 12 euros. It includes the garden."
RIGHT, CHEAP = "You pay 12 euros for the ticket, and it includes the garden.", "A ticket includes the garden."
GERMAN = "Eine Karte kostet 12 Euro, und der Garten ist auch dabei."


@pytest.fixture
def revise(run, row, fake):
    def go(first, again=RIGHT, answer=REFERENCE, question="What does the ticket include?"):
        ctx = fake(lambda _, chat, sample: again if len(chat) > 1 else first[sample], entailments=lambda *_: (0.99, 0))
        params = {"samples": len(first), "revise": {"samples": 1, "max_rouge_l": 0.9}}
        return run(rewrite, row(answer, question=question), ctx, **params), ctx.requests

    return go


@pytest.mark.parametrize(
    ("first", "shown", "feedback"),
    [
        (["It is cheap.", CHEAP], CHEAP, 'You left out or changed this: "12" in "The ticket costs 12 euros."'),
        (
            [f"{RIGHT} It opens at 9."],
            f"{RIGHT} It opens at 9.",
            'Your source does not say this: "9" in "It opens at 9."',
        ),
        ([REFERENCE, REFERENCE], REFERENCE, "That is a copy."),
        ([REFERENCE, CHEAP], CHEAP, "You left out"),
    ],
)
def test_a_row_with_no_usable_text_is_written_again_with_its_fault_in_view(revise, first, shown, feedback):
    outcome, requests = revise(first)
    asked, answered, told = (turn["content"] for turn in requests[-1]["messages"])
    assert (asked, answered) == (requests[0]["messages"][0]["content"], shown) and told.startswith(feedback)
    assert (outcome.example.candidates, outcome.scores["feedback"]) == ((*first, RIGHT), told)
    assert len(requests) == rewrite.requests(rewrite.Params(samples=len(first), revise={"samples": 1}))


def test_one_usable_text_is_enough(revise):
    outcome, requests = revise([CHEAP, RIGHT])
    assert len(requests) == 2 and "feedback" not in outcome.scores


def test_a_text_that_no_check_can_read_is_not_revised(revise):
    _, requests = revise(["Für eine Karte sind es 12 Euro, samt Garten."], answer=GERMAN, question="Was kostet das?")
    assert len(requests) == 1


@pytest.mark.parametrize(
    ("again", "reason"), [(Reply("You pay", "length", 5, 5), "cut_off"), (f"{RIGHT} {REFERENCE} {CHEAP}", "padded")]
)
def test_a_refused_revision_is_counted_and_costs_the_row_nothing(revise, again, reason):
    outcome, _ = revise([CHEAP], again=again)
    assert (outcome.example.candidates, outcome.scores["refused"]) == ((CHEAP,), {reason: 1})
