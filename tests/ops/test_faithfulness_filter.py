"""Whether a text says what its reference says: the rules, entailment, the judge, and fusion that uses them."""

from pathlib import Path

import numpy as np
import pytest

from refinery.errors import RowError
from refinery.ops import faithfulness_filter, fuse, grounding_filter, rewrite
from tests.bench.faithfulness import format_filters
from tests.bench.writers import format_table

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


@pytest.mark.parametrize(
    ("answer", "response"),
    [
        ("Tours run on SundaysKMT staff lead them.", "On Sundays, KMT staff lead the tours."),
        ("See the hall of Otto IIIRef: Baedeker.", "See the hall of Otto III (Ref: Baedeker)."),
        ("The garden is in Ghent.", "Inside Ghent is the garden."),
    ],
)
def test_a_word_that_ran_into_another_or_opens_a_sentence_is_no_new_name(check, answer, response):
    assert check(response, answer=answer).reason == "ok"


def test_that_a_fact_is_worth_noting_is_no_claim(check):
    response = RIGHT.replace("It is valid", "However, it's important to note that it is valid")
    assert check(response, doubting("important")).reason == "ok"
    assert check(response, doubting("valid")).reason == "not_entailed"


@pytest.mark.parametrize("joined", ["On the other hand, it is valid", "It is, on the other hand, valid"])
def test_words_that_join_sentences_are_no_claim(check, joined):
    assert check(RIGHT.replace("It is valid", joined), doubting("hand")).reason == "ok"


def test_entailment_names_what_was_added_dropped_or_contradicted(check):
    added = check(f"{RIGHT} Lunch is free.", doubting("Lunch"))
    assert doubt_of(added) == ("not_entailed", "added", "Lunch is free.")
    dropped = check("The ticket for a day costs 12 euros.", doubting("garden"))
    assert doubt_of(dropped) == ("not_entailed", "dropped", "It includes the garden and is valid for a day.")
    opposed = check("The ticket is 12 euros. The garden is extra.", doubting("garden", OPPOSED))
    assert doubt_of(opposed) == ("not_entailed", "contradicted", "The garden is extra.")


@pytest.mark.parametrize("joint", [", and ", "; ", " * "])
def test_a_clause_whose_words_the_other_text_lacks_must_follow_by_itself(check, joint):
    def passes_what_mostly_follows(premise, hypothesis):
        return UNSURE if hypothesis.startswith("lockers") else SURE

    short, long = "The ticket includes the garden.", f"The ticket includes the garden{joint}lockers need coins."
    dropped = check("The garden is included in the ticket.", passes_what_mostly_follows, answer=long)
    assert doubt_of(dropped) == ("not_entailed", "dropped", long)
    assert dropped.scores["doubts"][0]["detail"] == "lockers need coins."
    assert doubt_of(check(long, passes_what_mostly_follows, answer=short))[:2] == ("not_entailed", "added")
    assert (
        check("Coins go in lockers, as the garden is in the ticket.", passes_what_mostly_follows, answer=long).reason
        == "ok"
    )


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


def test_an_order_that_is_handed_back_is_repeated_too(check):
    row = {"question": "For a long walk, classify these things by use.", "answer": "Rope and salt."}
    order = "If you walk far, classify these: rope and salt."
    assert doubt_of(check(order, **row)) == ("repeats_question", "added", order)
    assert check("I would classify these as rope and salt.", **row).reason == "ok"


BAG, RAIN = "Pack rope, salt, and a tin cup.", "The path is steep. It is sometimes closed."
BIRDS = "Gulls nest here.PuffinsRazorbillsFulmarsGannetsShags"


@pytest.mark.parametrize(
    ("answer", "response", "reason", "detail"),
    [
        (BAG, "You need to pack a tin cup and rope.", "lost_item", "salt"),
        (BAG, "You need to pack a cup, salt and rope.", "ok", None),
        ("Pack rope and salt.", "You need to pack rope and seasoning.", "ok", None),
        (RAIN, "It is often closed, and you can see that the path is steep.", "lost_hedge", "sometimes"),
        (RAIN, "The steep path may be closed.", "ok", None),
        (RAIN, "The steep path is occasionally closed.", "ok", None),
        (BIRDS, "This is where gulls nest.", "lost_words", ""),
        ("Lads shout loudly during cold evenings.", "Boys yell noisily on chilly nights.", "ok", None),
    ],
)
def test_rules_find_the_losses_that_entailment_overlooks(check, answer, response, reason, detail):
    outcome = check(response, answer=answer, question="What should I know about the walk?")
    doubt = outcome.scores["doubts"][0]
    assert (outcome.reason, doubt and doubt["detail"]) == (reason, detail)


SORTED = "Fruit: plum, fig, and the sloe\nNuts: pecan, acorn"
PROSE = "Plum, fig, sloe and pear are soft fruit. Pecan and acorn have hard shells."


@pytest.mark.parametrize(
    ("answer", "response", "moved"),
    [
        (SORTED, "The fruit are plum, fig and sloe. The nuts are pecan and acorn.", None),
        (SORTED, "The fruit are plum and fig. The nuts are pecan, acorn, and the sloe.", "sloe"),
        (SORTED, "The fruit are acorn, plum, fig and sloe. The pecan is among the nuts.", "acorn"),
        (SORTED, "The fruit are plum, fig, sloe, and pecan and acorn are nuts.", None),
        (SORTED, f"We have plum, fig, sloe, pecan and acorn.\n{SORTED}", None),
        (f"{SORTED}, fig", "The fruit are plum, sloe and fig. The nuts are pecan, fig and acorn.", None),
        ("Early: red plum, fig\nLate: red plum, plum", "Early are red plum and fig. Late are plum, red plum.", None),
        ("Skin: red\nFlesh: soft\nStone: flat", "Skin and flesh are red and soft. The stone is flat.", None),
        (PROSE, PROSE.replace("fig,", "fig, pecan,"), "pecan"),
        (PROSE, "Plum, acorn, fig, sloe and pear are soft fruit. Pecan has hard shells.", "acorn"),
        (PROSE, "Soft fruit are plum, fig, sloe, and pear, and pecan and acorn have hard shells.", None),
        (PROSE, "Acorn and pecan have hard shells. Pear, sloe, fig and plum are soft fruit.", None),
        (PROSE, f"We have plum, fig, pecan, sloe, acorn and pear. {PROSE}", None),
        ("Plum, fig and sloe are ripe. Pear is ripe.", "Plum, pear, fig and sloe are ripe.", None),
    ],
)
def test_an_item_must_stay_under_its_label(check, answer, response, moved):
    outcome = check(response, answer=answer, question="What are these?")
    (doubt,) = outcome.scores["doubts"]
    assert (outcome.reason, doubt and doubt["detail"]) == ("moved_item" if moved else "ok", moved)


@pytest.mark.parametrize(
    ("old", "new", "reason", "detail"),
    [
        ("40 stalls", "more than 40 stalls", "new_bound", "more than 40"),
        ("forty stalls", "at least 40 stalls", "new_bound", "at least 40"),
        ("stalls for up to $1,500", "stalls for $1500", "lost_bound", "up to $1,500"),
        ("over 40 stalls", "more than 40 stalls", "ok", None),
        ("40+ stalls", "at least 40 stalls", "ok", None),
        ("at least 40 stalls", "40 stalls or more", "ok", None),
        ("20 to 40 stalls", "from 20 up to 40 stalls", "ok", None),
        ("stalls that add up to 40", "stalls that total 40", "ok", None),
        ("at most 40 stalls", "a limit on the number of stalls, which is 40", "ok", None),
    ],
)
def test_a_number_may_not_gain_or_lose_a_bound(check, old, new, reason, detail):
    outcome = check(f"This market has {new}.", answer=f"The market has {old}.", question="How big is it?")
    (doubt,) = outcome.scores["doubts"]
    assert (outcome.reason, doubt and doubt["detail"]) == (reason, detail)


def test_the_bound_that_is_asked_about_may_be_repeated(check):
    response, question = "No, it has 40 stalls, not more than 40.", "Has it more than 40 stalls?"
    assert check(response, answer="No, it has 40 stalls.", question=question).reason == "ok"


def test_a_label_after_a_colon_is_read_as_a_sentence(check):
    asked, row = set(), {"answer": "Plum: Fruit\nPecan: Nut", "question": "Which of these is a fruit, and which a nut?"}
    response = "A plum and a pecan are a fruit and a nut."
    check(response, lambda *pair: asked.add(pair) or SURE, **row)
    assert ("Plum is fruit. Pecan is nut.", response) in asked
    assert {said for _, said in asked} >= {"Plum is fruit.", "Pecan is nut."}


@pytest.mark.parametrize(
    ("response", "reason"),
    [
        ("Crabs live in water, and moles on land.", "ok"),
        ("Crabs live on land, and moles in water.", "not_entailed"),
        ("Crabs do not live in water, and moles live on land.", "not_entailed"),
    ],
)
def test_a_label_holds_if_one_clause_has_both_its_sides(check, response, reason):
    row = {"answer": "Crab: Water\nMole: Land", "question": "Where does each of these live: crab, mole?"}
    assert check(response, doubting("Crab is water"), **row).reason == reason


@pytest.mark.parametrize(
    ("cited", "ending", "reason"),
    [
        ("(Ref. Marlow 4/e page 12)", "as Marlow has it (4/e page 12)", "ok"),
        ("Source: Marlow 4/e p12", "see Marlow 4/e p12", "ok"),
        ("Source: Marlow 4/e p12", "see Marlow 4/e p13", "not_entailed"),
        ("Source: Marlow Atlas 4/e p12", "see Marlow 4/e p12", "not_entailed"),
        ("Source: Marlow 4/e p12 gulls nest", "gulls nest, see Marlow 4/e p12", "not_entailed"),
    ],
)
def test_a_citation_holds_if_its_names_and_numbers_stay(check, cited, ending, reason):
    def entail(premise, said):
        return UNSURE if said.startswith(("(Ref", "Marlow", "Source")) else SURE

    outcome = check(f"By the pier seals swim, {ending}.", entail, answer=f"Seals swim by the pier. {cited}")
    assert outcome.reason == reason


@pytest.mark.parametrize(("item", "reason"), [("hard cheeses", "ok"), ("hard cakes", "not_entailed")])
def test_an_item_holds_in_the_plural(check, item, reason):
    outcome = check(f"There are figs and {item}.", doubting("Hard cheese"), answer="- Fig\n- Hard cheese")
    assert outcome.reason == reason


def test_a_bracket_that_ran_into_a_full_stop_is_read_apart(check):
    outcome = check("Here gulls nest, and seals too.", doubting("Seals"), answer="Gulls nest here.(Seals do too.)")
    assert doubt_of(outcome) == ("not_entailed", "dropped", "(Seals do too.)")


@pytest.mark.parametrize(("name", "reason"), [("United States", "ok"), ("United Kingdom", "new_name")])
def test_an_abbreviation_may_be_spelt_out(check, name, reason):
    assert check(f"We ship it to the {name}.", answer="It is shipped to the US.").reason == reason


@pytest.mark.parametrize(("scale", "reason"), [("Fahrenheit", "ok"), ("Celsius", "new_name")])
def test_a_temperature_may_name_its_own_scale(check, scale, reason):
    assert check(f"At 350 degrees {scale} it is baked.", answer="It is baked at 350 F.").reason == reason


def test_digits_that_ran_into_a_word_are_no_new_number(check):
    assert check("The map is on page 238.", answer="The map is on p238.").reason == "ok"
    assert check("The map is on page 239.", answer="The map is on p238.").reason == "new_number"


@pytest.mark.parametrize("first", ["Gulls nest here.", "Gulls nest here (in spring)"])
def test_sentences_that_ran_together_are_read_apart(check, first):
    outcome = check("Here gulls nest in spring, and seals swim.", doubting("Seals"), answer=f"{first}Seals swim by.")
    assert doubt_of(outcome) == ("not_entailed", "dropped", "Seals swim by.")


@pytest.mark.parametrize(
    ("answer", "response", "reason"),
    [
        ("1.Rope\n2.Salt", "You need rope and salt.", "ok"),
        ("Rope and salt.", "You need: 1) rope, 2) salt.", "ok"),
        ("Rope, then salt at gate 2.", "You need rope, then salt at the gate.", "lost_number"),
        ("Rope at gate 3. Salt at gate 2.", "You need rope and salt at the gates.", "lost_number"),
    ],
)
def test_numbers_that_only_count_items_are_no_facts(check, answer, response, reason):
    assert check(response, answer=answer, question="What do we need for the walk?").reason == reason


@pytest.mark.parametrize(
    ("joined", "is_cut"), [("MacBook", False), ("PowerPoint", False), ("galleryTickets", True), ("ox.Tickets", True)]
)
def test_a_capital_inside_a_word_ends_a_clause_only_after_a_long_word_or_a_full_stop(check, joined, is_cut):
    asked = set()
    check(
        f"The {joined} cost plenty.", lambda _, said: asked.add(said) or SURE, answer=f"The {joined.lower()} is dear."
    )
    assert any(said.endswith("cost plenty.") and not said.startswith("The") for said in asked) == is_cut


def test_a_bare_answer_is_read_with_its_question(check):
    def needs_question(premise, hypothesis):
        return SURE if "capital" in premise else UNSURE

    outcome = check("The capital of Peru is Lima.", needs_question, answer="Lima", question="What is Peru's capital?")
    assert outcome.reason == "ok"


def test_a_sentence_may_follow_from_the_closest_one_alone(check):
    def confused(premise, hypothesis):
        return OPPOSED if "Adults" in premise and "Children" in premise else SURE

    answer = "Adults need a ticket. Children need a badge."
    assert check("Adults require a ticket. Children require a badge.", confused, answer=answer).reason == "ok"


def test_a_number_of_the_question_need_not_be_repeated_where_a_model_reads_on(check):
    row = {"answer": "Two halls are the crypt and the attic.", "question": "Which are two of the halls of the museum?"}
    assert check("They are the crypt and the attic.", **row).reason == "ok"
    assert check("They are the crypt and the attic.", **row, cross_encoder=None).reason == "lost_number"


EXAM = {
    "question": "Which tree keeps its leaves\nin the winter?\nA. Oak\nB. Holly\nC. Birch",
    "answer": "B. Holly. Ans- B. It has waxy leaves.",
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


def test_a_quoted_letter_announces_the_option_too(check):
    row = EXAM | {"answer": "B. Holly. Ans. is 'b' i.e., Holly. It has waxy leaves."}
    assert check("B. Holly. Its leaves are waxy.", doubting("Ans"), **row).reason == "ok"


def test_a_letter_within_a_sentence_is_not_left_to_entailment(check):
    assert check("The tree is B. Holly, whose leaves are waxy.", doubting("B."), **EXAM).reason == "ok"
    assert check("The tree is B. Holly, whose leaves are waxy.", doubting("The tree"), **EXAM).reason == "not_entailed"


def test_an_option_that_is_a_sentences_subject_stays_in_it(check):
    outcome = check(
        "B. Holly drops its leaves.", doubting("drops"), **EXAM | {"answer": "B. Holly. Ans. b. It is waxy."}
    )
    assert doubt_of(outcome) == ("not_entailed", "added", "Holly drops its leaves.")


def test_the_faithful_rewrite_puts_a_missing_option_back_and_leaves_a_wrong_one(run, row, fake):
    replies = ["Its leaves are waxy.", "The answer is B.", "The answer is C."]
    example, ctx = row(EXAM["answer"], EXAM["answer"], EXAM["question"]), fake(lambda _, __, sample: replies[sample])
    outcome = run(rewrite, example, ctx, preset="faithful", samples=3)
    assert outcome.example.candidates == ("B. Holly. Its leaves are waxy.", *replies[1:])
    assert run(rewrite, example, ctx).example.response == replies[0]


@pytest.mark.parametrize("reply", ["It stands -20°C.", "E. coli does it no harm."])
def test_a_unit_or_a_letter_that_no_option_has_is_no_choice(run, row, fake, reply):
    example = row(EXAM["answer"], EXAM["answer"], EXAM["question"])
    assert run(rewrite, example, fake(lambda *_: reply), preset="faithful").example.response == f"B. Holly. {reply}"


def test_the_closest_candidates_are_the_sure_ones_that_lose_and_add_the_fewest_words(run, row, fake):
    whole, reordered = "The visitors' terrace is heated and roofed.", "A roofed and heated terrace is for visitors."
    texts = ("The terrace is for visitors.", whole, f"Perhaps {whole.lower()}", reordered, f"{whole} It has 9 seats.")
    texts += ("A large, roofed and heated terrace is for visitors.",)
    example = row("The terrace for visitors is roofed and heated.", texts[0], QUESTION, candidates=texts)
    ctx = fake(entailments=doubting("Perhaps", (0.6, 0.0)))
    assert run(faithfulness_filter, example, ctx).example.candidates == (*texts[:4], texts[5])
    outcome = run(faithfulness_filter, example, ctx, keep="closest")
    assert outcome.example.candidates == (whole, reordered)
    assert outcome.scores["reasons"] == ["not_closest", None, "not_closest", None, "new_number", "not_closest"]
    assert faithfulness_filter.judgements(faithfulness_filter.Params())(outcome.scores) == [1, 1, 1, 1, 0, 1]


def test_a_lost_word_is_farther_than_added_ones(run, row, fake):
    texts = ("The terrace is roofed.", "The terrace is both roofed and heated, as one might well hope.")
    example = row("The terrace is roofed and heated.", texts[0], QUESTION, candidates=texts)
    outcome = run(faithfulness_filter, example, fake(entailments=lambda *_: SURE), keep="closest")
    assert outcome.example.candidates == texts[1:]


@pytest.mark.parametrize(
    ("first", "second", "reason", "entailment", "readers"),
    [
        (0.95, 0.7, "ok", 0.7, {"small", "large"}),
        (0.7, 0.95, "ok", 0.7, {"small", "large"}),
        (0.95, 0.2, "not_entailed", 0.2, {"small", "large"}),
        (0.2, 0.1, "not_entailed", 0.2, {"small"}),
    ],
)
def test_a_second_cross_encoder_must_agree_and_reads_only_what_passed(
    run, row, fake, first, second, reason, entailment, readers
):
    ctx, asked = fake(), set()

    async def entail(name, pairs):
        asked.add(name)
        return np.array([[{"small": first, "large": second}[name], 0.0]] * len(pairs))

    ctx.entail = entail
    names = {"cross_encoder": "small", "second_cross_encoder": "large"}
    outcome = run(faithfulness_filter, row(REFERENCE, RIGHT, QUESTION), ctx, **names)
    assert (outcome.reason, outcome.scores["entailment"], asked) == (reason, [entailment], readers)


def test_the_first_faithful_candidate_wins(run, row, fake):
    wrong = f"{RIGHT} Lunch is free."
    example = row(REFERENCE, wrong, QUESTION, candidates=(wrong, RIGHT))
    outcome = run(faithfulness_filter, example, fake(entailments=doubting("Lunch")))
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
    outcome = check(response, None, answer=answer)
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
    outcome = check(f"{opening} {names} {last} Emil Nolde.", answer=f"{names} Emil Nolde", question=question)
    assert outcome.reason == reason


def test_an_option_is_set_aside_though_the_next_sentence_ran_into_it(check):
    row = EXAM | {"answer": "B. Holly. Ans- B. HollyIt has waxy leaves."}
    assert check("B. Holly. Its leaves are waxy.", doubting("HollyIt"), **row).reason == "ok"


def test_another_language_is_unchecked_without_a_judge(check):
    response = "Samt Garten kostet eine Karte 12 Euro."
    rejected, passed = check(response, None, **GERMAN), check(response, None, **GERMAN, unchecked="pass")
    assert (rejected.action, rejected.reason, passed.reason) == ("fell_back", "unchecked", "rules_only")
    assert check(response, None, "YES", **GERMAN).scores["checked_by"] == ["judge"]
    note = faithfulness_filter.advice(faithfulness_filter.Params(), [rejected, passed])
    assert "1 not in English fell back" in note and "`judge`" in note


def test_the_judge_reads_long_answers_only(check):
    assert check(RIGHT, judge="NO").reason == "ok"
    judged = check(RIGHT, None, '**NO**\nDROPPED: "includes the garden"', max_words=5)
    assert doubt_of(judged) == ("judged_unfaithful", "dropped", "It includes the garden and is valid for a day.")
    assert doubt_of(check(RIGHT, None, "No.", max_words=5)) == ("judged_unfaithful", "changed", "")
    unknown = check(RIGHT, None, "Hard to tell.", max_words=5)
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


def test_fusion_says_when_it_delivers_a_zero_or_judges_prose_by_its_last_word(run, row, fake):
    keys = {"judges": ["answer_agreement"]}
    outcome = run(fuse, row(REFERENCE, RIGHT), fake(answers=lambda *request: RIGHT), **keys)
    note = fuse.advice(fuse.Params(**keys), [outcome])
    assert "1 of 1 chosen texts have a score of 0" in note and "last words" in note and "verify" in note
    assert "last words" not in fuse.advice(fuse.Params(**keys, check="last_word"), [outcome])


@pytest.mark.parametrize("format_lines", [format_filters, format_table])
def test_the_manuals_error_rates_are_the_stored_ones(format_lines):
    assert format_lines() in (Path(__file__).parents[2] / "docs" / "refining.md").read_text("utf-8")


def test_the_article_before_an_age_is_no_option(check):
    row = {"question": "Which tree is it?\nA. Oak\nB. Holly", "answer": "A. Oak. A 60-year-old tree bears acorns."}
    assert check("Oak: A 60-year-old tree bears acorns.", **row).reason == "lost_option"
