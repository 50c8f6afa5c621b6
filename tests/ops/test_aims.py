"""reword, off_topic and imitate, with scripted answers and vectors at known angles."""

import math
from dataclasses import replace
from itertools import chain

import numpy as np
import pytest

from refinery.checks.words import words
from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.ops import imitate, off_topic, reword
from refinery.ops._openings import find_openings
from refinery.records import UNFINISHED
from tests.ops.tables import Rows, apply, example

FARE, DOGS = example("fare", "What is the fare?"), example("dogs", "Are dogs allowed?")
DEGREES = {
    FARE.question: 0,
    DOGS.question: 90,
    "what is the fare": 0,
    "Is the fare 5 pounds?": 0,
    "Where is Rome?": -70,
    "What do dogs pay?": 50,
    "Tell me the price.": 10,
    "Tell me the price now.": -50,
    "What is the cost?": 5,
    "": 0,
}
VECTORS = {text: [math.cos(math.radians(each)), math.sin(math.radians(each))] for text, each in DEGREES.items()}
WRITTEN = [*list(DEGREES)[2:-2], 'Here it is:\n1. "What is the cost?"', Reply("What", "length", 1, 1)]


def reword_fare(fake, rows=(FARE, DOGS), otherwise=DOGS.question, **params):
    ctx = fake(lambda _, chat, sample: WRITTEN[sample] if "fare" in str(chat) else otherwise, vectors=VECTORS)
    return apply(reword, Rows("faq", rows), ctx=ctx, samples=len(WRITTEN), n=4, **params), ctx


def list_questions(outcomes, row, split="train"):
    made = (each.example for each in outcomes if each.example.answer == row.answer and each.action == "created")
    return [each.question for each in made if each.split == split]


def test_each_check_refuses_its_wording_and_every_fact_gets_as_many_rows(fake):
    outcomes, _ = reword_fare(fake)
    reasons = ["same_words", "other_numbers", "below_threshold", "other_question", "cut_off"]
    assert outcomes[0].scores == {"usable": 3, "refused": dict.fromkeys(reasons, 1)}
    assert set(list_questions(outcomes, FARE)) == {*list(DEGREES)[6:9], "fare"}
    assert list_questions(outcomes, DOGS) == ["dogs allowed", DOGS.question] * 2
    assert outcomes[5].reason == "no_wording"


def test_a_wording_may_be_nearer_to_another_question_with_the_same_answer(fake):
    outcomes, _ = reword_fare(fake, [FARE, replace(DOGS, answer=FARE.answer)])
    assert "other_question" not in outcomes[0].scores["refused"]


def test_the_test_has_the_most_different_faithful_wording_and_training_nothing_like_it(fake):
    outcomes, _ = reword_fare(fake, hold_out=True)
    assert list_questions(outcomes, FARE, "test") == ["Tell me the price."]
    assert not any("price" in each for each in list_questions(outcomes, FARE))


def test_nothing_is_held_out_if_most_rows_lack_a_wording(fake):
    outcomes, _ = reword_fare(fake, [FARE, DOGS, replace(DOGS, id="again")], hold_out=True)
    assert {each.example.split for each in outcomes} == {"train"}


def test_a_row_whose_requests_fail_is_still_learnt_and_tried_again(fake):
    outcomes, _ = reword_fare(fake, otherwise=RowError("server_error", transient=True))
    assert (outcomes[5].action, outcomes[5].reason, outcomes[5].transient) == ("kept", "server_error", True)


def test_the_system_prompt_stays_in_the_rows_alone_and_a_dialogue_is_not_reworded(fake):
    system = replace(FARE, prompt=[{"role": "system", "content": "Be a clerk."}, *FARE.prompt])
    dialogue = replace(DOGS, prompt=[*DOGS.prompt, {"role": "assistant", "content": "Pardon?"}, *DOGS.prompt])
    outcomes, ctx = reword_fare(fake, [system, dialogue], guided=True)
    assert [[turn["role"] for turn in each["messages"]] for each in ctx.requests] == [["user", "assistant"]] * 8
    assert outcomes[1].example.prompt[0] == system.prompt[0] and outcomes[5].reason == "not_a_question"


AXES = [("fare", "price", "cost"), ("dogs", "pets"), ("allowed", "permitted"), ("rome",)]


class BagOfWords(dict):
    """Synonyms share an axis, and all else is at right angles to them."""

    def __missing__(self, text):
        counts = [sum(word in axis for word in words(text)) for axis in AXES]
        return np.array([*counts, not any(counts)]) / (math.hypot(*counts) or 1)


def vary(fake, monkeypatch, rows=(FARE, DOGS), written="", distracted=0, **params):
    monkeypatch.setattr("refinery.ops._variants.DISTRACTED_SHARE", distracted)
    monkeypatch.setattr("refinery.ops._variants.list_vocabulary", lambda _: [*chain(*AXES)])
    ctx = fake(lambda _, chat, sample: written if "fare" in str(chat) else "", vectors=BagOfWords())
    outcomes = apply(reword, Rows("faq", rows), ctx=ctx, samples=1, n=1, variants=20, **params)
    varied = [each.example for each in outcomes if each.reason == "varied"]
    return outcomes, [{each.question for each in varied if each.parents[0] == row.id} for row in rows]


def test_variants_swap_near_words_and_borrow_other_questions(fake, monkeypatch):
    outcomes, (fare, dogs) = vary(fake, monkeypatch)
    assert {"What is the price?", "What is the cost?", "Are fare?"} <= fare
    assert {"Are pets permitted?", "What is the dogs?"} <= dogs
    assert not {word for text in fare for word in words(text)} & {"dogs", "pets", "allowed", "permitted", "rome"}
    assert len({each.example.id for each in outcomes}) == len(outcomes) == 2 * 22
    assert outcomes == vary(fake, monkeypatch)[0]


def test_variants_state_a_wish_with_the_words_that_are_near_their_row_alone(fake, monkeypatch):
    monkeypatch.setattr("refinery.ops._variants.STATEMENTS", ["I want {} {}."])
    _, varied = vary(fake, monkeypatch)
    fare, dogs = ({word for text in texts if "I want" in text for word in words(text)[2:]} for texts in varied)
    assert fare == {"fare", "price", "cost"} and {"pets", "permitted"} <= dogs and not dogs & fare


def test_a_variant_gets_another_rows_word_only_while_it_still_asks_for_its_own(fake, monkeypatch):
    _, (fare, dogs) = vary(fake, monkeypatch, distracted=1)
    for texts, own, other in ((fare, FARE, DOGS), (dogs, DOGS, FARE)):
        cosines = np.array(
            [[BagOfWords()[text] @ BagOfWords()[row.question] for row in (own, other)] for text in texts]
        )
        assert (cosines[:, 0] > cosines[:, 1]).all() and cosines[:, 1].any()


def test_only_variants_have_their_answers_cut_and_a_whole_answer_is_not_unfinished(fake, monkeypatch):
    rows = [example("fare", FARE.question, "It is 9 pounds."), example("dogs", DOGS.question, "Yes, all.")]
    outcomes, _ = vary(fake, monkeypatch, rows)
    found = {(each.reason == "varied", each.example.response, UNFINISHED in each.example.meta) for each in outcomes}
    whole = {(is_varied, row.answer, False) for row in rows for is_varied in (False, True)}
    assert found == {(True, "It is", True), *whole}


def test_an_opening_tells_its_answer_from_all_others():
    openings = {"The bus leaves at 9 daily.": "The bus leaves at", "The bus costs\n2 euros.": "The bus costs\n2"}
    openings |= {"The bus": "The bus", "No, not today.": "No, not", "": ""}
    assert find_openings([*openings, "No, not today."]) == openings


@pytest.mark.parametrize(("answer", "has_variants"), [("It is 9.", False), (FARE.answer, True)])
def test_a_variant_must_be_nearer_to_its_row_than_to_another_answer(fake, monkeypatch, answer, has_variants):
    twin = replace(example("twin", "Tell me the cost."), answer=answer)
    assert bool(vary(fake, monkeypatch, [FARE, twin])[1][0]) == has_variants


@pytest.mark.parametrize("distracted", [0, 1])
def test_a_variant_has_the_numbers_of_its_own_question(fake, monkeypatch, distracted):
    _, (fare, dogs) = vary(fake, monkeypatch, [FARE, example("dogs", "Are 2 dogs allowed?")], distracted=distracted)
    assert fare and dogs and all("2" in text for text in dogs) and not any("2" in text for text in fare)


def test_no_variant_gives_the_held_out_wording_away(fake, monkeypatch):
    outcomes, (fare, _) = vary(fake, monkeypatch, written="What is the price?", hold_out=True)
    assert list_questions(outcomes, FARE, "test") == ["What is the price?"]
    assert "What is the cost?" in fare and "What is the price?" not in fare


def test_no_distractor_turns_a_variant_into_the_held_out_wording(fake, monkeypatch):
    monkeypatch.setattr("refinery.ops._variants.DISTRACTIONS", ["{text} for us then{mark}"])
    test = "What is the price for us then?"
    outcomes, (fare, _) = vary(fake, monkeypatch, written=test, distracted=1, hold_out=True)
    assert list_questions(outcomes, FARE, "test") == [test]
    assert "What is the price?" in fare and test not in fare and any("for us then" in text for text in fare)


@pytest.mark.parametrize(
    ("written", "asked"),
    [
        (["Tell me the Fare.", "What is the price?"], "Tell me the cost."),
        (["Tell me the Fare.", "What is the price?", "What is the cost?"], "Tell me the Fare."),
    ],
)
def test_a_test_gets_a_key_word_that_its_row_is_not_trained_with_if_there_is_one(fake, monkeypatch, written, asked):
    monkeypatch.setattr("refinery.ops._variants.list_vocabulary", lambda _: [*chain(*AXES)])
    ctx = fake(lambda _, chat, sample: written[sample] if "fare" in str(chat) else "", vectors=BagOfWords())
    plain, swapped = (
        apply(reword, Rows("faq", [FARE, DOGS]), ctx=ctx, samples=len(written), hold_out=True, swap_key_word=swap)
        for swap in (False, True)
    )
    assert [list_questions(each, FARE, "test") for each in (plain, swapped)] == [written[:1], [asked]]
    assert list_questions(plain, FARE) == list_questions(swapped, FARE)


def test_off_topic_keeps_what_no_answered_question_is_near(fake):
    prompts = Rows("general", [example("rome", "Where is Rome?"), example("cost", "What is the cost?")])
    rows = Rows("faq", [FARE, example("declined", "Where is Rome?", "Nur Fragen zur Fähre, bitte!")])
    outcomes = apply(off_topic, prompts, rows, ctx=fake(vectors=VECTORS), replies=["Nur Fragen zur Fähre."])
    (kept,) = [each for each in outcomes if each.example]
    assert (kept.example_id, kept.example.response) == ("rome", "Nur Fragen zur Fähre.")
    assert kept.scores["cosine"] == pytest.approx(math.cos(math.radians(70)), abs=1e-5)


CALL = '{"name": "look", "arguments": {}}'


ARR, PLAIN = {"words": ["arr"]}, "It is Paris."


@pytest.mark.parametrize(
    ("manner", "plain", "imitated", "reason", "refused", "response"),
    [
        (ARR, PLAIN, " it be Paris.", "imitated", None, "Arr, it be Paris."),
        (ARR, PLAIN, Reply(" Paris, a", "length", 1, 1), "imitated", None, "Arr, Paris, a"),
        (ARR, PLAIN, " bamboo.", "dressed", "other_content", "Arr, it is Paris."),
        (ARR, PLAIN, " Paris, since 1900.", "dressed", "other_content", "Arr, it is Paris."),
        (ARR, "```\nParis\n```", " Paris.", "dressed", "other_content", "Arr,\n```\nParis\n```"),
        (ARR, "Paris.", " Paris" * 9, "dressed", "loops", "Arr, Paris."),
        (ARR, PLAIN, " a good day to ye, Paris.", "dressed", "copied_example", "Arr, it is Paris."),
        ({"case": "upper"}, PLAIN, "Paris.", "dressed", "other_manner", "IT IS PARIS."),
        ({"emoji": True}, PLAIN, "Paris.", "other_manner", "other_manner", None),
        ({}, PLAIN, "Bamboo.", "other_content", "other_content", None),
        (ARR, CALL, "", "call", None, CALL),
    ],
)
def test_imitate(fake, row, run, manner, plain, imitated, reason, refused, response):
    class AboutParis(dict):
        def __missing__(self, text):
            return [1, 0] if "Paris" in text else [0, 1]

    ctx = fake(lambda _, chat, __: imitated if "good day" in str(chat) else plain, vectors=AboutParis())
    ctx.seed = 0
    outcome = run(imitate, row(meta={"tools": []}), ctx, examples=[["Hi", "Arr, a good day to ye."]], manner=manner)
    made = outcome.example
    assert (outcome.reason, outcome.scores["refused"], made and made.response) == (reason, refused, response)
    assert not made or (made.prompt, made.meta["response_unfinished"]) == (row().prompt, isinstance(imitated, Reply))
