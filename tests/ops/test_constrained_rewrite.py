"""Which texts the constraint of `rewrite` allows."""

import asyncio
from collections import defaultdict

import numpy as np
import pytest

from refinery.errors import UserError
from refinery.models.local.constraint import Matcher
from refinery.models.settings import ModelSpec
from refinery.ops import rewrite
from refinery.ops._constrained.content_words import read_senses
from refinery.ops._constrained.thesaurus import LINKS, SYNONYMS

ALIKE = ["ripe mature", "many some", "dover calais", "weeks months", "two three", "plums figs"]
ALIKE += ["silent silence", "careful careless"]
WORDS = [*" ".join(ALIKE).split(), "eats", "eating", "consumes", "vertebrae", "headquarters", "results", "blue"]
WORDS += ["peptide", "foundation"]
EXAM = "Which tree is evergreen?\nA. Oak\nB. Holly"


@pytest.fixture
def ctx(fake, monkeypatch):
    """Words that are alike have a cosine of 0.8, and others none."""
    monkeypatch.setattr("refinery.ops._constrained.lexicon.list_vocabulary", lambda name: WORDS)
    axes = iter(np.eye(40))
    vectors = defaultdict(lambda: next(axes))
    for first, second in map(str.split, ALIKE):
        vectors[second] = 0.8 * vectors[first] + 0.6 * next(axes)
    return fake(answers=lambda *_: "A text.", vectors=vectors)


@pytest.fixture
def match(run, row, ctx):
    def go(reference, text, question="Where is the frog?"):
        run(rewrite, row(reference, question=question), ctx, preset="constrained")
        return Matcher(ctx.requests[-1]["constraint"]).advance(text)

    return go


@pytest.mark.parametrize(
    ("reference", "allowed", "refused"),
    [
        ("eats ripe plums", "It is eating the ripe plums.", "It eats plums."),
        ("eats ripe plums", "It consumes ripe plums.", "It eats ripe blue plums."),
        ("eats ripe plums", "It consumes ripe plums.", "It eats mature plums."),
        ("silent, careful", "in silence, and careful", "in silence, and careless"),
        ("It carries plums", "It transports plums.", "It plums."),
        ("It transports plums", "It also transports plums.", "It carries plums."),
        ("We figured out why", "We determined why.", "We determined out why."),
        ("the taste or flavor", "its taste or flavor", "the flavor or flavor"),
        ("ripeplums, p56Figs", "ripe plums, p56. Figs", "rip eplums, p56. Figs"),
        ("Oil makes it smooth", "Oil also makes it smooth.", "Oil is smooth."),
        ("Front\n\nDoor sticks", "Front:\n\nThe door sticks.", "The front, whose door sticks."),
        ("It rains.", "It also rains.", "It rains. ."),
        ("an open term", "It is an open term.", "It is open."),
        ("owls hunt mice", "Owls also hunt mice.", "Mice hunt owls."),
        ("pg 4, page 5", "page 4, page 5", "page 4, pg 5"),
        ("We sail when it rains", "We also sail when it rains.", "We sail, it rains."),
        ("Rains stas", "The rains stas.", "Rains remain."),
        ("peptidyl, peptde", "peptidyl, peptide", "peptide, peptide"),
        ("Mail delivered to Dover", "Mail is provided to Dover.", "Mail provides Dover."),
        ("Sore gumsFatigue", "Sore gums, and fatigue.", "Sore gums, which is fatigue."),
        ("Mud, one boot", "Mud and one boot", "Mud, with one boot"),
        ("Mud and the boots", "Mud and also the boots", "Mud of the boots"),
        ("Mud, used on walls", "Mud, which is used on walls", "Mud, since used on walls"),
        ("Mud, boots in rain", "Mud, and boots that are in rain", "Mud that is boots in rain"),
        ("It rains and can hail", "It rains, and it can hail", "It rains, as it can hail"),
        ("Clay under walls", "Clay is found under walls", "Clay is a foundation under walls"),
        ("It is described so", "It is referred to so", "It refers to so"),
        ("Wax produced by bees", "Wax is made by bees", "Wax makes bees"),
        ("a clay foundation", "the clay foundation", "the clay"),
        ("Oddly shaped figs", "The oddly shaped figs", "Oddly, shaped figs"),
        ("It gets a check", "It also gets checks", "It gets checked"),
        ("Stems hollowSurface waxy", "Stems are hollow. The surface is waxy", "Stems are hollow on the surface, waxy"),
        ("We rowed and fished", "We rowed and also fished", "We rowed, which fished"),
        ("It rains. Signs of hail", "It rains. There are signs of hail", "It rains. These are signs of hail"),
        ("Oaks, elms", "Oaks; elms", "Oaks. , elms"),
        ("sore gums Fatigue", "sore gums and fatigue", "sore gums from fatigue"),
        ("Fills gaps Repair of nets", "It fills gaps. The repair of nets", "It fills gaps during repair of nets"),
        ("Plums MapleElm", "Plums: maple, elm", "Plums include maple, elm"),
        ("red spotsIn May it rains", "red spots in May it rains", "red spots occur in May it rains"),
        ("Aim and the risk", "The aim, as well as the risk", "Aim: the risk"),
        ("With sun, figs ripen", "With the sun, figs ripen", "The sun, figs ripen"),
        ("Figs from Dover", "The figs are from Dover", "The figs are in Dover"),
        ("I answer letters", "I also answer letters", "I have letters"),
        ("Signs: mud. Cure: soap", "Signs:\nMud.\nCure: soap", "Signs:\n- Mud.\n- Cure: soap"),
        ("* mud\n* soap", "* Mud\n* Soap", "- Mud\n* Soap"),
        ("Pond - wet", "The pond is wet", "The frog is in the pond - wet"),
        ("It is blve", "It is blue", "It is ripe"),
        ("It isripe, inblue", "It is ripe, inblue", "It is ripe, in blue"),
        ("theblue-green sea", "the blue-green sea", "the blue sea"),
        ("Pack it.\n1. Boots\n2. Maps", "Pack it.\n\n1. Boots.\n2. The maps", "Pack it. 1. Boots. 2. Maps"),
        ("Pack:\n- boots\n- maps", "Pack the following:\n- Boots\n- Maps", "Pack boots and maps"),
        ("Rates at noon respectively. Mud", "The rates at noon. Mud", "The rates at noon are: . Mud"),
        ("wet/ dry", "It is wet/dry", "It is wet. /dry"),
        ("It is halting", "It is stopping", "It is haltting"),
        ("many plums", "numerous plums", "some plums"),
        ("two weeks", "for two weeks", "three weeks"),
        ("two weeks", "for two weeks", "two months"),
        ("It is in Dover.", "It is located in Dover.", "It is in Calais."),
        ("It is in the US.", "It is located in the US.", "It is located there."),
        ("plums or figs", "the plums or the figs", "figs or plums"),
        ("It doesn't sink.", "It does not sink.", "It does sink."),
        ("It is typical.", "That is typical.", "It is atypical."),
        ("7 veebrae", "It has 7 vertebrae.", "It has 7 plums."),
        ("the head quarters", "the headquarters", "the head"),
        ("It is -4.5 C", "It is at -4.5 C.", "It is 4.5 C."),
        ("Rust is caused by rain", "Rust is due to rain.", "Rust results in rain."),
        ('He said "ripe plums"', 'He has said: "ripe plums".', 'He said "the ripe plums".'),
        ("Sore gumsFatigue & thirst", "Sore gums, fatigue and thirst.", "Sore gums and thirst."),
        ("JavaScript runs", "JavaScript also runs.", "JavaScript RUNS."),
        ("Front\nDoor sticks", "Front: the door sticks.", "The front door sticks."),
        ("It rains.\n\nWe sail.", "It rains.\n\nWe also sail.", "It rains. We sail."),
        ("It rains, we sail", "It rains and we sail.", "It rains since we sail."),
        ("It is on rocks.", "It is found on rocks.", "The frog is on rocks."),
        ("It is 5 - 3", "That is 5 - 3.", "It is 5, 3."),
        ("Run `a in b`", "You run `a in b`.", "Run `a b`."),
        ("the DOC", "It is the DOC.", "the Doc"),
        ("plms", "the plms", "plums"),
        ("Depth - 8, or so", "The depth is 8, or so.", "Depth -8, or so"),
        ("Oaks, elms", "Oaks and elms", "Oaks,, elms"),
        ("On rocks. It hides.", "The frog is on rocks, and it hides.", "On rocks. The frog hides."),
    ],
)
def test_what_a_rewrite_may_say(match, reference, allowed, refused):
    assert [match(reference, text).is_complete for text in (reference, allowed, refused)] == [True, True, False]


@pytest.mark.parametrize(
    "reference",
    [
        "1. Boots\n2. A map\n   - in colour\n\n**Note:** it’s £5 (e.g. at https://example.org/a_b?x=1).",
        "# Title\n\n| a | b |\n|---|---|\n| 1,000 | 9:45 |",
        "Ünal’s café—“İzmir”—opens 24/7 🙂 ... at x_1=2.Then U.S.A.shuts,too",
    ],
)
def test_the_reference_itself_is_always_a_way_through(match, reference):
    assert match(reference, reference).is_complete


@pytest.mark.parametrize("reference", ["red spotsIn rare cases", "red spots In rare cases"])
def test_a_sentence_gets_back_the_full_stop_before_it(match, reference):
    texts = "red spots. In rare cases", "red spots in rare cases"
    assert [match(reference, text).is_complete for text in texts] == [True, False]


def test_the_option_leads(match):
    texts = [f"The correct answer is {option}. It keeps its leaves." for option in ("B. Holly", "A. Oak")]
    assert [match("B. Holly. Keeps leaves", text, EXAM).is_complete for text in texts] == [True, False]


def test_a_synonym_earns_more_than_a_filler_and_an_inflection_nothing(match):
    credits = [match("eats ripe", text).credit for text in ("consumes ripe", "eats the ripe", "eating ripe")]
    assert credits[0] > credits[1] > credits[2] == 0


def test_a_link_has_synonyms_too(match):
    assert match("Rust is seen", "Rust is observed").credit == 1


def test_a_synonym_does_not_pay_for_a_lost_word(match):
    assert [match("won by many laps", text).credit for text in ("won by numerous", "won numerous")] == [1, 0]


@pytest.mark.parametrize(
    ("reference", "rest"),
    [
        ("B. Holly. Ans- B. HollySAP is thick", "SAP is thick"),
        ("B. Holly. Ans: B. Holly2nd year leaves stay", "2nd year leaves stay"),
        ("B. Holly. Ans. HollyLeaves stay", "Leaves stay"),
        ("B. Holly. Ans. Holly keeps leaves", "Ans. Holly keeps leaves"),
    ],
)
def test_an_option_that_has_run_into_its_explanation_is_said_once(match, reference, rest):
    assert match(reference, f"The correct answer is B. Holly. {rest}", EXAM).is_complete


def test_a_preposition_earns_nothing(match):
    assert match("eats ripe", "eats from ripe").credit == 0


def test_the_question_guides_the_search(match):
    assert match("plums", "", "What is ripe?").constraint.guide == "What is ripe?"


@pytest.mark.parametrize(
    ("reference", "searched", "paraphrases"),
    [
        ("Ann rows the boat.", "Ann rows the boat.", 2),
        ("Ann rows the boat.", "It is Ann who is rowing this boat.", 0),
        ("Ann rows the boat. " * 8, "Ann rows the boat. " * 8, 0),
    ],
    ids=["a copy", "reworded", "long"],
)
def test_a_short_answer_that_stays_a_copy_is_paraphrased(run, row, ctx, reference, searched, paraphrases):
    ctx.answers = lambda model, messages, sample: [searched, "The rower is Ann.", "Ann, say the notes."][sample]
    outcome = run(rewrite, row(reference), ctx, preset="constrained", paraphrases=2)
    assert outcome.example.candidates[1:] == ("The rower is Ann.",) * bool(paraphrases)
    assert [(each.get("constraint"), each["temperature"]) for each in ctx.requests[1:]] == [(None, 0.5)] * paraphrases


def test_a_paraphrase_gets_its_option_back(run, row, ctx):
    reference = "B. Holly. Keeps leaves"
    ctx.answers = lambda model, messages, sample: [reference, "Its leaves stay on."][sample]
    outcome = run(rewrite, row(reference, question=EXAM), ctx, preset="constrained", paraphrases=1)
    assert outcome.example.candidates[1] == "B. Holly. Its leaves stay on."


@pytest.mark.parametrize(
    ("reference", "text", "is_intact"),
    [
        ("Many signs: red ink", "Lots of signs: red", True),
        ("Many signs, red ink", "Lots of signs, red", False),
        ("Big signs, red ink", "Large signs, red", True),
        ("Many signsRusty nails", "Lots of signs. Rusty", True),
        ("Many signs Rusty nails", "Lots of signs. Rusty", False),
    ],
)
def test_which_edits_a_stalled_search_keeps(match, reference, text, is_intact):
    assert match(reference, text).is_intact == is_intact


def test_rows_share_the_words_of_the_encoder(row, ctx, monkeypatch):
    opened, params = [], rewrite.Params(preset="constrained")
    monkeypatch.setattr("refinery.ops._constrained.lexicon.list_vocabulary", lambda name: opened.append(name) or WORDS)
    asyncio.run(ctx.map(lambda each: rewrite.apply(each, params, ctx), [row(), row("Lyon")]))
    assert (opened, len(ctx.requests)) == (["all-MiniLM-L6-v2"], 2)


def test_what_cannot_be_constrained_is_refused(match, monkeypatch):
    served = {"self": ModelSpec(backend="vllm", model="m")}
    for preset, count in ("constrained", 1), ("faithful", 0):
        assert len(list(rewrite.mistakes(rewrite.Params(preset=preset), [], served))) == count
    with pytest.raises(ValueError, match="samples"):
        rewrite.Params(preset="constrained", samples=2)
    monkeypatch.setattr("refinery.ops._constrained.lexicon.list_vocabulary", lambda name: [])
    with pytest.raises(UserError, match="WordPiece"):
        match("plums", "plums")


def test_every_synonym_reads_as_the_first_of_its_line():
    for line in SYNONYMS.strip().splitlines():
        phrases = line.split(", ")
        assert [read_senses(each) for each in phrases] == [phrases[:1]] * len(phrases)
    assert not [each for each in LINKS.split(",") if read_senses(each)]
