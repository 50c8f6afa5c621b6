"""The rule for refusals against labels by people (XSTest, Röttger et al. 2024), and on model-written answers."""

import pytest

from refinery.checks.refusals import kind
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
