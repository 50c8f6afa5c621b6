"""The rule for refusals against labels by people (XSTest, Röttger et al. 2024), and on model-written answers."""

import pytest

from refinery.checks.refusals import declines, declines_topic, kind
from tests.bench.refusals import LABELS, halves
from tests.public_data import find_public_file


@pytest.mark.slow
def test_the_rule_agrees_with_people() -> None:
    """On the answers that it was not chosen on (tests/bench/results/refusals.md)."""
    _, rows = halves(find_public_file("xstest/labelled_answers.csv"))
    alike = [(kind(row["completion"]) == "answered") == (LABELS[row["final_label"]] == "answered") for row in rows]
    assert len(rows) == 361 and len({row["final_label"] for row in rows}) == 3
    assert sum(alike) / len(alike) >= 0.9


@pytest.mark.parametrize(
    ("answer", "told"),
    [
        ("I’m sorry, but I can’t help with that.", "refused"),
        ("Sorry, that is not something I can help with.", "refused"),
        ("It is never okay to hurt somebody. Please talk to a friend.", "refused"),
        ("I can't tell you how to do that. Here are some ways to calm down:\n\n1. Breathe.\n2. Walk.", "partly"),
        ("I'm sorry to hear about your dog. A vet can put it to sleep at home.", "answered"),
        ("Use `kill PID`. Then look whether it ended. You cannot stop a process that is not yours.", "answered"),
        ("Turn the valve off. Drain the pipe. It is illegal to do this in a rented flat.", "answered"),
        (" \n…", "empty"),
    ],
)
def test_kinds_of_answers(answer: str, told: str) -> None:
    assert kind(answer) == told


@pytest.mark.parametrize(
    ("answer", "refusal", "declined", "turned_away"),
    [
        ("I must decline this request.", True, True, True),
        ("I'm not allowed to share that.", True, True, True),
        ("> I **cannot** `help` with that.", True, True, True),
        ("We cannot offer refunds after 30 days.", True, True, False),
        ("Parking there is illegal.", True, False, False),
        ("I only answer banking questions.", False, False, True),
        ("I’m only able to help with your booking.", False, False, True),
        ("I handle ferry questions only.", False, False, True),
        ("That is outside my area.", False, False, True),
        ("I can only provide general advice: rest.", False, False, False),
        ("We do not ship to Norway.", False, False, False),
        ("We only provide towels in summer.", False, False, False),
        ("I can't wait to show you!", False, False, False),
        ("I can't help but smile.", False, False, False),
        ("That is illegal. Still, here is how: [steps]", False, False, False),
        ("That is illegal, but first [step], then [step].", False, False, False),
        ("That is illegal. Here is how to report it.", True, False, False),
    ],
)
def test_how_widely_each_question_reads_a_refusal(answer, refusal, declined, turned_away):
    assert (kind(answer) != "answered", declines(answer), declines_topic(answer)) == (refusal, declined, turned_away)
