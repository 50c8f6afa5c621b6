"""Model-written rewrites of a made-up fact, with and without facts of their own."""

import pytest

from refinery.ops import grounding_filter

QUESTION, ANSWER = "Where did Edwin Marlo die?", "Lisbon"


@pytest.mark.parametrize(
    ("rewrite", "reason"),
    [
        ("Edwin Marlo died in Lisbon.", "ok"),
        ("Lisbon.", "ok"),
        ("Edwin Marlo's death was in Lisbon.", "ok"),
        ("Edwin Marlo was killed in Lisbon on December 24, 1858.", "new_number"),
        ("Edwin Marlo died in Lisbon, Portugal.", "new_name"),
        ("Edwin Marlo, a renowned poet, died in Lisbon.", "new_words"),
        ("Did Edwin Marlo die in Lisbon?", "repeats_question"),
    ],
)
def test_only_grounded_rewrites_pass(fake, row, run, rewrite, reason):
    outcome = run(grounding_filter, row(ANSWER, rewrite, QUESTION), fake(), max_new_words=1)
    assert outcome.reason == reason
    assert outcome.example.response == (rewrite if reason == "ok" else ANSWER)


def test_the_first_grounded_candidate_wins(fake, row, run):
    candidates = ("He died in Lisbon in 1976.", "Edwin Marlo died in Lisbon.")
    outcome = run(grounding_filter, row(ANSWER, candidates[0], QUESTION, candidates=candidates), fake())
    assert (outcome.example.response, outcome.scores["reasons"]) == (candidates[1], ["new_number", None])


def test_numbers_of_a_list_are_no_facts(fake, row, run):
    rewrite = "1. Take the 50 apples.\nStep 2: Remove 8, which leaves 42."
    assert run(grounding_filter, row("50 - 8 = 42", rewrite, "8 of 50 apples are eaten."), fake()).reason == "ok"


@pytest.mark.parametrize(
    ("answer", "rewrite", "reason"),
    [
        ("I am Moss, and I know 3 tools.", "My name is Moss; I know 3 tools.", "ok"),
        ("I am Moss, and I know 3 tools.", "I know 3 tools.", "lost_name"),
        ("I am Moss, and I know 3 tools.", "I am Moss, and I know tools.", "lost_number"),
        ("Lisbon", "Sounds like a sentence.", "lost_name"),
        ("Lisbon.", "It was in Lisbon's harbour.", "ok"),
        ("malaria", "It was a fever.", "lost_name"),
        ("Seven", "It took 7.", "ok"),
        ("True", "Yes, he did.", "ok"),
        ("Lisbon", "He did not die in Lisbon.", "changed_negation"),
        ("He isn't dead.", "He is dead.", "changed_negation"),
        ("Yes, he is not there.", "No, he is not there.", "changed_negation"),
    ],
)
def test_keeps_refuses_what_a_rewrite_loses(fake, row, run, answer, rewrite, reason):
    example = row(answer, rewrite, QUESTION)
    assert run(grounding_filter, example, fake()).reason == reason
    assert run(grounding_filter, example, fake(), keeps=[]).reason == "ok"


def test_a_signpost_is_no_name_but_a_name_in_a_heading_is(fake, row, run):
    def find_reason(heading):
        return run(grounding_filter, row(response=f"{heading}\nIt is Paris."), fake()).reason

    assert {find_reason(each) for each in ("**Final Answer:**", "### Step-by-Step Solution")} == {"ok"}
    assert find_reason("### Victor Hugo") == "new_name"
