"""support_filter, uncovered and reconcile, with scripted models."""

import math

import pytest

from refinery.checks.faithfulness import find_pointer, find_support, split_statements
from refinery.ops import questions, reconcile, reword, support_filter, uncovered
from tests.ops.conftest import FakeContext, run  # noqa: F401
from tests.ops.tables import Rows, apply, example

HEADING = "Birch Camp > Huts"
SENTENCES = ["Huts are cleaned on Mondays.", "Dogs are not allowed in the huts.", "Pack these:", "- a torch", "- a mug"]
ROWS = ["Hut: Alder; Price: 12 euros", "Hut: Rowan; Price: 30 euros"]
CODE = "```\nprice = nights * 12\n\nprint(price)\n```"
TABLE = "| Hut | Price |\n| --- | --- |\n| Alder | 12 euros |\n| Rowan | 30 euros |"
PASSAGE = f"{SENTENCES[0]} {SENTENCES[1]}\n\nPack these:\n\n- a torch\n- a mug\n\n{TABLE}\n\n{CODE}"


@pytest.fixture
def check(run):  # noqa: F811
    def go(question, answer, entailed=0.99, verdict=None, **keys):
        go.read = []
        ctx = FakeContext(lambda *_: verdict, entailments=lambda *pair: go.read.append(pair) or (entailed, 0.0))
        keys |= {"judge": "judge"} if verdict else {}
        go.ctx, row = ctx, example("r", question, answer, meta={"heading": HEADING, "passage": PASSAGE})
        return run(support_filter, row, ctx, **keys)

    return go


def test_a_passage_is_sentences_items_rows_with_their_names_and_whole_code():
    assert split_statements(PASSAGE) == [*SENTENCES, *ROWS, CODE]
    assert split_statements("||Day|Night|\n|-|-|-|\n|Bus|2|3|") == ["Bus; Day: 2; Night: 3"]


@pytest.mark.parametrize(
    ("question", "answer", "support"),
    [
        ("What does the Rowan hut cost?", "The Rowan hut costs 30 euros.", ROWS[1:]),
        ("What do I pack?", "Pack a torch and a mug.", SENTENCES[3:]),
        ("May dogs be in the huts?", "No, dogs are not allowed in the huts.", SENTENCES[1:2]),
        ("What do the huts cost?", "Alder costs 12 euros and Rowan 30 euros.", ROWS),
    ],
)
def test_the_support_is_what_the_answer_is_made_of(question, answer, support):
    assert find_support(question, answer, split_statements(PASSAGE)) == support


def test_a_pair_keeps_its_passages_language_unless_it_is_a_translation(check):
    pair = "An welchem Tag werden die Hütten gereinigt?", "Die Hütten werden an jedem Montag gereinigt."
    assert check(*pair, verdict="YES").reason == "wrong_language"
    assert check(*pair, verdict="YES", translation=True).reason == "ok"


def test_an_answer_is_read_in_one_direction_and_without_its_question(check):
    outcome = check("Why are the huts cleaned for free?", answer := "The huts at Birch Camp get cleaned every Monday.")
    assert (outcome.action, outcome.example.meta["support"]) == ("kept", SENTENCES[0])
    assert {hypothesis for _, hypothesis in check.read} == {answer}
    assert check.read[0][0] == f"{HEADING}. {SENTENCES[0]}"
    check("What do I pack?", "You should pack a torch and a mug.")
    assert check.read[0][0] == "Pack these: a torch, and a mug."
    dropped = check("Why are the huts cleaned for free?", answer, entailed=0.1)
    assert (dropped.action, dropped.reason, dropped.scores["support"]) == ("dropped", "not_entailed", SENTENCES[0])
    assert len(check.read) > 1 and not any("free" in premise for premise, _ in check.read)


@pytest.mark.parametrize(
    ("question", "answer", "keys", "reason"),
    [
        ("What does Rowan cost?", "30 euros.", {}, "ok"),
        ("What does Rowan cost?", "12 euros.", {}, "new_number"),
        ("Are dogs allowed?", "No.", {}, "bare_answer"),
        ("the huts are cleaned on Mondays", "The huts are cleaned on Mondays.", {}, "repeats_question"),
        ("Why does Rowan cost 45 euros?", "The hut Rowan costs 45 euros.", {}, "new_number"),
        ("What does Marek clean?", "The huts are cleaned by Marek.", {}, "new_name"),
        ("What do 3 nights in Alder cost?", "For 3 nights in Alder you pay 12 euros each.", {"verdict": "YES"}, "ok"),
        ("When are huts cleaned?", "Dogs are not allowed in the huts.", {"verdict": "NO"}, "judged_unfaithful"),
        ("When are huts cleaned?", "The huts are cleaned on Mondays.", {"cross_encoder": None}, "ok"),
        ("May dogs be in the huts?", "Dogs are allowed in the huts.", {"cross_encoder": None}, "changed_negation"),
        ("Which huts does this section name?", "The huts are Alder and Rowan.", {}, "not_standalone"),
        ("When are huts cleaned?", "According to the text, they are cleaned on Mondays.", {}, "not_standalone"),
    ],
)
def test_each_rule_on_a_pair(check, question, answer, keys, reason):
    assert check(question, answer, **keys).reason == reason
    assert "verdict" not in keys or question in check.ctx.requests[0]["messages"][0]["content"]


def test_keys_of_a_rewrite_are_refused():
    with pytest.raises(ValueError, match="allow has no effect"):
        support_filter.Params(allow=["added"])


POINTING = (
    "What is the main idea of the passage?|Which fees are mentioned?|What does the document say about dogs?"
    "|According to the handbook, who cleans?|What are the steps listed above?|How long does it take?"
    "|What is in the given table?|Who is in charge, based on the information provided?"
)
STANDING = (
    "How long is the passage to Oslo?|Who sends the text message?|Is it safe to swim at Birch Camp?"
    "|Are fees listed above the door?|Where is the document scanner?|What happens to a key if it is lost at night?"
)


def test_words_that_need_the_passage_are_told_from_their_everyday_use():
    assert [each for each in POINTING.split("|") if not find_pointer(each, is_question=True)] == []
    assert [each for each in STANDING.split("|") if find_pointer(each, is_question=True)] == []


def make_pair(name, question, answer, parent, support="", text=""):
    return example(name, question, answer, parents=(parent,), meta={"support": support or name, "text": text})


def test_only_the_sentences_without_a_question_are_asked_about_again():
    passages = [example("a", answer=PASSAGE), example("b", answer="Tents are free."), example("c", answer="Go east.")]
    supports = [("a", "\n".join([*ROWS, CODE])), ("a", "- a torch"), ("b", "Tents are free."), ("a", "Go east.")]
    pairs = [make_pair(f"p{n}", "", "", *each) for n, each in enumerate(supports)]
    outcomes = {each.example_id: each for each in apply(uncovered, Rows("source", passages), Rows("pairs", pairs))}
    assert outcomes["a"].example.meta["uncovered"].split("\n") == [*SENTENCES[:2], "- a mug"]
    assert outcomes["a"].scores == {"sentences": 7, "unreached": 3}
    assert [outcomes[name].reason for name in ("b", "c", "p0")] == ["covered", "ok", "reference_set"]


def test_a_short_passage_is_asked_fewer_questions():
    ctx = FakeContext(lambda *_: '{"pairs": []}')
    rows = [example("a", answer="One thing. Another."), example("b", answer="A thing. " * 20)]
    apply(questions, Rows("source", rows), ctx=ctx, n=7, prompt="{{ n }} {{ kind }}")
    asked = sorted(each["messages"][0]["content"] for each in ctx.requests)
    assert asked == ["1 indirect", "2 direct", "2 indirect", "7 direct"]


FEE, ALIKE = "What is the fee for a hut?", "What is the price for a hut?"
TWELVE = "The fee is 12 euros."
CASES = {
    "a copy": (("What are the fees for huts?", "It is twelve euros a night.", "b"), ["ok", "copy"]),
    "another number": ((FEE, "The fee is 15 euros.", "b"), ["conflict", "conflict"]),
    "a denial": ((FEE, "There is no fee.", "b"), ["conflict", "conflict"]),
    "other words": ((FEE, "The fee is 12 pounds.", "b"), ["may_conflict", "may_conflict"]),
    "twice of one passage": ((FEE, "The fee is 15 euros.", "a"), ["ok", "copy"]),
    "alike, another number": ((ALIKE, "It is 15 euros.", "b", "", "fee price"), ["may_conflict", "may_conflict"]),
    "alike, another subject": ((ALIKE, "It is 15 euros.", "b", "", "price"), ["ok", "ok"]),
    "alike, one sentence": ((ALIKE, "It is 12 euros.", "a", "one"), ["ok", "copy"]),
    "alike, another sentence": ((ALIKE, "It is 12 euros.", "a"), ["ok", "ok"]),
    "another question": (("Who gets the fee for a hut?", "It is 15 euros.", "b"), ["ok", "ok"]),
}


@pytest.mark.parametrize(("second", "reasons"), CASES.values(), ids=CASES)
def test_copies_go_and_conflicts_are_named(second, reasons):
    rows = [make_pair("one", FEE, TWELVE, "a", text="fee"), make_pair("two", *second)]
    angles = {second[0]: 1.0, FEE: 0.0, ALIKE: 0.3}
    ctx = FakeContext(vectors={text: [math.cos(angle), math.sin(angle)] for text, angle in angles.items()})
    outcomes = apply(reconcile, Rows("pairs", rows), ctx=ctx)
    assert [each.reason for each in outcomes] == reasons
    assert [each.action == "kept" for each in outcomes] == [each in ("ok", "may_conflict") for each in reasons]
    assert reasons[1] == "ok" or outcomes[1].scores == {"other": "one"}


def test_wordings_are_not_filled_up_do_not_point_at_a_text_and_a_shared_one_is_no_test():
    written = ["Tell me what I pay.", "What price does the text give?", "Name your price."]
    vectors = dict.fromkeys([FEE, ALIKE, *written], (1.0, 0.0))
    ctx = FakeContext(lambda _, chat, sample: written[sample], vectors=vectors)
    rows = [example("a", FEE, TWELVE), example("b", written[0], TWELVE)]
    outcomes = apply(reword, Rows("pairs", rows[:1]), ctx=ctx, n=4, samples=3, fill=False)
    assert {each.example.question for each in outcomes} == {FEE, written[0], written[2]} and len(outcomes) == 3
    outcomes = apply(reword, Rows("pairs", rows), ctx=ctx, n=4, samples=3, hold_out=True)
    assert not [each for each in outcomes if each.example.split == "test"]
