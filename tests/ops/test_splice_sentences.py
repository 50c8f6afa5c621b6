"""Each sentence comes from a candidate that has kept its words, or else from the reference."""

import pytest

from refinery.ops import splice_sentences
from tests.ops.test_faithfulness_filter import EXAM
from tests.ops.test_word_changes import knowing_words

TICKET, GARDEN, CAFE = OLD = "The ticket costs 12 euros.", "The garden shuts at dusk.", "The cafe serves warm soup."
COST, DUSK, SOUP = "The cost of a ticket is 12 euros.", "At dusk the garden shuts.", "Warm soup is served in the cafe."
COLD = "Soup is served in the cafe."
MERGED = "At dusk the garden shuts, while warm soup is served in the cafe."


@pytest.fixture
def splice(run, row, fake):
    """Gives the new texts."""

    def go(*texts, answer=" ".join(OLD), question="What should I know about the museum?"):
        outcome = run(splice_sentences, row(answer, texts[0], question, candidates=texts), knowing_words(fake))
        new = outcome.scores.get("spliced", 0)
        assert (outcome.example.candidates[new:], outcome.reason) == (texts, "ok" if new else "nothing_spliced")
        return list(outcome.example.candidates[:new])

    return go


@pytest.mark.parametrize(
    ("drafts", "expected"),
    [
        ([[COST, DUSK, COLD], [GARDEN, SOUP]], [COST, DUSK, SOUP]),
        ([[COST, DUSK, COLD]], [COST, DUSK, CAFE]),
        ([[COST, "Dogs bark.", DUSK, SOUP]], [COST, DUSK, SOUP]),
        ([[COST, DUSK, COLD], [MERGED]], [COST, MERGED]),
        ([[f"Additionally, {COST.lower()}", DUSK, SOUP]], [TICKET, DUSK, SOUP]),
        ([[COST, "At dusk (the garden shuts.", SOUP]], [COST, GARDEN, SOUP]),
        ([[COST, "I agree that the garden shuts at dusk.", SOUP]], [COST, GARDEN, SOUP]),
    ],
    ids=["two drafts", "none is right", "added", "merged", "goes on from nothing", "an open bracket", "a reply"],
)
def test_the_right_sentences_make_one_text(splice, drafts, expected):
    assert splice(*map(" ".join, drafts))[0] == " ".join(expected)


def test_the_text_that_swaps_no_word_comes_first(splice):
    closes = "It is at dusk that the garden closes."
    assert splice(f"{COST} {closes}", f"{COST} {DUSK}") == [f"{COST} {each} {CAFE}" for each in (DUSK, closes)]


def test_a_list_keeps_its_marks(splice):
    drafts = f"{COST} {DUSK} {SOUP}", f"1. {COST}\n2. {DUSK}\n3. {COLD}"
    assert splice(*drafts, answer=f"1. {TICKET}\n2. {GARDEN}\n3. {CAFE}") == [f"1. {COST}\n2. {DUSK}\n3. {CAFE}"]


def test_an_exam_answer_keeps_its_option(splice):
    row = EXAM | {"answer": f"B. Holly. {GARDEN} {CAFE}"}
    assert splice(f"B. Holly. {DUSK} {COLD}", **row) == [f"B. Holly. {DUSK} {CAFE}"]
    assert splice(f"The answer is B. {DUSK} {COLD}", **row) == [f"B. Holly. {DUSK} {CAFE}"]
    lead = "The answer is B, holly."
    assert splice(f"B. Holly. {SOUP}", f"{lead} {DUSK} {COLD}", **row)[0] == f"{lead} {DUSK} {SOUP}"
    assert splice(f"The answer is A. {DUSK} {COLD}", **row) == []


@pytest.mark.parametrize("option", ["B", "Is"])
def test_a_lead_must_name_a_short_option_after_its_letter(splice, option):
    row = {"question": f"Which is on the sign?\nA. Up\nB. {option}", "answer": f"B. {option}. {GARDEN} {CAFE}"}
    assert splice(f"The answer is B. {DUSK} {COLD}", **row) == [f"B. {option}. {DUSK} {CAFE}"]


@pytest.mark.parametrize("text", [COLD, f"{COST} {DUSK} {SOUP}", f"<think>Hm.</think>{DUSK} {COLD}"])
def test_nothing_is_made_of_a_useless_text_a_right_one_or_reasoning(splice, text):
    assert splice(text) == []


def test_another_language_is_left_alone(splice):
    row = {"answer": "Der Garten schließt am Abend. Die Suppe ist warm.", "question": "Was muss ich darüber wissen?"}
    assert splice("Am Abend schließt der Garten.", **row) == []


def test_each_draft_is_also_mended_by_itself(splice):
    assert splice(COST, SOUP) == [f"{COST} {GARDEN} {SOUP}", f"{COST} {GARDEN} {CAFE}", f"{TICKET} {GARDEN} {SOUP}"]


@pytest.mark.parametrize(("soup", "is_mended"), [("", True), ("thin ", True), ("soup that is ", False)])
def test_a_doubted_phrase_is_put_back_where_it_fits(splice, soup, is_mended):
    texts = splice(f"At noon, the cafe serves {soup}pea soup.", answer="The cafe serves warm pea soup at noon.")
    assert texts == ["At noon, the cafe serves warm pea soup."] * is_mended


def test_no_phrase_is_put_back_into_a_sentence_that_is_built_otherwise(splice):
    answer = "Mould is a damp cellar problem caused by storing wet wood."
    assert splice("Mould occurs in a damp cellar when storing wet wood.", answer=answer) == []


def test_a_calculation_does_not_get_the_right_result_appended(splice):
    assert splice(f"{COST} So 2 * 12 = 26", answer=f"{TICKET}\n2 * 12 = 24\n#### 24") == []


def test_an_opening_does_not_say_the_next_sentence_again(splice):
    question = "What is the usual price of a weekend family ticket to the winter garden?"
    opening = "(Marlow p12) The usual price of a weekend family ticket to the winter garden is 12."
    note = "Usual price of weekend family ticket to winter garden 12.Staff hand out paper maps, green hats, small flags"
    note += ", old books and ripe plums."
    draft = f"{opening} {note.partition('.')[2]} {SOUP}"
    texts = splice(
        draft, f"(Marlow p12){note} {SOUP} Dogs bark.", answer=f"(Marlow p12){note} {CAFE}", question=question
    )
    assert texts and all(text.count("price") == 1 for text in texts)
