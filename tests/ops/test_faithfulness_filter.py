"""Whether a text says what its reference says: the rules, entailment, the judge, and fusion that uses them."""

from pathlib import Path

import pytest

from refinery.errors import RowError
from refinery.ops import faithfulness_filter, fuse, grounding_filter, rewrite
from tests.bench.faithfulness import format_filters

QUESTION = "What does the museum's ticket include?"
REFERENCE = "The ticket costs 12 euros. It includes the garden and is valid for a day."
RIGHT = "For twelve euros you get the ticket. It is valid for a day and includes the garden."
GERMAN = {"question": "Was kostet eine Karte fürs Museum?", "answer": "Eine Karte kostet 12 Euro samt Garten."}
SURE, UNSURE, OPPOSED = (0.99, 0.0), (0.1, 0.0), (0.0, 0.95)


def doubting(word, probabilities=UNSURE):
    """An entailment model that doubts every sentence with this word."""
    return lambda premise, hypothesis: probabilities if word in hypothesis else SURE


@pytest.fixture
def check(run, row, fake):
    def go(response, entailments=lambda *pair: SURE, judge=None, answer=REFERENCE, question=QUESTION, **params):
        ctx = fake(entailments=entailments, answers=lambda *request: judge)
        return run(faithfulness_filter, row(answer, response, question), ctx, **params, judge=judge and "judge")

    return go


def doubt_of(outcome):
    return outcome.reason, *(outcome.scores["doubts"][0][key] for key in ("change", "sentence"))


def test_a_faithful_text_passes(check):
    outcome = check(RIGHT)
    assert (outcome.reason, outcome.example.response, outcome.scores["checked_by"]) == ("ok", RIGHT, ["entailment"])


@pytest.mark.parametrize(
    ("first", "expected"),
    [
        ("The ticket costs twenty euros.", ("new_number", "contradicted", "The ticket costs twenty euros.")),
        ("It costs 12 euros, or 6 at night.", ("new_number", "added", "It costs 12 euros, or 6 at night.")),
        ("The ticket is cheap.", ("lost_number", "dropped", "The ticket costs 12 euros.")),
        ("It costs 12 euros in Ghent.", ("new_name", "added", "It costs 12 euros in Ghent.")),
        ("I fully agree! It costs 12 euros.", ("speaks_to_reference", "added", "I fully agree!")),
    ],
)
def test_a_rule_names_the_sentence(check, first, expected):
    outcome = check(f"{first} It includes the garden and is valid for a day.")
    assert doubt_of(outcome) == expected and outcome.example.response == REFERENCE and expected[2] in outcome.detail


def test_entailment_names_what_was_added_dropped_or_contradicted(check):
    added = check(f"{RIGHT} Lunch is free.", doubting("Lunch"))
    assert doubt_of(added) == ("not_entailed", "added", "Lunch is free.")
    dropped = check("The ticket for a day costs 12 euros.", doubting("garden"))
    assert doubt_of(dropped) == ("not_entailed", "dropped", "It includes the garden and is valid for a day.")
    opposed = check("The ticket is 12 euros. The garden is extra.", doubting("garden", OPPOSED))
    assert doubt_of(opposed) == ("not_entailed", "contradicted", "The garden is extra.")


def test_a_clause_is_read_within_its_sentence(check):
    asked, answer, response = set(), "Fill the pot, cover, and wait.", "Fill the pot, shut its lid tightly, and wait."
    assert check(response, lambda _, said: asked.add(said) or SURE, answer=answer).reason == "ok"
    assert asked == {answer, response}


@pytest.mark.parametrize(
    ("question", "answer", "reason"),
    [
        ("Where do I leave my coat?", "Coats go in the lockers.", "speaks_as_asker"),
        ("Where do I leave my coat?", "I would use the lockers.", "ok"),
        ("Where do coats go?", "Coats go in the lockers.", "ok"),
    ],
)
def test_a_response_may_not_take_over_the_askers_voice(check, question, answer, reason):
    assert check("I leave my coat in the lockers.", answer=answer, question=question).reason == reason


def test_a_response_may_quote_a_passage_but_not_repeat_the_request(check):
    request, passage = "Name what the ticket includes.", "It includes the garden and is valid."
    row = {"question": f"{request}\n{passage}", "answer": "The garden."}
    assert doubt_of(check(f"{request} The garden.", **row)) == ("repeats_question", "added", request)
    assert check(passage, **row).reason == "ok"
    assert check(f"{request} It is the garden.", **row | {"answer": f"{request} The garden."}).reason == "ok"


def test_a_request_in_other_words_is_repeated_too(check):
    row, again = {"question": "Which hall holds the organ", "answer": "The crypt."}, "Which of the halls has the organ?"
    assert doubt_of(check(f"{again} The crypt.", **row)) == ("repeats_question", "added", again)
    assert check("The crypt holds the organ.", **row).reason == "ok"
    assert check("Would you believe it? The crypt.", **row).reason == "ok"
    assert check(f"{again} The crypt.", **row | {"answer": "The organ? The crypt."}).reason == "ok"


@pytest.mark.parametrize(
    ("answer", "response", "reason", "detail"),
    [
        ("Gulls nest here with puffins, razorbills, fulmars and shags.", "This is where gulls nest.", "lost_words", ""),
        ("Lads shout loudly during cold evenings.", "Boys yell noisily on chilly nights.", "ok", None),
    ],
)
def test_many_lost_words_are_a_doubt(check, answer, response, reason, detail):
    outcome = check(response, answer=answer, question="What should I know about the walk?")
    doubt = outcome.scores["doubts"][0]
    assert (outcome.reason, doubt and doubt["detail"]) == (reason, detail)


@pytest.mark.parametrize(("item", "reason"), [("hard cheeses", "ok"), ("hard cakes", "not_entailed")])
def test_an_item_holds_in_the_plural(check, item, reason):
    outcome = check(
        f"There are figs and {item}.", doubting("Hard cheese"), answer="- Fig\n- Hard cheese", keeps_layout=[]
    )
    assert outcome.reason == reason


@pytest.mark.parametrize(("old", "new"), [("Slovakia", "Slovenia"), ("India", "Indiana"), ("Austria", "Australia")])
def test_names_are_compared_whole(check, old, new):
    outcome = check(f"We ship it to {new}.", answer=f"It is shipped to {old}.")
    assert (outcome.reason, outcome.scores["doubts"][0]["detail"]) == ("new_name", new.lower())


def test_an_abbreviation_ends_no_claim(check):
    asked, answer = set(), "Ask Prof. Lee about Fig. 3 today."
    check("Today, ask Prof. Lee about Fig. 3.", lambda _, said: asked.add(said) or SURE, answer=answer)
    assert asked == {answer, "Today, ask Prof. Lee about Fig. 3."}


def test_a_bare_number_with_a_full_stop_is_no_list_mark(check):
    assert check("45 divided by 3 is 15.", answer="15.", question="What is 45 divided by 3?").reason == "ok"


@pytest.mark.parametrize(("name", "reason"), [("United States", "ok"), ("United Kingdom", "new_name")])
def test_an_abbreviation_may_be_spelt_out(check, name, reason):
    assert check(f"We ship it to the {name}.", answer="It is shipped to the US.").reason == reason


@pytest.mark.parametrize(
    ("answer", "response", "reason"),
    [
        ("1.Rope\n2.Salt", "You need rope and salt.", "ok"),
        ("Rope and salt.", "You need:\n**1.** rope\nStep 2: salt.", "ok"),
        ("Rope, then salt at gate 2.", "You need rope, then salt at the gate.", "lost_number"),
        ("Rope at gate 3. Salt at gate 2.", "You need rope and salt at the gates.", "lost_number"),
    ],
)
def test_numbers_that_only_count_items_are_no_facts(check, answer, response, reason):
    assert check(response, answer=answer, question="What do we need for the walk?", keeps_layout=[]).reason == reason


def test_a_bare_answer_is_read_with_its_question(check):
    def needs_question(premise, hypothesis):
        return SURE if "capital" in premise else UNSURE

    outcome = check("The capital of Peru is Lima.", needs_question, answer="Lima", question="What is Peru's capital?")
    assert outcome.reason == "ok"


def test_a_number_of_the_question_need_not_be_repeated_where_a_model_reads_on(check):
    row = {"answer": "Two halls are the crypt and the attic.", "question": "Which are two of the halls of the museum?"}
    assert check("They are the crypt and the attic.", **row).reason == "ok"
    assert check("They are the crypt and the attic.", **row, cross_encoder=None).reason == "lost_number"


EXAM = {
    "question": "Which tree keeps its leaves\nin the winter?\nA. Oak\nB. Holly\nC. Birch",
    "answer": "B. Holly. Answer: B. It has waxy leaves.",
}


@pytest.mark.parametrize(
    "opening",
    ["The correct answer is B, holly.", "**B) Holly**:", "Answer: (B)", "The answer is option B, i.e. holly."],
)
def test_of_an_exam_answer_only_the_explanation_is_left_to_entailment(check, opening):
    asked = set()
    assert check(f"{opening} Its leaves are waxy.", lambda *pair: asked.add(pair) or UNSURE, **EXAM).reason != "ok"
    assert {hypothesis for _, hypothesis in asked} == {"Its leaves are waxy.", "It has waxy leaves."}
    assert ("Which tree keeps its leaves in the winter? Holly. It has waxy leaves.", "Its leaves are waxy.") in asked
    assert check(f"{opening} Its leaves are waxy.", **EXAM).reason == "ok"


@pytest.mark.parametrize(
    ("response", "expected"),
    [
        ("Waxy leaves stay. The answer is C.", ("other_option", "contradicted", "The answer is C.")),
        ("It is holly, whose leaves are waxy.", ("lost_option", "dropped", "B. Holly.")),
    ],
)
def test_an_exam_answer_keeps_its_letter(check, response, expected):
    assert doubt_of(check(response, **EXAM)) == expected


def test_an_option_is_set_aside_in_its_plural_too(check):
    row = EXAM | {"answer": "A. Oak. It has waxy leaves."}
    assert check("The answer is A, oaks. Its leaves are waxy.", doubting("oaks"), **row).reason == "ok"


def test_a_letter_within_a_sentence_is_not_left_to_entailment(check):
    assert check("The tree is B. Holly, whose leaves are waxy.", doubting("B."), **EXAM).reason == "ok"
    assert check("The tree is B. Holly, whose leaves are waxy.", doubting("The tree"), **EXAM).reason == "not_entailed"


def test_an_option_that_is_a_sentences_subject_stays_in_it(check):
    outcome = check("B. Holly drops its leaves.", doubting("drops"), **EXAM | {"answer": "B. Holly. It is waxy."})
    assert doubt_of(outcome) == ("not_entailed", "added", "Holly drops its leaves.")


def test_the_faithful_rewrite_puts_a_missing_option_back_and_leaves_a_wrong_one(run, row, fake):
    replies = ["Its leaves are waxy.", "The answer is B.", "The answer is C."]
    example, ctx = row(EXAM["answer"], EXAM["answer"], EXAM["question"]), fake(lambda _, __, sample: replies[sample])
    outcome = run(rewrite, example, ctx, preset="faithful", samples=3)
    assert outcome.example.candidates == ("B. Holly. Its leaves are waxy.", *replies[1:])
    assert run(rewrite, example, ctx, keep_option=False).example.response == replies[0]


@pytest.mark.parametrize("reply", ["It stands -20°C.", "E. coli does it no harm."])
def test_a_unit_or_a_letter_that_no_option_has_is_no_choice(run, row, fake, reply):
    example = row(EXAM["answer"], EXAM["answer"], EXAM["question"])
    assert run(rewrite, example, fake(lambda *_: reply), preset="faithful").example.response == f"B. Holly. {reply}"


def test_the_closest_candidates_lose_and_add_the_fewest_words_and_are_read_first(run, row, fake):
    whole, reordered = "The visitors' terrace is heated and roofed.", "A roofed and heated terrace is for visitors."
    texts = ("The terrace is for visitors.", whole, f"Perhaps {whole.lower()}", reordered, f"{whole} It has 9 seats.")
    example, read = row("The terrace for visitors is roofed and heated.", texts[0], QUESTION, candidates=texts), set()
    ctx = fake(entailments=lambda _, said: read.add(said) or SURE)
    outcome = run(faithfulness_filter, example, ctx)
    assert outcome.example.candidates == (whole, reordered) and read == {example.answer, whole, reordered}
    assert outcome.scores["reasons"] == ["not_closest", None, "not_closest", None, "not_closest"]
    outcome = run(faithfulness_filter, example, ctx, keep="all")
    assert outcome.example.candidates == texts[:4]
    assert faithfulness_filter.judgements(faithfulness_filter.Params())(outcome.scores) == [1, 1, 1, 1, 0]
    farther = run(
        faithfulness_filter, example, fake(entailments=lambda _, said: UNSURE if said in texts[1::2] else SURE)
    )
    assert farther.scores["reasons"] == ["not_closest", "not_entailed", None, "not_entailed", "not_closest"]


def test_a_lost_word_is_farther_than_added_ones(run, row, fake):
    texts = ("The terrace is roofed.", "The terrace is both roofed and heated, as one might well hope.")
    example = row("The terrace is roofed and heated.", texts[0], QUESTION, candidates=texts)
    outcome = run(faithfulness_filter, example, fake(entailments=lambda *_: SURE), keep="closest")
    assert outcome.example.candidates == texts[1:]


def test_the_first_faithful_candidate_wins(run, row, fake):
    wrong = f"{RIGHT} Lunch is free."
    example = row(REFERENCE, wrong, QUESTION, candidates=(wrong, RIGHT))
    outcome = run(faithfulness_filter, example, fake(entailments=doubting("Lunch")), keep="all")
    assert outcome.example.candidates == (RIGHT,) and outcome.scores["reasons"] == ["not_entailed", None]


@pytest.mark.parametrize(
    ("answer", "response", "reason"),
    [
        ("3 * 4 = 12\n#### 12", "Half of 24 makes 12.", "ok"),
        ("3 * 4 = 12\n#### 12", "3 * 4 = 14", "disagrees"),
        ('{"a": 1, "b": 2}', '{"b": 2, "a": 1}', "ok"),
        ('{"a": 1, "b": 2}', '{"a": 2, "b": 1}', "disagrees"),
    ],
)
def test_other_kinds_of_answer_go_by_their_own_rule(check, answer, response, reason):
    outcome = check(response, None, answer=answer, keeps_layout=[])
    assert (outcome.reason, outcome.scores["checked_by"]) == (reason, ["kind"])


@pytest.mark.parametrize(
    ("question", "opening", "last", "reason"),
    [
        ("Name great painters.", "Great painters include", "and", "ok"),
        ("Nenne Maler.", "Maler sind", "und", "unchecked"),
    ],
)
def test_a_list_of_names_is_in_the_language_of_the_words_around_it(check, question, opening, last, reason):
    names = "Claude Monet, Berthe Morisot, Paul Klee, Otto Dix, Frida Kahlo, Egon Schiele,"
    row = {"answer": f"{names} Emil Nolde", "question": question}
    outcome = check(f"{opening} {names} {last} Emil Nolde.", **row, multilingual_cross_encoder=None)
    assert outcome.reason == reason


def test_another_language_is_unchecked_without_a_model_for_it(check):
    response, row = "Samt Garten kostet eine Karte 12 Euro.", GERMAN | {"multilingual_cross_encoder": None}
    rejected, passed = check(response, None, **row), check(response, None, **row, unchecked="pass")
    assert (rejected.action, rejected.reason, passed.reason) == ("fell_back", "unchecked", "rules_only")
    assert check(response, None, "YES", **GERMAN).scores["checked_by"] == ["judge"]
    note = faithfulness_filter.advice(faithfulness_filter.Params(), [rejected, passed])
    assert "no model could read 1 rows" in note and "`judge`" in note


def test_the_judge_reads_short_answers_too(check):
    judged = check(RIGHT, None, '**NO**\nDROPPED: "includes the garden"')
    assert doubt_of(judged) == ("judged_unfaithful", "dropped", "It includes the garden and is valid for a day.")
    assert doubt_of(check(RIGHT, None, "No.")) == ("judged_unfaithful", "changed", "")
    unknown = check(RIGHT, None, "Hard to tell.")
    assert (unknown.reason, unknown.failed, unknown.example.response) == ("unknown_verdict", True, REFERENCE)


def test_rules_alone_also_see_negation_and_lost_names(check):
    assert check(RIGHT, None, cross_encoder=None).reason == "ok"
    assert check(RIGHT.replace("includes", "never includes"), None, cross_encoder=None).reason == "changed_negation"
    assert check("It is in town.", None, answer="It is in old Ghent.", cross_encoder=None).reason == "lost_name"


@pytest.mark.slow
def test_the_real_cross_encoder_tells_a_reversal_from_a_rewording(tmp_path):
    import refinery
    from refinery.spec import load_spec

    reference = "The valve opens when the tank is hot. The fan then cools the room."
    texts = {"ok": "When the tank is hot, the valve opens. Then the room is cooled by the fan."}
    texts["not_entailed"] = "The valve closes when the tank is hot. The fan then cools the room."
    lines = [f'What does the valve do ({key})?,{reference},"{text}"' for key, text in texts.items()]
    (tmp_path / "rows.csv").write_text("\n".join(["question,answer,text", *lines]))
    (tmp_path / "spec.yaml").write_text(f"""
        store: {tmp_path}/store.duckdb
        source: {{path: {tmp_path}/rows.csv, split: {{train: 1.0}}}}
        graph:
          written: {{op: fuse, from: source, rule: template, text: "{{{{ text }}}}"}}
          faithful: {{op: faithfulness_filter, from: written}}
    """)
    store = refinery.run(load_spec(tmp_path / "spec.yaml"), ["refine"])
    rows = store.query("SELECT reason, detail FROM current_outcomes WHERE step = 'faithful' ORDER BY position")
    assert [row["reason"] for row in rows] == list(texts)
    assert rows[1]["detail"] == "contradicted: The valve closes when the tank is hot."


# --- the same rules in other operations


def test_grounding_reads_numbers_in_words(run, row, fake):
    assert run(grounding_filter, row(REFERENCE, RIGHT), fake(), keeps=["numbers"]).reason == "ok"
    assert run(grounding_filter, row(REFERENCE, RIGHT.replace("twelve", "ninety")), fake()).reason == "new_number"


@pytest.mark.parametrize(
    "text",
    [
        "That's correct! {}",
        "Great answer. {}",
        "Sure, here's a paraphrased version: {}",
        "According to the reference, {}",
        "As you said, {}",
        "**Question:** What is in it?\n{}",
        "{}\n\nI have preserved all the facts.",
    ],
)
def test_a_rewrite_that_speaks_to_the_reference_is_refused(run, row, fake, text):
    ctx = fake(answers=lambda *request: text.format(RIGHT))
    with pytest.raises(RowError, match="speaks_to_reference"):
        run(rewrite, row(REFERENCE), ctx)
    assert run(rewrite, row(REFERENCE), ctx, banned=[]).action == "changed"


def test_words_of_the_row_itself_are_no_leak(run, row, fake):
    for answer, text in (
        ("Yes, it is.", "You are right, it is."),
        ("Read the original text.", "See the original text."),
    ):
        assert run(rewrite, row(answer), fake(answers=lambda *request, text=text: text)).example.response == text


# --- fusion

WRONG = "The ticket costs 12 euros. Lunch is included, and it is valid for a day."
MERGED = "The ticket, at 12 euros, includes the garden and is valid for a day."


@pytest.mark.parametrize(
    ("rewritten", "rounds", "response", "reason"),
    [
        (RIGHT, [WRONG, MERGED], MERGED, "ok"),
        (RIGHT, [WRONG, WRONG], RIGHT, "kept_rewrite"),
        (RIGHT, ["", REFERENCE], RIGHT, "kept_rewrite"),
        (WRONG, [WRONG, ""], REFERENCE, "not_entailed"),
    ],
)
def test_a_verified_fusion_delivers_only_checked_text(run, row, fake, rewritten, rounds, response, reason):
    ctx = fake(answers=lambda model, messages, sample: rounds[sample], entailments=doubting("Lunch"))
    outcome = run(fuse, row(REFERENCE, rewritten, QUESTION), ctx, preset="faithful")
    assert (outcome.example.response, outcome.reason) == (response, reason)
    assert outcome.example.fell_back == (response == REFERENCE)


def test_allow_is_suggested_when_most_rows_fall_back_for_what_it_permits(run, row, fake):
    shorter = RIGHT.replace("For twelve euros you", "You")
    for op, hint in ((faithfulness_filter, "`allow: [dropped]`"), (fuse, "`verify: {allow: [dropped]}`")):
        lost, kept = (
            run(op, row(REFERENCE, text, QUESTION), fake(lambda *_, text=text: text, entailments=lambda *_: SURE))
            for text in (shorter, RIGHT)
        )
        assert hint in op.advice(op.Params(), [lost, lost, kept])
        assert op.advice(op.Params(), [lost, kept]) is None


def test_the_manuals_error_rates_are_the_stored_ones():
    assert format_filters() in (Path(__file__).parents[2] / "docs/faithfulness.md").read_text("utf-8")


def test_the_article_before_an_age_is_no_option(check):
    row = {"question": "Which tree is it?\nA. Oak\nB. Holly", "answer": "A. Oak. A 60-year-old tree bears acorns."}
    assert check("Oak: A 60-year-old tree bears acorns.", **row).reason == "lost_option"
