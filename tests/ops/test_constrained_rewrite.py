"""Which texts the constraint of `rewrite` allows."""

import asyncio
import random
import tomllib
from collections import defaultdict
from pathlib import Path

import numpy as np
import pytest

from refinery.errors import UserError
from refinery.models.local.constraint import Matcher
from refinery.models.settings import ModelSpec
from refinery.ops import rewrite
from refinery.ops._constrained import thesaurus as thesaurus_module
from refinery.ops._constrained.thesaurus import PHRASE_WORDS, load_thesaurus, read_senses

ALIKE = ["ripe mature", "many some", "dover calais", "weeks months", "two three", "plums figs"]
ALIKE += ["walking walks", "careful careless"]
WORDS = [*" ".join(ALIKE).split(), "eats", "eating", "consumes", "vertebrae", "headquarters", "results", "blue"]
WORDS += ["peptide", "foundation", "depart", "department"]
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
        run(rewrite, row(reference, question=question), ctx, preset="constrained", only_prose=False)
        return Matcher(ctx.requests[-1]["constraint"]).advance(text)

    return go


@pytest.mark.parametrize(
    ("reference", "allowed", "refused"),
    [
        ("eats ripe plums", "It is eating the ripe plums.", "It eats plums."),
        ("eats ripe plums", "It consumes ripe plums.", "It eats ripe blue plums."),
        ("eats ripe plums", "It consumes ripe plums.", "It eats mature plums."),
        ("walking, careful", "It walks, and careful", "It walks, and careless"),
        ("They depart", "They also depart", "They department"),
        ("It carries plums", "It transports plums.", "It plums."),
        ("It transports plums", "It also transports plums.", "It carries plums."),
        ("We figured out why", "We determined why.", "We determined out why."),
        ("the taste or flavor", "its taste or flavor", "the flavor or flavor"),
        ("Oil makes it smooth", "Oil also makes it smooth.", "Oil is smooth."),
        ("Front\n\nDoor sticks", "Front:\n\nThe door sticks.", "The front, whose door sticks."),
        ("It rains.", "It also rains.", "It rains. ."),
        ("an open term", "It is an open term.", "It is open."),
        ("owls hunt mice", "Owls also hunt mice.", "Mice hunt owls."),
        ("We sail when it rains", "We also sail when it rains.", "We sail, it rains."),
        ("peptidyl, peptde", "peptidyl, peptide", "peptide, peptide"),
        ("Mail delivered to Dover", "Mail is provided to Dover.", "Mail provides Dover."),
        ("Mud, one boot", "Mud and one boot", "Mud, with one boot"),
        ("Mud and the boots", "Mud and also the boots", "Mud of the boots"),
        ("Mud, used on walls", "Mud, which is used on walls", "Mud, since used on walls"),
        ("Mud, boots in rain", "Mud, and boots that are in rain", "Mud that is boots in rain"),
        ("It rains and can hail", "It rains, and it can hail", "It rains, as it can hail"),
        ("Clay under walls", "Clay is found under walls", "Clay is a foundation under walls"),
        ("It is described so", "It is referred to so", "It refers to so"),
        ("Wax produced by bees", "Wax is made by bees", "Wax makes bees"),
        ("a clay foundation", "the clay foundation", "the clay"),
        ("We rowed and fished", "We rowed and also fished", "We rowed, which fished"),
        ("It rains. Signs of hail", "It rains. There are signs of hail", "It rains. These are signs of hail"),
        ("Aim and the risk", "The aim, as well as the risk", "Aim: the risk"),
        ("With sun, figs ripen", "With the sun, figs ripen", "The sun, figs ripen"),
        ("Figs from Dover", "The figs are from Dover", "The figs are in Dover"),
        ("Signs: mud. Cure: soap", "Signs:\nMud.\nCure: soap", "Signs:\n- Mud.\n- Cure: soap"),
        ("* mud\n* soap", "* Mud\n* Soap", "- Mud\n* Soap"),
        ("Pond - wet", "The pond is wet", "The frog is in the pond - wet"),
        ("It is blve", "It is blue", "It is ripe"),
        ("Pack it.\n1. Boots\n2. Maps", "Pack it.\n\n1. Boots.\n2. The maps", "Pack it. 1. Boots. 2. Maps"),
        ("Pack:\n- boots\n- maps", "Pack the following:\n- Boots\n- Maps", "Pack boots and maps"),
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
        ("It is -4.5 C", "It is at -4.5 C.", "It is 4.5 C."),
        ("Rust is caused by rain", "Rust is due to rain.", "Rust results in rain."),
        ('He said "ripe plums"', 'He has said: "ripe plums".', 'He said "the ripe plums".'),
        ("JavaScript runs", "JavaScript also runs.", "JavaScript RUNS."),
        ("Front\nDoor sticks", "Front: the door sticks.", "The front door sticks."),
        ("It rains.\n\nWe sail.", "It rains.\n\nWe also sail.", "It rains. We sail."),
        ("It rains, we sail", "It rains and we sail.", "It rains since we sail."),
        ("It is on rocks.", "It is found on rocks.", "The frog is on rocks."),
        ("It is 5 - 3", "That is 5 - 3.", "It is 5, 3."),
        ("Run `a in b`", "Also run `a in b`.", "Run `a b`."),
        ("Many people watch This is Us.", "Lots of people watch This is Us.", "Many people watch. This is Us."),
        ("We use PostgreSQL.", "We utilize PostgreSQL.", "We use Postgre SQL."),
        ("Ask McDonald.", "Also ask McDonald.", "Ask Mc and Donald."),
        ("New York is big.", "New York is large.", "New and York is big."),
        ("Go from Leeds to York.", "Go from Leeds, to York.", "Go from Leeds via York."),
        ("We will refund you.", "We will also refund you.", "You will refund us."),
        ("They will call.", "They will also call.", "We will call."),
        ("It broke the pane.", "That broke the pane.", "You broke the pane."),
        ("Send the form to Anna.", "Send a form to Anna.", "Send the form from Anna."),
        ("It is a gift for Anna.", "That is a gift for Anna.", "It is a gift from Anna."),
        ("It was founded early.", "That was founded early.", "It was early."),
        ("the DOC", "It is the DOC.", "the Doc"),
        ("plms", "the plms", "plums"),
        ("Depth - 8, or so", "The depth is 8, or so.", "Depth -8, or so"),
        ("Oaks, elms", "Oaks and elms", "Oaks,, elms"),
        ("On rocks. It hides.", "The frog is on rocks, and it hides.", "On rocks. The frog hides."),
    ],
)
def test_what_a_rewrite_may_say(match, reference, allowed, refused):
    assert [match(reference, text).is_complete for text in (reference, allowed, refused)] == [True, True, False]


PROSE = """Dr. Lee PostgreSQL iPhone McDonald's javascript notebook within itself into upon whereas cannot don't
This is The It we you from to by and a the many lots of caused oddly shaped New York km/h C++ --force .NET -4.5
1,000 9:45 50% £5 x_1=2 e.g. U.S.A. well-known https://example.org/a_b?x=1 Ünal’s café—İzmir 東京 🙂
& = > - * ... ripeplums gumsFatigue"""
FRAMES = ["{}"] * 8 + ["{}.", "{},", "{}?", "{}:", "{};", "({})", '"{}"', "**{}**", "`{}`", ",{}", "{},,", "| {} |"]
GAPS = [" "] * 20 + [
    "  ",
    "    ",
    "\t",
    "\u00a0",
    "\n",
    "\n\n",
    " \r\n",
    "\n\n\n",
    "\n- ",
    "\n   2. ",
    "\n# ",
    "\n```\n",
]


def draw_prose(seed):
    draw = random.Random(seed)
    drawn = draw.choices(PROSE.split(), k=draw.randrange(1, 12))
    return "".join(draw.choice(GAPS) + draw.choice(FRAMES).format(word) for word in drawn).strip()


def test_the_constraint_accepts_its_own_reference(match):
    assert [text for text in map(draw_prose, range(200)) if not match(text, text).is_complete] == []


def test_the_constraint_splits_no_word(match):
    for text in map(draw_prose, range(200, 260)):
        begun = match(text, "")
        for place, character in enumerate(text[:-1], 1):
            begun = begun.advance(character)
            if text[place - 1 : place + 1].isalnum():
                parted = [gap + text[place:] for gap in (" ", ". ", ", ", " and ")]
                assert not any(begun.advance(rest).is_complete for rest in parted), (text[:place], text[place:])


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


def test_a_preposition_earns_nothing(match):
    assert match("eats ripe", "eats with ripe").credit == 0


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


def test_no_phrase_of_the_thesaurus_is_too_long_to_be_found_or_has_two_senses():
    thesaurus = load_thesaurus()
    assert max(len(each.split()) for each in (*thesaurus.senses, *thesaurus.alternatives)) == PHRASE_WORDS
    listed = tomllib.loads(Path(thesaurus_module.__file__).with_suffix(".toml").read_text("utf-8"))
    for line in "; ".join(listed["synonyms"].splitlines()).split("; "):
        phrases = line.split(", ")
        assert [read_senses(each) for each in phrases] == [phrases[:1]] * len(phrases)
    assert not [each for each in listed["links"].split(",") if read_senses(each)]
