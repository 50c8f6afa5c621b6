"""reword, off_topic and imitate, with scripted answers and vectors at known angles."""

import math
from dataclasses import replace

import pytest

from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.ops import imitate, off_topic, reword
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


def test_statements_are_refused_on_request_unless_the_question_is_one(fake):
    outcomes, _ = reword_fare(fake, questions_only=True, fill=False)
    assert list_questions(outcomes, FARE) == ["What is the cost?"]
    assert outcomes[0].scores["refused"]["statement"] == 2
    bare = replace(FARE, prompt=[{"role": "user", "content": "what is the fare"}])
    outcomes, _ = reword_fare(fake, [bare, DOGS], questions_only=True, fill=False)
    assert "Tell me the price." in list_questions(outcomes, FARE)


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
