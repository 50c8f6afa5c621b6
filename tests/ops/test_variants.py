"""The rule-made variants of `reword`, with an encoder whose cosines can be worked out by hand."""

import asyncio
import math
from dataclasses import replace
from itertools import chain

import numpy as np
import pytest

from refinery.checks.words import words
from refinery.ops import _variants, reword
from refinery.ops._openings import find_openings
from refinery.ops._topics import Topics
from refinery.records import UNFINISHED
from tests.ops.tables import Rows, apply, example
from tests.ops.test_aims import DOGS, FARE, list_questions

AXES = [("fare", "price", "cost"), ("dogs", "pets"), ("allowed", "permitted"), ("rome",), ("leash", "collar")]
OF_FARE, OF_DOGS = {*AXES[0]}, {*AXES[1], *AXES[2]}


class BagOfWords(dict):
    """Synonyms share an axis, and all else is at right angles to them."""

    def __missing__(self, text):
        counts = [sum(word in axis for word in words(text)) for axis in AXES]
        return np.array([*counts, not any(counts)]) / (math.hypot(*counts) or 1)


@pytest.fixture(autouse=True)
def vocabulary(monkeypatch):
    monkeypatch.setattr("refinery.ops._topics.list_vocabulary", lambda _: [*chain(*AXES)])


@pytest.fixture
def only(monkeypatch):
    """Return a function that leaves nothing to chance but the shares that it is given, and sets the frames."""

    def set_shares(*frames, **shares):
        for name in ("swapped", "file_frames", "two_words", "distracted", "casual"):
            monkeypatch.setattr(_variants, f"{name.upper()}_SHARE", shares.get(name, 0))
        monkeypatch.setattr(_variants, "FRAMES", frames or _variants.FRAMES)

    return set_shares


def vary(fake, rows=(FARE, DOGS), written="", **params):
    ctx = fake(lambda _, chat, sample: written if "fare" in str(chat) else "", vectors=BagOfWords())
    outcomes = apply(reword, Rows("faq", rows), ctx=ctx, samples=1, n=1, variants=20, **params)
    varied = [each.example for each in outcomes if each.reason == "varied"]
    return outcomes, [{each.question for each in varied if each.parents[0] == row.id} for row in rows]


def test_every_row_gets_as_many_variants_and_the_same_ones_again(fake):
    outcomes, varied = vary(fake)
    assert list(map(len, varied)) == [20, 20] and len({each.example.id for each in outcomes}) == 2 * 22
    assert outcomes == vary(fake)[0]


def test_words_give_way_to_their_neighbours(fake, only):
    only("Any {}?", swapped=1)
    _, (fare, dogs) = vary(fake)
    assert {text for text in fare if "Any" not in text} == {"What is the price?", "What is the cost?"}
    assert "Are pets permitted?" in dogs and DOGS.question not in dogs


def test_a_frame_goes_to_every_row_even_if_it_has_the_words_of_one(fake, only):
    only("Are dogs allowed for {}?")
    _, varied = vary(fake)
    assert [{words(text)[-1] for text in texts} for texts in varied] == [OF_FARE, OF_DOGS]


@pytest.mark.parametrize(
    ("shares", "wanted"),
    [
        ({}, "Any price?"),
        ({"casual": 1}, "any price"),
        ({"two_words": 1}, "Any price fare?"),
        ({"file_frames": 1}, "Are price fare?"),
    ],
)
def test_the_forms_of_a_frame(fake, only, shares, wanted):
    only("Any {}?", **shares)
    _, (fare, _) = vary(fake)
    assert wanted in fare and ("Any price?" in fare) == (not shares)


def test_braces_in_a_question_stay_text(fake, only):
    only("Any {}?", file_frames=1)
    _, (_, dogs) = vary(fake, [example("fare", "Is {0.x} the fare?"), DOGS])
    assert dogs and not any("{}" in text for text in dogs)
    _, (_, dogs) = vary(fake, [example("fare", "Is {x} the fare?"), DOGS])
    assert "Is {x} the pets?" in dogs


def test_key_words_come_from_the_answer_too_and_a_generic_one_counts_least(fake):
    rows = [FARE, example("dogs", DOGS.question, "On a leash.")]

    async def weigh(generic):
        topics = await Topics.embed(rows, "any", fake(vectors=BagOfWords()))
        return await topics.weigh_key_words(1, BagOfWords()[generic][None])

    weights = asyncio.run(weigh("permitted"))
    assert set(weights) == {*OF_DOGS, "leash", "collar"}
    assert weights["dogs"] / weights["pets"] == pytest.approx(math.exp(0.15 / 0.12))
    assert weights["leash"] / weights["collar"] == pytest.approx(math.exp(0.2 / 0.12))
    assert weights["permitted"] / weights["pets"] == pytest.approx(math.exp(-0.25 / 0.12))


def test_a_variant_gets_a_word_of_the_file_only_while_it_still_asks_for_its_own_row(fake, only, monkeypatch):
    only("Any {}?", distracted=1, two_words=0.5)
    monkeypatch.setattr(_variants, "DISTRACTIONS", ["{text} with {word}{mark}"])
    _, (_, dogs) = vary(fake)
    cosines = np.array([[BagOfWords()[text] @ BagOfWords()[row.question] for row in (DOGS, FARE)] for text in dogs])
    assert all(" with " in text for text in dogs) and (cosines[:, 0] > cosines[:, 1]).all() and cosines[:, 1].any()


def test_a_question_without_content_words_is_repeated(fake, monkeypatch):
    monkeypatch.setattr("refinery.ops._topics.list_vocabulary", lambda _: [])
    bare = example("bare", "Who is he?", "Al.")
    outcomes, (fare, of_bare) = vary(fake, [FARE, bare])
    assert fare and len(list_questions(outcomes, bare)) == 21
    assert all("who is he" in text.lower() for text in of_bare)


def test_only_variants_have_their_answers_cut_and_a_whole_answer_is_not_unfinished(fake):
    rows = [example("fare", FARE.question, "It is 9 pounds."), example("dogs", DOGS.question, "Yes, all.")]
    outcomes, _ = vary(fake, rows)
    found = {(each.reason == "varied", each.example.response, UNFINISHED in each.example.meta) for each in outcomes}
    whole = {(is_varied, row.answer, False) for row in rows for is_varied in (False, True)}
    assert found == {(True, "It is", True), *whole}


def test_an_opening_tells_its_answer_from_all_others():
    openings = {"The bus leaves at 9 daily.": "The bus leaves at", "The bus costs\n2 euros.": "The bus costs\n2"}
    openings |= {"The bus": "The bus", "No, not today.": "No, not", "": ""}
    assert find_openings([*openings, "No, not today."]) == openings


@pytest.mark.parametrize(("answer", "has_variants"), [("It is 9.", False), (FARE.answer, True)])
def test_a_variant_must_be_nearer_to_its_row_than_to_another_answer(fake, answer, has_variants):
    twin = replace(example("twin", "Tell me the cost."), answer=answer)
    assert bool(vary(fake, [FARE, twin])[1][0]) == has_variants


@pytest.mark.parametrize("share", ["swapped", "file_frames", "distracted"])
def test_a_variant_has_the_numbers_of_its_own_question(fake, only, share):
    only(**{share: 1})
    _, (fare, dogs) = vary(fake, [FARE, example("dogs", "Are 2 dogs allowed?")])
    assert fare and len(dogs) > 3 and all("2" in text for text in dogs) and not any("2" in text for text in fare)


@pytest.mark.parametrize(("frame", "shares"), [("Any {}?", {"swapped": 1}), ("What is the {} now?", {})])
def test_no_variant_gives_the_held_out_wording_away(fake, only, frame, shares):
    only(frame, **shares)
    outcomes, (fare, _) = vary(fake, written="What is the price?", hold_out=True)
    assert list_questions(outcomes, FARE, "test") == ["What is the price?"]
    assert any("is the cost" in text for text in fare) and not any("is the price" in text for text in fare)


@pytest.mark.parametrize(
    ("written", "asked"),
    [
        (["Tell me the Fare.", "What is the price?"], "Tell me the cost."),
        (["Tell me the Fare.", "What is the price?", "What is the cost?"], "Tell me the Fare."),
    ],
)
def test_a_test_gets_a_key_word_that_its_row_is_not_trained_with_if_there_is_one(fake, written, asked):
    ctx = fake(lambda _, chat, sample: written[sample] if "fare" in str(chat) else "", vectors=BagOfWords())
    plain, swapped = (
        apply(reword, Rows("faq", [FARE, DOGS]), ctx=ctx, samples=len(written), hold_out=True, swap_key_word=swap)
        for swap in (False, True)
    )
    assert [list_questions(each, FARE, "test") for each in (plain, swapped)] == [written[:1], [asked]]
    assert list_questions(plain, FARE) == list_questions(swapped, FARE)
