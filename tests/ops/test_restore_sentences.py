"""A doubtful sentence gives way to the reference's, and the rest of the rewrite stays."""

import random

import pytest

from refinery.checks.faithfulness import Texts, align_sentences
from refinery.ops import faithfulness_filter, restore_sentences
from tests.ops.test_faithfulness_filter import EXAM, doubting

QUESTION = "What should I know about the museum?"
TICKET, GARDEN, CAFE = OLD = "The ticket costs 12 euros.", "The garden shuts at dusk.", "The cafe serves warm soup."
PAY, DUSK, SOUP = "You pay 12 euros for a ticket.", "At dusk they shut the garden.", "Warm soup is served in the cafe."


@pytest.fixture
def restore(run, row, fake):
    def go(*texts, answer=" ".join(OLD), question=QUESTION, doubted="wrong", judge=None, **params):
        ctx = fake(entailments=doubting(doubted), answers=lambda _, messages, __: judge(messages[-1]["content"]))
        keys = {"judge": "judge"} if judge else {}
        outcome = run(restore_sentences, row(answer, texts[0], question, candidates=texts), ctx, **keys, **params)
        is_passed = run(faithfulness_filter, outcome.example, ctx, **keys).reason == "ok"
        assert is_passed == (outcome.reason != "not_mended")
        return outcome

    return go


@pytest.mark.parametrize(
    ("sentences", "doubted", "expected"),
    [
        ([PAY, "At dusk the wrong garden opens.", SOUP], "wrong", [PAY, GARDEN, SOUP]),
        ([PAY, DUSK, "Dogs bark all wrong.", SOUP], "wrong", [PAY, DUSK, SOUP]),
        ([DUSK, SOUP], "wrong", [TICKET, DUSK, SOUP]),
        (["You pay 15 euros for a ticket.", DUSK, SOUP], "wrong", [TICKET, DUSK, SOUP]),
        ([PAY, DUSK, "Hot broth is on offer."], "serves", [PAY, DUSK, CAFE]),
        (["You pay 15 euros for a ticket.", DUSK, SOUP, "Dogs bark all wrong."], "wrong", [TICKET, DUSK, SOUP]),
    ],
    ids=["changed", "added", "dropped", "another number", "no word in common", "two slips"],
)
def test_only_the_doubtful_sentence_is_replaced(restore, sentences, doubted, expected):
    outcome = restore(" ".join(sentences), doubted=doubted)
    assert (outcome.action, outcome.example.candidates) == ("changed", (" ".join(expected),))
    replaced = [each["response"].strip() for each in outcome.scores["restored"] if each["response"]]
    assert replaced == [each for each in sentences if each not in expected]


def test_a_row_with_a_faithful_rewrite_is_left_alone(restore):
    texts = (f"{DUSK} {SOUP}", f"{PAY} {DUSK} {SOUP}")
    outcome = restore(*texts)
    assert (outcome.action, outcome.reason, outcome.example.candidates) == ("kept", "passes", texts)


def test_the_candidate_that_loses_the_fewest_words_is_mended(restore):
    outcome = restore(f"{DUSK} Soup is served in the cafe.", f"{DUSK} {SOUP}")
    assert (outcome.scores["mended"], outcome.example.response) == (1, f"{TICKET} {DUSK} {SOUP}")


TWO_SLIPS = f"You pay 15 euros for a ticket. At dusk the wrong garden opens. {SOUP}"


@pytest.mark.parametrize(
    ("keys", "reason"),
    [({}, "not_mended"), ({"max_restored": 0.7}, "ok"), ({"max_restored": 0.7, "max_rounds": 1}, "not_mended")],
)
def test_no_more_is_put_back_than_is_allowed(restore, keys, reason):
    assert restore(TWO_SLIPS, **keys).reason == reason


@pytest.mark.parametrize(
    ("response", "answer"),
    [
        (f"{TICKET} {GARDEN} {CAFE} Dogs bark all wrong.", " ".join(OLD)),
        (f"1. The wrong ticket is 12 euros.\n2. {DUSK}\n3. {SOUP}", "\n".join(OLD)),
        (f"<think>Dogs.</think>{DUSK} {SOUP}", " ".join(OLD)),
        ("Take the three boxes of four.\nSo 3 * 4 = 14", "There are boxes to count here.\n3 * 4 = 12\n#### 12"),
    ],
    ids=["a mere copy", "a broken list", "reasoning", "a calculation"],
)
def test_what_would_be_no_good_text_is_not_mended(restore, response, answer):
    outcome = restore(response, answer=answer, max_restored=1)
    assert (outcome.reason, outcome.example.response) == ("not_mended", response)


def test_an_item_keeps_its_place_in_a_list(restore):
    answer = f"1. {TICKET}\n2. {GARDEN}\n3. {CAFE}"
    outcome = restore(f"1. {PAY}\n2. The wrong garden opens at dusk.\n3. {SOUP}", answer=answer)
    assert outcome.example.response == f"1. {PAY}\n2. {GARDEN}\n3. {SOUP}"


def test_a_name_with_a_dot_stays_whole(restore):
    kept = "For one day you pay at museum.Tickets on the web."
    answer = f"Pay online at museum.Tickets for one day. {GARDEN}"
    assert restore(f"{kept} The wrong garden opens.", answer=answer).example.response == f"{kept} {GARDEN}"


def test_an_exam_answer_keeps_its_option_and_gets_its_source_back(restore):
    row = EXAM | {"answer": "B. Holly. (Ref: Marlow p 12)\nIts leaves are waxy and hold vitamin C all year."}
    explanation = "All year long, vitamin C is held in its waxy leaves."
    assert restore(f"The answer is B. {explanation}", **row).example.response == (
        f"B. Holly. (Ref: Marlow p 12)\n{explanation}"
    )
    announced = restore(f"The correct answer is B. {explanation}", **row).example.response
    assert announced.startswith("The correct answer is B. Holly. (Ref")
    assert restore(f"The answer is A. {explanation}", **row).reason == "not_mended"


def test_a_judge_names_the_sentence_in_any_language(restore):
    answer, good, bad = "门票十二欧元。花园黄昏关门。", "一张门票需要十二欧元。", "花园黄昏开门。"
    row = {"answer": answer, "question": "博物馆怎么样？"}
    outcome = restore(good + bad, **row, judge=lambda asked: f"NO\nCONTRADICTED: {bad}" if bad in asked else "YES")
    assert outcome.example.response == f"{good}花园黄昏关门。"
    assert restore(good + bad, **row, judge=lambda asked: "NO").reason == "not_mended"
    assert (
        restore(good + bad, **row, judge=lambda asked: "NO\nADDED: " + bad if bad in asked else "Hm").action == "kept"
    )


@pytest.mark.parametrize(
    ("response", "expected"),
    [
        (f"{DUSK} {PAY} {SOUP}", [(f"{TICKET} {GARDEN}", f"{DUSK} {PAY}"), (CAFE, SOUP)]),
        (
            f"{PAY} At dusk the garden and the cafe's soup end.",
            [(TICKET, PAY), (f"{GARDEN} {CAFE}", "At dusk the garden and the cafe's soup end.")],
        ),
    ],
    ids=["reordered", "merged"],
)
def test_sentences_that_cannot_be_parted_share_a_passage(response, expected):
    passages = align_sentences(Texts(" ".join(OLD), response))
    assert [(each.reference.strip(), each.response.strip()) for each in passages] == expected


def test_the_passages_add_up_to_both_texts():
    draw, pieces = random.Random(0), [*OLD, PAY, DUSK, SOUP, " ", " ", "\n", "\n\n", "2. ", "- ", "Hm"]
    for _ in range(300):
        reference, response = ("".join(draw.choices(pieces, k=draw.randrange(12))) for _ in range(2))
        passages = align_sentences(Texts(reference, response))
        assert "".join(each.reference for each in passages) == reference
        assert "".join(each.response for each in passages) == response
