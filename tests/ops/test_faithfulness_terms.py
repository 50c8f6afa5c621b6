"""What a purpose asks of the faithfulness check: layout, places, leeway, and a judge that reads every row."""

import asyncio
from functools import cache

import pytest

from refinery.checks.faithfulness import KNOWN_PAIRS, MIN_JUDGE_RIGHT, Faithfulness, check_text
from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.models.local.entailment import EntailmentModel
from refinery.ops import faithfulness_filter, rewrite
from refinery.text.courtesy import strip_courtesies

SURE, UNSURE, OPPOSED = (0.99, 0.0), (0.1, 0.0), (0.0, 0.95)
PARTS = ["lists", "tables", "code", "closing_line"]
STEPS = "1. Drain the tank.\n2. Loosen the pump.\n3. Lift the lid."
TABLE = "| Hut | Beds | Stove |\n|---|---|---|\n| Alder | 4 | yes |\n| Birch | 6 | no |"
FEE = "A permit costs 12 euros. Dogs stay on a lead."


@pytest.fixture
def check(run, row, fake):
    """Returns the reason. With `verdict`, a judge reads every row."""

    def go(answer, response, verdict=None, entailments=lambda *_: SURE, question="What is there to know?", **keys):
        go.ctx = fake(entailments=entailments, answers=lambda *_: verdict)
        keys |= {"judge": "judge"} if verdict else {}
        keys.setdefault("keeps_layout", [])
        return run(faithfulness_filter, row(answer, response, question), go.ctx, **keys).reason

    return go


@pytest.mark.parametrize(
    ("answer", "response", "reason"),
    [
        (STEPS, "1. Empty the tank.\n2. Undo the pump.\n3. Raise the lid.", "ok"),
        (STEPS, "Empty the tank, undo the pump, and raise the lid.", "ok"),
        (STEPS, "1. Undo the pump.\n2. Empty the tank.\n3. Raise the lid.", "moved_step"),
        (STEPS, "Step 1: Raise the lid.\nStep 2: Empty the tank.\nStep 3: Undo the pump.", "moved_step"),
        (STEPS, "Empty the tank, raise the lid, and undo the pump.", "moved_step"),
        ("- a tank\n- a pump", "- one pump\n- one tank", "ok"),
        (TABLE, TABLE.replace("| 4 |", "| 4 beds |").replace("Hut", "Cabin"), "ok"),
        (TABLE, TABLE.replace("4", "_").replace("6", "4").replace("_", "6"), "moved_cell"),
        (TABLE, TABLE.replace("yes", "_").replace("no", "yes").replace("_", "no"), "moved_cell"),
        (TABLE, TABLE.replace("Beds | Stove", "Stove | Beds"), "moved_cell"),
    ],
)
def test_steps_keep_their_order_and_cells_their_places(check, answer, response, reason):
    assert check(answer, response) == reason
    assert check(answer, response, "YES") == "ok"


@pytest.mark.parametrize(
    ("part", "answer", "kept", "lost"),
    [
        ("lists", STEPS, STEPS.replace("Lift", "Raise"), "Drain the tank, loosen the pump and lift the lid."),
        ("lists", STEPS, STEPS.replace(". ", ") "), "- Drain the tank.\n- Loosen the pump.\n- Lift the lid."),
        ("tables", TABLE, f"Here they are:\n\n{TABLE}", "Alder has 4 beds and a stove, Birch 6 and none."),
        ("code", "To stop it, type `halt -p` there.", "Type `halt -p` there to stop it.", "Type `halt` to stop it."),
        ("closing_line", "She has six of them left.\n#### 6", "Six are left.\n#### 6", "She is left with 6."),
        ("closing_line", f"{FEE}\nSource: park rules", f"So: {FEE}\n**Source:** park rules", f"By park rules: {FEE}"),
        ("closing_line", f"{FEE}\n\nYour park team", f"So: {FEE}\nThe park team", f"The park team says so.\n{FEE}"),
    ],
)
def test_layout_is_kept_where_it_is_asked_for_whatever_the_judge_says(check, part, answer, kept, lost):
    assert check(answer, kept, "YES", keeps_layout=PARTS) == "ok"
    assert check(answer, lost, "YES", keeps_layout=[part]) == "changed_layout"
    assert check(answer, lost, "YES", keeps_layout=[each for each in PARTS if each != part]) == "ok"


@pytest.mark.parametrize("last", ["We open at 9:30 today.", "See https://example.org for the rest.", "Dogs may come."])
def test_a_last_sentence_is_no_closing_line(check, last):
    assert check(f"{FEE}\n{last}", f"{last} {FEE}", "YES", keeps_layout=PARTS) == "ok"


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        ("To stop the machine, type `halt -p` and wait.", "ok"),
        ("This stops the machine, and cuts its power too:\n```sh\nhalt -p\n```", "ok"),
        ("Run `halt --poweroff`", "not_prose"),
        ("This counts the rows of the table:\n\nSELECT count(*) FROM huts;", "not_prose"),
    ],
)
def test_prose_is_rewritten_around_marked_code(run, row, fake, answer, reason):
    ctx = fake(answers=lambda *_: f"So: {answer}")
    assert run(rewrite, row(answer), ctx).reason == reason


@pytest.mark.parametrize("answer", [STEPS, TABLE])
def test_items_and_rows_may_go_only_where_claims_may(check, answer):
    shorter = answer.rpartition("\n")[0]
    assert check(answer, shorter, keeps_layout=PARTS) == "changed_layout"
    assert check(answer, shorter, keeps_layout=PARTS, allow=["dropped"]) == "ok"


@pytest.mark.parametrize(
    ("response", "allowed"),
    [
        ("A permit is 12 euros. Dogs stay on a lead. Maps cost 3 euros in Ely.", [["added"], ["added", "dropped"]]),
        ("Dogs remain on a lead.", [["dropped"], ["added", "dropped"]]),
        ("Dogs remain on a lead. Maps are sold.", [["added", "dropped"]]),
        ("A permit is 12 euros. Dogs run free.", []),
    ],
)
def test_claims_come_and_go_as_allowed_and_none_is_contradicted(check, response, allowed):
    def entailments(premise, hypothesis):
        if "Dogs" in hypothesis:
            return OPPOSED if "free" in premise + hypothesis else SURE
        return SURE if hypothesis.split()[1] in premise else UNSURE

    options = [[], ["added"], ["dropped"], ["added", "dropped"]]
    assert [each for each in options if check(FEE, response, None, entailments, allow=each) == "ok"] == allowed


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Hi there! Thanks for asking, the gate shuts at dusk. I hope this helps!", "the gate shuts at dusk. "),
        ("Of course! It is shut. If you have any other questions, just let us know.", "It is shut. "),
        ("It is shut, and I'm sorry for the trouble.\nHave a lovely day!", "It is shut.\n"),
        ("Thanks to the fence, it is safe.", None),
        ("It is free. Dogs are welcome. We hope to open in May.", None),
        ("Thank you!", None),
    ],
)
def test_courtesies_are_told_from_claims(text, expected):
    assert strip_courtesies(text, with_assent=True) == (expected or text)


def test_a_greeting_is_no_added_fact_but_assent_to_a_refusal_is(check):
    def doubts_short_ones(premise, hypothesis):
        return UNSURE if "!" in hypothesis else SURE

    keys = {"entailments": doubts_short_ones, "question": "May I bring my dog?"}
    assert check("Dogs may come along.", "Of course! Dogs may come. I'm happy to help!", **keys) == "ok"
    assert check("Dogs may not come along.", "Of course! Dogs may not come.", **keys) == "not_entailed"


@pytest.mark.parametrize(
    ("answer", "response", "alone", "judged"),
    [
        ("It opens on fri and sat.", "You can come on Friday and Saturday.", "new_name", "ok"),
        ("Entry is free for all.", "You do not pay for entry.", "changed_negation", "ok"),
        ("It takes 3 * 4 = 12 days.\n#### 12", "Her uncle needs 4 * 3 = 12 days.\n#### 12", "ok", "ok"),
        ("It takes 3 * 4 = 12 days.\n#### 12", "It takes 2 * 7 = 14 days.\n#### 14", "disagrees", "disagrees"),
        (FEE, FEE.replace("12", "21"), "new_number", "new_number"),
    ],
)
def test_a_judge_reads_every_row_and_overrules_only_rules_that_guess(check, answer, response, alone, judged):
    assert check(answer, response, cross_encoder=None) == alone
    assert check(answer, response, "YES") == judged
    assert check(answer, response, "NO") == ("judged_unfaithful" if judged == "ok" else judged)


@pytest.mark.parametrize(
    ("response", "alone", "judged"),
    [
        ("Zwei Kisten nach Kanada kosten 1.200 Euro.", "rules_only", "ok"),
        ("2 Kisten nach Kanada kosten 1 200 Euro.", "rules_only", "ok"),
        ("Zwei Kisten nach Kanada kosten 1.300 Euro.", "new_number", "ok"),
        ("Zwei Kisten nach Kanada kosten zwölfhundert Euro.", "lost_number", "ok"),
    ],
)
def test_of_a_translation_rules_read_the_digits_alone(check, response, alone, judged):
    answer, keys = "Two crates to Canada cost 1,200 euros.", {"translation": True, "unchecked": "pass"}
    keys["multilingual_cross_encoder"] = None
    assert (check(answer, response, None, None, **keys), check(answer, response, "YES", **keys)) == (alone, judged)


@pytest.mark.parametrize(
    ("answer", "remarks"),
    [
        (FEE, []),
        (STEPS, ["keep their order"]),
        ("Drain the tank, and then lift the lid.", ["keep their order"]),
        ("Tank leeren, Deckel heben.", ["keep their order"]),
        (f"Hello! {FEE}", ["greeting"]),
        ("It takes 3 * 4 = 12 days.\n#### 12", ["calculation"]),
    ],
)
def test_the_judge_is_told_what_applies_to_the_row(check, answer, remarks):
    question = "Was nun?" if "Deckel" in answer else "What is there to know?"
    assert check(answer, f"Well.\n{answer}", "YES", question=question) == "ok"
    prompt = check.ctx.requests[0]["messages"][0]["content"]
    assert [each for each in ("keep their order", "greeting", "calculation") if each in prompt] == remarks


def test_the_judge_is_shown_the_instruction_and_says_if_it_was_ignored(check):
    keys, response = {"instruction": "Leave prices out, and end with: Call 555."}, "Dogs stay on a lead. Call 555."
    keys["judge_trial"] = False
    assert check(FEE, response, "YES", **keys) == "ok"
    assert keys["instruction"] in check.ctx.requests[0]["messages"][0]["content"]
    assert check(FEE, response, "NO\nIGNORED: Dogs stay on a lead.", **keys) == "ignores_instruction"
    assert "Look at" not in check.ctx.requests[0]["messages"][0]["content"]
    check(FEE, response.replace("555", "556"), "YES", **keys)
    assert "Look at the number 556" in check.ctx.requests[0]["messages"][0]["content"]


@pytest.mark.parametrize("verdict", [Reply("<think>Well", "length", 9, 256), RowError("cut_off", "raise `max_tokens`")])
def test_a_judge_that_runs_out_of_tokens_names_its_own_key(run, row, fake, verdict):
    keys = {"judge": "judge"}
    outcome = run(faithfulness_filter, row(FEE, f"So: {FEE}"), fake(answers=lambda *_: verdict), **keys)
    assert outcome.reason == "judge_cut_off" and "`judge_max_tokens`" in outcome.detail
    assert "`judge_max_tokens`" in faithfulness_filter.advice(faithfulness_filter.Params(**keys), [outcome])


@pytest.mark.parametrize(("right", "reader"), [(MIN_JUDGE_RIGHT - 1, "entailment"), (MIN_JUDGE_RIGHT, "judge")])
def test_a_judge_on_trial_is_used_only_if_it_passes(run, row, fake, right, reader):
    def answer(model, messages, sample):
        for texts, is_faithful in KNOWN_PAIRS[:right]:
            if f"Response:\n{texts.response}\n" in messages[0]["content"]:
                return "YES" if is_faithful else "NO"
        return "YES" if "permit" in messages[0]["content"] else RowError("refused")

    ctx, keys = fake(answers=answer, entailments=lambda *_: SURE), {"judge": "self"}
    outcomes = [run(faithfulness_filter, row(FEE, f"So: {FEE}"), ctx, **keys) for _ in range(2)]
    assert [each.scores["checked_by"] for each in outcomes] == [[reader]] * 2
    assert len(ctx.requests) == len(KNOWN_PAIRS) + 2 * (reader == "judge")
    note = faithfulness_filter.advice(faithfulness_filter.Params(**keys), outcomes)
    assert f"got {right} of" in note and ("its own texts" in note) == (reader == "judge")


def test_an_outage_does_not_fail_a_judge_on_trial(run, row, fake):
    ctx = fake(answers=lambda *_: RowError("timeout", transient=True))
    with pytest.raises(RowError, match="timeout"):
        run(faithfulness_filter, row(FEE, f"So: {FEE}"), ctx, judge="self", judge_trial=True)
    assert not ctx.remembered


@pytest.mark.slow
def test_the_real_cross_encoders_pass_the_trial_of_a_judge(row, fake):
    ctx, open_model = fake(), cache(EntailmentModel)

    async def entail(name, pairs):
        return open_model(name).predict(pairs)

    def passes(texts):
        example = row(texts.reference, texts.response, texts.question)
        return not asyncio.run(check_text(example, texts.response, Faithfulness(), ctx)).doubt

    ctx.entail = entail
    assert sum(passes(texts) == is_faithful for texts, is_faithful in KNOWN_PAIRS) >= MIN_JUDGE_RIGHT
