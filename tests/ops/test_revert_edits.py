"""`revert_edits` under a model whose tokens are words, so that each edit's cost has a closed form."""

import random

import pytest

from refinery.errors import RowError
from refinery.models.interface import Likelihood
from refinery.ops import revert_edits
from refinery.ops._constrained.hunks import list_hunks, revert_hunks

FRAME = "The {} ferry to Arran {} at noon, and {} folk on board will {} a return ticket right inside."
OLD, NEW = ("big", "starts", "many", "buy"), ("large", "begins", "numerous", "purchase")
REFERENCE, REWRITE = FRAME.format(*OLD).replace("inside", "aboard"), FRAME.format(*NEW)


@pytest.fixture
def revert(fake, run, row):
    """A word's loss is 10, and its cost on top."""

    def go(costs, response=REWRITE, *, counted=1, third_loss=10, **params):
        async def loglikelihood(model, messages, text):
            loss = 10 if text in (REFERENCE, response) else third_loss
            return Likelihood([-loss - costs.get(word, 0) for word in text.split()])

        async def count_tokens(model, texts):
            return [counted] * len(texts)

        ctx = fake()
        ctx.loglikelihood, ctx.count_tokens = loglikelihood, count_tokens
        return run(revert_edits, row(REFERENCE, response, candidates=(response, "Other.")), ctx, **params)

    return go


@pytest.mark.parametrize(
    ("costs", "params", "reverted"),
    [
        ((-5, -5, 1, 2), {}, []),
        ((-5, 0, 1, 5), {}, ["buy"]),
        ((-5, 0, 1, 2), {}, ["buy"]),
        ((-5, 0, 4, 5), {}, ["many", "buy"]),
        ((5, 4, 3, 2), {}, ["big", "starts"]),
        ((-1, 0, 0, 0), {}, []),
        ((-9, -9, 7, 0), {}, ["many"]),
        ((-9, -9, 7, 0), {"max_cost": 8}, []),
    ],
    ids=["low enough", "the dearest", "too close", "two", "no mere copy", "none saves", "stilted", "max_cost"],
)
def test_which_edits_are_taken_back(revert, costs, params, reverted):
    outcome = revert(dict(zip(NEW, costs, strict=True)), **params)
    expected = FRAME.format(*(old if old in reverted else new for old, new in zip(OLD, NEW, strict=True)))
    assert (outcome.example.response, outcome.example.candidates) == (expected, (expected, "Other."))
    assert outcome.reason == ("ok" if reverted else "nothing_to_revert")


@pytest.mark.parametrize("counted", [1, 2], ids=["counts add up", "a word alone has more tokens"])
def test_scores_have_the_losses_and_each_edit(revert, counted):
    assert revert({"purchase": 8, "large": -4}, counted=counted).scores == {
        "reference_loss": 10,
        "loss_before": 10 + 4 / 20,
        "loss": 10 - 4 / 20,
        "reverted": [{"reference": "buy", "response": "purchase", "cost": 8}],
    }


def test_the_rewrite_stays_if_the_estimate_was_wrong(revert):
    outcome = revert({"purchase": 8}, third_loss=11)
    assert (outcome.example.response, outcome.reason) == (REWRITE, "no_lower_loss")


def test_an_empty_response_fails(revert):
    with pytest.raises(RowError, match="empty_response"):
        revert({}, " ")


@pytest.mark.parametrize(
    ("reference", "response", "expected"),
    [
        ("They let you go home now", "They allow you to go home now", [(" let you", " allow you to")]),
        ("It lies on a hill", "It also lies on a hill", [("", " also")]),
        ("Owls hunt small grey mice at night", "At night, owls hunt small grey mice", []),
        ("Oaks (the big old trees) grow", "Oaks, namely the big old trees, grow", []),
        ("Blue Sky - Ann Lee", "Blue Sky by Ann Lee", []),
        ("it rains all day long", "It rains all day long.", []),
        ("So it is big.  We go", "So it is large. We go", [(" big", " large")]),
        ("It rains.", "It rains.", []),
    ],
    ids=["near each other", "added", "moved", "brackets", "a mark spelt out", "marks alone", "two spaces", "equal"],
)
def test_what_stands_alone(reference, response, expected):
    assert [(hunk.old, hunk.new) for hunk in list_hunks(reference, response)] == expected


def test_all_hunks_lead_back_to_the_reference():
    rng = random.Random(0)
    for _ in range(50):
        texts = [" ".join(["So", *rng.choices(["the", "of", "is", "which"], k=rng.randrange(30))]) for _ in "ab"]
        assert revert_hunks(texts[1], list_hunks(*texts)) == texts[0]
