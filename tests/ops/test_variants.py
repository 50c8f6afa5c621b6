"""The variants of `reword`, with a few intents and an encoder in which synonyms share an axis."""

import math
from collections import Counter
from dataclasses import replace
from itertools import chain

import numpy as np
import pytest

from refinery.ops import reword
from refinery.ops._variants.intents import Intent, list_frames, read_intents
from refinery.ops._variants.openings import find_openings
from refinery.records import UNFINISHED
from refinery.text.words import words
from tests.ops.tables import Rows, apply, example
from tests.ops.test_aims import list_questions

FARE, DOGS = example("fare", "What is the fare?", "Nine."), example("dogs", "Are dogs allowed?", "Yes.")
AXES = [("fare", "price", "cost"), ("dogs", "pets"), ("allowed", "permitted"), ("rome",), ("cheap",)]
PETS = Intent(("Are pets permitted?", "Rome?"), ("Could my spaniel come?", "I never leave the puppy", "2 hounds ok?"))
NEARLY_PETS = Intent(("Pets, pets: permitted?", "Rome?"), ("terrier?",))
"""Its cosine with DOGS is 3 / √10."""
ONLY_PETS = Intent(("Pets?", "Rome?"), ("kitten?",))
"""1 / √2."""
FAR_FROM_FARE = Intent(("Is the fare to Rome, Rome?", "Rome?"), ("italy?",))
"""1 / √5 with FARE."""
ELSEWHERE = Intent(("Rome?", "To Rome?"), ("Is it the Tiber?", "Do we swim in a river?"))


class BagOfWords(dict):
    """All other words are at right angles to the axes."""

    def __missing__(self, text):
        counts = [sum(word in axis for word in words(text)) for axis in AXES]
        return np.array([*counts, not any(counts)]) / (math.hypot(*counts) or 1)


@pytest.fixture
def vary(fake, monkeypatch):
    def vary(rows=(FARE, DOGS), intents=(), written=("",), entailments=lambda *_: (1, 0), **params):
        monkeypatch.setattr("refinery.ops._variants.topics.list_vocabulary", lambda _: [*chain(*AXES)])
        for module in ("_variants.intents", "_variants.variants"):
            monkeypatch.setattr(f"refinery.ops.{module}.read_intents", lambda: (*intents, ELSEWHERE))
        ctx = fake(lambda _, chat, sample: written[sample] if "fare" in str(chat) else "", vectors=BagOfWords())
        ctx.entailments = entailments
        keys = {"samples": len(written), "n": 1, "variants": 20, "cross_encoder": "nli"}
        return apply(reword, Rows("faq", rows), ctx=ctx, **keys | params)

    return vary


def list_made(outcomes, row, reason):
    return [each.example.question for each in outcomes if each.reason == reason and each.example.parents[0] == row.id]


def test_a_row_borrows_each_wording_of_its_intent_twice_unless_it_has_a_number(vary):
    outcomes = vary(intents=[PETS])
    assert Counter(list_made(outcomes, DOGS, "borrowed")) == dict.fromkeys([*PETS.wordings[:2], *PETS.headings], 2)
    assert not list_made(outcomes, FARE, "borrowed")
    assert [len(list_made(outcomes, row, "varied")) for row in (FARE, DOGS)] == [18, 10]
    assert list_made(outcomes, DOGS, "repeated").count(DOGS.question) == 2
    assert len({each.example.id for each in outcomes}) == len(outcomes) == 2 * 22
    assert outcomes == vary(intents=[PETS])


def test_borrowed_wordings_are_the_nearest_intents_and_about_half_of_the_variants(vary):
    borrowed = list_made(vary(intents=[NEARLY_PETS, PETS], variants=10), DOGS, "borrowed")
    assert borrowed == [*PETS.wordings[:2], *PETS.headings, "terrier?"]


@pytest.mark.parametrize(
    ("intents", "row", "wording", "is_borrowed"),
    [
        ([ONLY_PETS], DOGS, "kitten?", True),
        ([ONLY_PETS, PETS], DOGS, "kitten?", False),
        ([FAR_FROM_FARE], FARE, "italy?", False),
    ],
)
def test_an_intent_must_be_near_the_row_and_not_far_behind_its_nearest(vary, intents, row, wording, is_borrowed):
    assert (wording in list_made(vary(intents=intents), row, "borrowed")) == is_borrowed


@pytest.mark.parametrize(("forward", "back", "is_borrowed"), [(0.9, 0.9, True), (0.9, 0.1, False), (0.1, 0.9, False)])
def test_an_intent_must_ask_neither_more_nor_less(vary, forward, back, is_borrowed):
    entailed = {(DOGS.question, PETS.headings[0]): forward, (PETS.headings[0], DOGS.question): back}
    outcomes = vary(intents=[PETS], entailments=lambda *pair: (entailed.get(pair, 0), 0))
    assert bool(list_made(outcomes, DOGS, "borrowed")) == is_borrowed


def test_nothing_is_borrowed_unchecked(vary):
    assert not list_made(vary(intents=[PETS], cross_encoder=None), DOGS, "borrowed")


def test_a_cosine_of_one_borrows_nothing(vary):
    assert not list_made(vary(intents=[NEARLY_PETS], min_intent_cosine=1), DOGS, "borrowed")


@pytest.mark.parametrize(("answer", "is_borrowed"), [("It is 9.", False), (DOGS.answer, True)])
def test_no_intent_is_taken_that_asks_for_another_answer_too(vary, answer, is_borrowed):
    outcomes = vary([DOGS, replace(example("twin", "Pets permitted?"), answer=answer)], [PETS])
    assert bool(list_made(outcomes, DOGS, "borrowed")) == is_borrowed


@pytest.mark.parametrize(("fewest", "shared"), [(0, set()), (16, {"allowed", "permitted"})])
def test_a_word_that_two_rows_share_is_a_key_word_only_if_there_are_too_few_others(vary, monkeypatch, fewest, shared):
    monkeypatch.setattr("refinery.ops._variants.topics.FEWEST_WORDS", fewest)
    varied = list_made(vary([DOGS, example("rome", "Is Rome allowed?", "No.")]), DOGS, "varied")
    assert {*words(" ".join(varied))} & {*chain(*AXES)} == {"dogs", "pets", *shared}


def test_shared_words_fill_the_list_of_key_words_even_if_its_own_are_heavier(vary, monkeypatch):
    monkeypatch.setattr("refinery.ops._variants.topics.FEWEST_WORDS", 3)
    varied = list_made(vary([DOGS, example("rome", "Is Rome allowed?", "No.")]), DOGS, "varied")
    assert {*words(" ".join(varied))} & {*chain(*AXES)} == {"dogs", "pets", "allowed"}


def test_a_question_without_a_content_word_is_repeated(vary):
    why = example("why", "Why?", "No.")
    assert set(list_questions(vary([FARE, why]), why)) <= {"Why?", "why"}


def test_all_rows_put_their_own_key_words_into_the_same_sentences(vary):
    outcomes = vary()
    for row, own in ((FARE, {*AXES[0]}), (DOGS, {*AXES[1], *AXES[2]})):
        texts = [words(text) for text in list_made(outcomes, row, "varied")]
        frames = {" ".join("_" if word in own else word for word in text) for text in texts}
        assert frames == {"is it the _ _", "do we _ in a _"}
        assert own <= {*chain(*texts)}


def test_a_frame_keeps_the_words_that_many_intents_have():
    wordings = ("Can I bring my {}?", "{} please", "I bring 2 {}s", "Can I bring this?", "My {0} ate {0} with {0}")
    wordings += ("Can I bring my {} if I bring this?",)
    intents = [Intent((), tuple(each.format("z" * n) for each in wordings)) for n in range(3, 13)]
    assert list_frames(intents) == ["Can I bring my {} {}?"] * 10
    assert set(list_frames(intents[1:])) == {"Can I {} my {}?", "Can I {} {} this?"}


def test_a_variant_has_the_numbers_of_its_own_question(vary):
    numbered = example("dogs", "Are 2 dogs allowed?")
    outcomes = vary([FARE, numbered], [PETS])
    assert set(list_made(outcomes, numbered, "borrowed")) == {"2 hounds ok?"}
    assert [sum("2" in text for text in list_made(outcomes, row, "varied")) for row in (FARE, numbered)] == [0, 16]


def test_only_variants_have_their_answers_cut_and_a_whole_answer_is_not_unfinished(vary):
    rows = [example("fare", FARE.question, "It is 9 pounds."), example("dogs", DOGS.question, "Yes, all.")]
    outcomes = [each for each in vary(rows) if each.reason != "repeated"]
    found = {(each.reason == "varied", each.example.response, UNFINISHED in each.example.meta) for each in outcomes}
    whole = {(is_varied, row.answer, False) for row in rows for is_varied in (False, True)}
    assert found == {(True, "It is", True), *whole}


def test_an_opening_tells_its_answer_from_all_others():
    openings = {"The bus leaves at 9 daily.": "The bus leaves at", "The bus costs\n2 euros.": "The bus costs\n2"}
    openings |= {"The bus": "The bus", "No, not today.": "No, not", "": ""}
    assert find_openings([*openings, "No, not today."]) == openings


def test_no_variant_gives_the_held_out_wording_away(vary):
    outcomes = vary(written=["Is it the price price?"], hold_out=True, variants=60)
    assert list_questions(outcomes, FARE, "test") == ["Is it the price price?"]
    assert "Is it the cost cost?" in list_questions(outcomes, FARE)
    assert "Is it the price price?" not in list_questions(outcomes, FARE)


@pytest.mark.parametrize(("min_test_cosine", "asked"), [(0.7, "Is it dear?"), (0.8, "Tell me the price.")])
def test_a_shipped_wording_is_held_out_if_its_heading_is_near_enough(vary, min_test_cosine, asked):
    cheap = Intent(("Is the fare cheap?", "Rome?"), ("what is the fare", "Is it dear?", "Is it 5 pounds?"))
    outcomes = vary(intents=[cheap], written=["Tell me the price."], hold_out=True, min_test_cosine=min_test_cosine)
    assert list_questions(outcomes, FARE, "test") == [asked]
    assert {"Is it dear?", "Tell me the price."} - {*list_questions(outcomes, FARE)} == {asked}


def test_no_rows_give_no_rows(vary):
    assert vary([], hold_out=True) == []


def test_every_shipped_intent_has_two_headings_and_ten_wordings():
    intents = read_intents()
    assert len(intents) == 1760
    assert {(len(each.headings), len(set(each.wordings))) for each in intents} == {(2, 10)}
    assert all(text == text.strip() and "{" not in text for each in intents for text in each.headings + each.wordings)
