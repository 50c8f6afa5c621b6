"""Rewrites that SmolLM2-135M wrote for short facts; which of them bring facts of their own was decided by reading."""

import pytest

from refinery.ops import grounding_filter

QUESTION, ANSWER = "Where did William Hawi die?", "Beirut"


@pytest.mark.parametrize(
    ("rewrite", "reason"),
    [
        ("William Hawi died in Beirut.", "ok"),
        ("Beirut.", "ok"),
        ("William Hawi's death was in Beirut.", "ok"),
        ("William Hawi was killed in Beirut on December 24, 1858.", "new_number"),
        ("William Hawi died in Beirut, Lebanon.", "new_name"),
        ("William Hawi, a renowned poet, died in Beirut.", "new_words"),
        ("Did William Hawi die in Beirut?", "repeats_question"),
    ],
)
def test_only_grounded_rewrites_pass(fake, row, run, rewrite, reason):
    outcome = run(grounding_filter, row(ANSWER, rewrite, QUESTION), fake(), max_new_words=1)
    assert outcome.reason == reason
    assert outcome.example.response == (rewrite if reason == "ok" else ANSWER)


def test_the_first_grounded_candidate_wins(fake, row, run):
    candidates = ("He died in Beirut in 1976.", "William Hawi died in Beirut.")
    outcome = run(grounding_filter, row(ANSWER, candidates[0], QUESTION, candidates=candidates), fake())
    assert (outcome.example.response, outcome.scores["reasons"]) == (candidates[1], ["new_number", None])


def test_numbers_of_a_list_are_no_facts(fake, row, run):
    rewrite = "1. Take the 50 apples.\nStep 2: Remove 8, which leaves 42."
    assert run(grounding_filter, row("50 - 8 = 42", rewrite, "8 of 50 apples are eaten."), fake()).reason == "ok"
