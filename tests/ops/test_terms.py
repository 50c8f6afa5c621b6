"""`keep_terms`: the words that the cross-encoder does not know are compared by their letters."""

import asyncio

import pytest

from refinery.errors import UserError
from refinery.models.encoder import resolve
from refinery.models.local.entailment import DEFAULT
from refinery.models.services import Services
from refinery.ops import Context, faithfulness_filter, restore_sentences

KNOWN = set("shore covered covers green weeds seaweed carpet brown algae evaporate salted large swell".split())
QUESTION = "What is on the shore?"


@pytest.fixture
def ctx(fake):
    return fake(entailments=lambda *pair: (0.99, 0.0), vocabulary=KNOWN)


@pytest.mark.parametrize(
    ("old", "new", "reason", "term"),
    [
        ("bladderwrack", "bladderwrack", "ok", None),
        ("seaweed", "brown algae", "ok", None),
        ("bladderwrack", "bladerwrack", "new_term", "bladerwrack"),
        ("seaweed", "bladderwrack", "new_term", "bladderwrack"),
        ("seaweed", "seawweed", "new_term", "seawweed"),
        ("epilithic algae", "epiphytic algae", "new_term", "epiphytic"),
        ("bladderwrack", "brown algae", "lost_term", "bladderwrack"),
        ("unsalted weeds", "salted weeds", "lost_term", "unsalted"),
        ("seawead", "seaweed", "ok", None),
        ("seawead", "swell", "lost_term", "seawead"),
        ("bladerwrack", "bladderwrack", "ok", None),
        ("bladderwrock", "bladderwrick", "new_term", "bladderwrick"),
        ("greencarpit", "green carpet", "ok", None),
        ("bladderwrack", "bladder-wrack", "ok", None),
        ("goemon", "goémon", "ok", None),
        ("holdfasts", "a holdfast", "ok", None),
        ("evaporating foam", "foam", "ok", None),
        ("nori", "seaweed", "ok", None),
    ],
)
def test_a_term_must_stay_unless_it_is_a_typo_that_is_mended(run, row, ctx, old, new, reason, term):
    example = row(f"The shore is covered in {old}.", f"It is {new} that covers the shore.", QUESTION)
    outcome = run(faithfulness_filter, example, ctx, keep_terms=True)
    (doubt,) = outcome.scores["doubts"]
    assert (outcome.reason, doubt and doubt["detail"]) == (reason, term)
    assert run(faithfulness_filter, example, ctx).reason == "ok"


@pytest.mark.parametrize(("old", "new"), [("it", "bladderwrack"), ("bladderwrack", "it")])
def test_a_term_of_the_question_may_come_and_go(run, row, ctx, old, new):
    example = row(f"The shore is covered in {old}.", f"All of the shore has {new}.", "Where is the bladderwrack?")
    assert run(faithfulness_filter, example, ctx, keep_terms=True).reason == "ok"


@pytest.mark.parametrize(("new", "reason"), [("algae", "lost_term"), ("this seaweed", "ok"), ("some", "ok")])
def test_no_new_word_may_stand_for_a_term_of_the_question(run, row, ctx, new, reason):
    example = row("The shore is covered in bladderwrack.", f"The shore has {new}.", "Where is the bladderwrack?")
    assert run(faithfulness_filter, example, ctx, keep_terms=True).reason == reason


@pytest.mark.parametrize(
    ("second", "reason"),
    [("At low tide the bladderwrack is dry.", "ok"), ("At low tide the sand is dry.", "lost_term")],
)
def test_a_term_must_stay_in_each_of_its_sentences(run, row, ctx, second, reason):
    reference = "The shore is covered in bladderwrack. The bladderwrack is dry at low tide."
    example = row(reference, f"Bladderwrack covers the shore. {second}", QUESTION)
    assert run(faithfulness_filter, example, ctx, keep_terms=True).reason == reason


def test_the_sentence_with_a_spoilt_term_is_restored(run, row, ctx):
    first, reworded = "The shore is covered in a large green carpet.", "A large green carpet covers the shore."
    example = row(f"{first} It is wet bladderwrack.", f"{reworded} That is wet bladerwrack.", QUESTION)
    outcome = run(restore_sentences, example, ctx, keep_terms=True)
    assert outcome.example.response == f"{reworded} It is wet bladderwrack."


@pytest.mark.slow
@pytest.mark.parametrize("name", [DEFAULT, "all-MiniLM-L6-v2", "HuggingFaceTB/SmolLM2-135M-Instruct"])
def test_each_kind_of_tokenizer_knows_words_and_names_but_no_typo(name):
    try:
        resolve(name)
    except UserError as error:
        pytest.skip(str(error))
    vocabulary = asyncio.run(Context("check", 0, Services({}, None, None)).read_vocabulary(name))
    words = ["important", "portugal", "imporlant", "bladderwrack"]
    assert [word for word in words if word in vocabulary] == words[:2]
