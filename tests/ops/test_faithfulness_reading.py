"""What the rules decide, what they hand to the reader, and what the cross-encoders are asked."""

import asyncio

import numpy as np
import pytest

from refinery.checks import agrees
from refinery.checks.faithfulness import KNOWN_SOLUTIONS
from refinery.checks.faithfulness.check import TEXTS_AT_ONCE
from refinery.checks.worked.equations import find_false_equation
from refinery.errors import UserError
from refinery.models.local.entailment import ACROSS_LANGUAGES, DEFAULT, LARGE, MULTILINGUAL
from refinery.ops import faithfulness_filter

QUESTION = "How do I give the skis back?"
NAMES = {DEFAULT: "first", LARGE: "second", MULTILINGUAL: "multilingual", ACROSS_LANGUAGES: "across"}


@pytest.fixture
def check(run, row, fake):
    """`read(model, premise, hypothesis)` gives the entailment. `check.asked` lists the same three."""

    def go(answer, response, read=lambda *_: 0.99, verdict=None, question=QUESTION, **keys):
        go.ctx, go.asked = fake(answers=lambda *_: verdict), []

        async def entail(name, pairs):
            asked = [(NAMES.get(name, name), *pair) for pair in pairs]
            go.asked += asked
            return np.array([[read(*each), 0.0] for each in asked])

        go.ctx.entail = entail
        return run(faithfulness_filter, row(answer, response, question), go.ctx, **keys)

    return go


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        ("https://example.org/skis", "https://example.org/ski", "changed_address"),
        ("hire@example.org", "our desk", "changed_address"),
        ("our desk", "www.example.org", "changed_address"),
        ("{shop_name}", "{shopname}", "changed_placeholder"),
        ("{{shop}}", "{shop}", "changed_placeholder"),
        ("the 12 shops", "the 21 shops", "new_number"),
        ("the €12 desk", "the €15 counter", "new_number"),
    ],
)
def test_what_is_certain_is_rejected_unread(check, old, new, reason):
    answer = f"You can ask at {old} for that."
    assert check(answer, f"For that, ask at {new}.", verdict="YES", judge="judge").reason == reason
    assert not check.ctx.requests
    assert check(answer, f"For that, ask at {old}.").reason == "ok"


def test_an_address_may_go_or_come_as_claims_may_but_not_change(check):
    answer, other = "Bring them to the hut, or see www.example.org/a for more.", "See www.example.org/b for the hut."
    assert check(answer, "Bring them to the hut.", allow=["dropped"]).reason == "ok"
    assert check("Bring them to the hut.", answer, allow=["added"]).reason == "ok"
    assert check(answer, other, allow=["added", "dropped"]).reason == "changed_address"


DAYS, WEEKS = "You have 14 days to return the skis.", "The skis must be back in two weeks."


@pytest.mark.parametrize(("second", "reason"), [(0.95, "ok"), (0.7, "new_number")])
def test_a_doubted_sentence_must_convince_both_models(check, second, reason):
    assert check(DAYS, WEEKS, lambda model, *_: second if model == "second" else 0.99).reason == reason


def test_a_doubt_goes_to_the_judge_and_stands_where_nothing_reads(check):
    assert check(DAYS, WEEKS, verdict="YES", judge="judge").reason == "ok"
    request = check.ctx.requests[0]["messages"][0]["content"]
    assert "the number 2 in the response" in request and "the number 14 in the reference" in request
    assert check(DAYS, WEEKS, cross_encoder=None).reason == "new_number"


HUT, REWORDED = "You leave the skis at the hut.", "The skis are to be left at the hut."


@pytest.mark.parametrize(
    ("first", "second", "reason", "entailment", "readers"),
    [
        (0.99, 0.1, "ok", 0.99, {"first"}),
        (0.95, 0.7, "ok", 0.7, {"first", "second"}),
        (0.7, 0.95, "ok", 0.7, {"first", "second"}),
        (0.95, 0.2, "not_entailed", 0.2, {"first", "second"}),
        (0.2, 0.99, "not_entailed", 0.2, {"first"}),
    ],
)
def test_the_second_model_reads_what_the_first_leaves_open(check, first, second, reason, entailment, readers):
    outcome = check(HUT, REWORDED, lambda model, *_: first if model == "first" else second)
    assert (outcome.reason, outcome.scores["entailment"]) == (reason, [entailment])
    assert {model for model, *_ in check.asked} == readers


def test_a_named_cross_encoder_reads_alone(check):
    check(HUT, REWORDED, lambda *_: 0.8, cross_encoder="mine")
    assert {model for model, *_ in check.asked} == {"mine"}


def test_reading_stops_at_the_most_doubtful_sentence_if_it_fails(check):
    outcome = check(HUT, f"{REWORDED} Wax is free of charge.", lambda _, __, said: 0.1 if "Wax" in said else 0.8)
    assert outcome.scores["doubts"][0]["sentence"] == "Wax is free of charge."
    assert [said for _, _, said in check.asked[3:]] == ["Wax is free of charge."]


@pytest.mark.parametrize(
    ("response", "statements"),
    [
        ("Yes. The hut takes them back.", ["Yes. The hut takes them back."]),
        ("## Returns\nThe hut takes them back.", ["Returns The hut takes them back."]),
        ("Bring along:\n- both poles\n- your pass", ["Bring along: both poles", "Bring along: your pass"]),
        ("Here it is:\n\nThe hut takes them back.", ["Here it is:", "The hut takes them back."]),
        ("| Place | Open |\n|---|---|\n| hut | daily |", ["Place: hut; Open: daily"]),
    ],
)
def test_a_statement_is_read_with_its_context(check, response, statements):
    check(HUT, response, allow=["dropped"])
    assert [said for _, _, said in check.asked if said != HUT][: len(statements)] == statements


def test_a_premise_has_the_sentences_that_were_merged_and_then_their_neighbours(check):
    sentences = ["The hut opens at dawn.", "Dogs may come along too.", "The warden checks each binding."]
    merged = "The warden checks each binding when the hut opens at dawn."
    check(" ".join(sentences), merged, lambda *_: 0.1, allow=["dropped"])
    nearest, wider = (premise for _, premise, _ in check.asked)
    assert (nearest, wider) == (f"{sentences[0]} {sentences[2]}", " ".join([QUESTION, *sentences]))


ENGLISH = "The hut shuts at 6 pm. Please leave the skis in the rack by the door."
GERMAN = "Die Hütte schließt um 18 Uhr. Bitte stellen Sie die Skier in den Ständer an der Tür."


def test_a_translation_is_read_both_ways_sentence_by_sentence(check):
    assert check(ENGLISH, GERMAN, translation=True).reason == "ok"
    shuts, schliesst = "The hut shuts at 18:00.", "Die Hütte schließt um 18 Uhr."
    assert {("across", shuts, schliesst), ("across", schliesst, shuts)} < set(check.asked)
    assert len(check.asked) == 4


def test_a_sentence_that_is_not_translated_is_rejected_but_a_title_may_stay(check):
    half = "Die Hütte schließt um 18 Uhr. Please leave the skis in the rack by the door."
    assert check(ENGLISH, half, translation=True).reason == "untranslated"
    title = "Guide to the Upper Slopes\n"
    assert check(title + ENGLISH, title + GERMAN, translation=True).reason == "ok"


def test_a_translated_calculation_is_read_too(check):
    answer, response = "She hires 2 * 3 = 6 skis.\n#### 6", "Sie verliert 2 * 3 = 6 Skier.\n#### 6"
    assert check(answer, response, lambda *_: 0.1, translation=True).reason == "not_entailed"


def test_rows_in_another_language_go_to_the_multilingual_model(check):
    row = GERMAN, "Um 18 Uhr ist die Hütte zu. Die Skier gehören in den Ständer an der Tür."
    assert check(*row, question="Wohin mit den Skiern?").reason == "ok"
    assert {model for model, *_ in check.asked} == {"multilingual"}


def test_few_texts_are_read_at_once_so_that_rows_finish_one_after_another(row, fake):
    ctx, reading, most = fake(), set(), [0]

    async def entail(name, pairs):
        reading.add(pairs[0])
        most[0] = max(most[0], len(reading))
        await asyncio.sleep(0)
        reading.remove(pairs[0])
        return np.array([[0.99, 0.0]] * len(pairs))

    ctx.entail, params = entail, faithfulness_filter.Params()
    rows = [row(f"You leave the skis at hut {n}.", f"The skis are to be left at hut {n}.") for n in range(40)]
    outcomes = asyncio.run(ctx.map(lambda each: faithfulness_filter.apply(each, params, ctx), rows))
    assert {each.reason for each in outcomes} == {"ok"} and most == [TEXTS_AT_ONCE]


# ---- what only a judge can check


@pytest.mark.parametrize("keys", [{"instruction": "Be brief."}, {"worked": "number", "guided": True}])
@pytest.mark.parametrize("judge", [None, "judge"])
def test_without_a_judge_that_passes_its_trial_the_run_stops_before_it_starts(check, fake, keys, judge):
    answer, response = "It is 2 * 3 = 6 skis.\n#### 6", "That makes 3 * 2 = 6 skis.\n#### 6"
    assert check(answer, response, verdict="YES", judge=judge, **keys).reason == "unchecked"
    assert check(answer, response, verdict="YES", judge=judge, unchecked="pass", **keys).reason == "ok"
    ctx = fake(answers=lambda *_: "YES")
    ctx.step = "faithful"
    with pytest.raises(UserError, match=r"--set graph\.faithful\.unchecked=pass") as refusal:
        asyncio.run(faithfulness_filter.check_before(faithfulness_filter.Params(judge=judge, **keys), ctx))
    assert ("got 10 of 20" if judge else "none is named") in str(refusal.value)


def test_every_known_solution_has_the_right_result_and_true_equations():
    for texts, _ in KNOWN_SOLUTIONS:
        assert agrees("number", texts.response, texts.reference)
        assert find_false_equation(texts.response, texts.question) is None
