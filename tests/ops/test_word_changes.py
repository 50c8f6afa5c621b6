"""`word_encoder`: each sentence keeps its content words."""

import asyncio
from collections import defaultdict
from functools import partial

import numpy as np
import pytest

from refinery.errors import UserError
from refinery.models.encoder import resolve
from refinery.models.local.entailment import DEFAULT
from refinery.models.services import Services
from refinery.ops import Context, faithfulness_filter, restore_sentences
from refinery.ops._alignment import Passage
from refinery.ops._content_words import read_senses
from refinery.ops._thesaurus import LINKS, SYNONYMS
from refinery.ops._word_changes import ENCODER, compare_words
from refinery.store.store import Store

UNKNOWN = "bladder blader seaww seawead epi unsalt greencarp goemon holdfast upto yrs nlb"
ALIKE = ["ripe mature", "many some", "dover calais", "bladderwrack algae", "shuts closes", "bring take"]
ALIKE += ["cm mm", "weeks months", "fahrenheit celsius"]
QUESTION = "What is on the shore?"


class Vocabulary:
    def __contains__(self, word):
        return not word.startswith(tuple(UNKNOWN.split()))


def knowing_words(fake):
    """Words that are alike have a cosine of 0.6, and others none."""
    axes = iter(np.eye(200))
    vectors = defaultdict(lambda: next(axes))
    for first, second in map(str.split, ALIKE):
        vectors[second] = 0.6 * vectors[first] + 0.8 * next(axes)
    return fake(entailments=lambda *pair: (0.99, 0.0), vocabulary=Vocabulary(), vectors=vectors)


def skip_unless_found(*names):
    try:
        list(map(resolve, names))
    except UserError as error:
        pytest.skip(str(error))


@pytest.fixture
def doubt(run, row, fake):
    """Gives "-word" for a lost one, "+word" for a new one, "<word" for a turned comparison, or None."""

    def go(reference, response, question=QUESTION):
        example, ctx = row(reference, response, question), knowing_words(fake)
        assert run(faithfulness_filter, example, ctx).reason == "ok"
        (found,) = run(faithfulness_filter, example, ctx, word_encoder="words").scores["doubts"]
        return (
            found and {"lost_word": "-", "new_word": "+", "turned_comparison": "<"}[found["reason"]] + found["detail"]
        )

    return go


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("bladderwrack", "bladderwrack", None),
        ("bladderwrack", "bladerwrack", "-bladderwrack"),
        ("seaweed", "bladderwrack seaweed", "+bladderwrack"),
        ("seaweed", "seawweed", "-seaweed"),
        ("epilithic algae", "epiphytic algae", "-epilithic"),
        ("bladderwrack", "brown algae", "-bladderwrack"),
        ("unsalted weeds", "salted weeds", "-unsalted"),
        ("seawead", "seaweed", None),
        ("seawead", "swell", "-seawead"),
        ("bladerwrack", "bladderwrack", None),
        ("bladderwrock", "bladderwrick", "-bladderwrock"),
        ("greencarpit", "green carpet", None),
        ("bladderwrack", "bladder-wrack", None),
        ("goemon", "goémon", None),
        ("holdfasts", "a holdfast", None),
        ("NLB sand", "sand", "-nlb"),
    ],
)
def test_a_term_must_stay_unless_it_is_a_typo_that_is_mended(doubt, old, new, expected):
    assert doubt(f"The shore is covered in {old}.", f"It is {new} that covers the shore.") == expected


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("eats the ripe plums", "eats the plums", "-ripe"),
        ("eats the ripe plums", "eats the mature plums", None),
        ("eats the ripe plums", "eats the blue plums", "-ripe"),
        ("eats the ripe plums", "eats the plums once ripe", None),
        ("eats the plums", "eats the soft blue plums", "+blue"),
        ("eats the ripe figs or the ripe plums", "eats the ripe figs or the plums", None),
        ("eats big soft ripe figs or big soft ripe plums", "eats big soft ripe figs or plums", "-ripe"),
        ("has long toes with spots on its back and toes", "has long toes with spots on its back", "-toes"),
        ("sings by the pond when rain falls", "sings loudly, all night long, by the pond", "-rain"),
        ("can jump and bite but is shy", "can jump but it is shy", "-bite"),
        ("eats many flies", "eats some flies", "-many"),
        ("eats many flies and some ants", "consumes some ants as well as lots of flies", None),
        ("eats flies", "usually eats flies", "+usually"),
        ("finds ants sweeter than flies", "finds flies sweeter than ants", "<flies"),
        ("finds ants sweeter than flies", "finds that ants are sweeter than the flies", None),
        ("would bite", "would likely bite", "+likely"),
        ("may bite", "does bite", "-may"),
        ("can't bite", "is unable to bite", None),
        ("does not bite, and does not sing", "does not bite, and does sing", "-not"),
        ("is likely to bite", "likes to bite", "-likely"),
        ("hops by Dover", "hops by calais", "-dover"),
        ("has a Tumour and anaemia, once paralysed", "has anemia and a tumor, once paralyzed", None),
        ("eats -> flies", "does eat flies", None),
        ("fills up the pond", "fills the pond", None),
        ("lives upto 3 yrs", "lives up to three years", None),
        ("sleeps at 40F, or 4 °C", "sleeps at 40 degrees Fahrenheit or 4 degrees Celsius", None),
        ("sleeps at 40 °F", "sleeps at 40 °C", "-fahrenheit"),
        ("grows 3 cm in 2 wks", "grows 3 centimetres in 2 weeks", None),
        ("grows 3 cm", "grows 3 millimeters", "-cm"),
        ("grows 3 cm", "grows 3 mm", "-cm"),
        ("grows for 3 weeks", "grows for 3 months", "-weeks"),
        ("stopped carrying flies", "stops, and carries a fly", None),
    ],
)
def test_what_a_sentence_may_lose_and_gain(doubt, old, new, expected):
    assert doubt(f"It is small. The frog {old}.", f"It is small. Also, the frog {new}.") == expected


@pytest.mark.parametrize(
    ("response", "question", "expected"),
    [
        ("The bladderwrack is on rocks. It is dry at noon.", "Where is the bladderwrack?", None),
        ("It is on rocks. The bladderwrack is dry at noon.", "Where is the bladderwrack?", "+bladderwrack"),
        ("It is on rocks and bladderwrack. It is dry at noon.", "Is it on the bladderwrack?", "+bladderwrack"),
        ("It is on sand, on rocks. It is dry at noon.", "Is it on mud, sand, or rocks?", "+sand"),
        ("It is not on rocks. It is dry at noon.", "Why is it not wet?", "+not"),
    ],
)
def test_only_the_opening_may_take_up_the_question(doubt, response, question, expected):
    assert doubt("It is on rocks. It is dry at noon.", response, question) == expected


@pytest.mark.parametrize(
    ("answer", "response"),
    [
        ("Bring some food. Namely, bread, cheese, and figs.", "Take some food: bread, cheese and figs."),
        ("GREY SEAL PUP A grey seal pup is white.", "The pup of a grey seal is white."),
        ("The map is in the BAEDEKER.", "You find the map in the Baedeker."),
    ],
)
def test_an_aside_or_a_heading_in_capitals_may_be_lost(doubt, answer, response):
    assert doubt(answer, response) is None


@pytest.mark.parametrize(
    ("answer", "response"),
    [
        ("1) Fresh bread\n2) Hard cheese\n3) Dried figs", "There are fresh bread, hard cheese and dried figs."),
        ("We keep them upto 3 years, or 6 yrs.", "For up to 3 years, or 6 years, we keep them."),
        ("The DOSE is low. The dose is fixed.", "The dose is low and fixed."),
        ("We fill up the jar and hand out the figs.", "We fill the jar and hand you the figs."),
    ],
)
def test_a_list_mark_a_spelling_or_a_particle_is_no_lost_word(doubt, answer, response):
    assert doubt(answer, response) is None


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("At dawn the ferry leaves the northern pier.", "Buy NLB tickets beforehand.", None),
        ("The ferry leaves from the pier.", "Buy NLB tickets beforehand.", "-northern"),
        ("The ferry leaves from the pier.", "Do try hard to buy NLB tickets beforehand.", "-northern"),
        ("The ferry to the island leaves from the pier.", "Buy NLB tickets beforehand.", "-northern"),
        ("At dawn the ferry leaves the northern pier.", "Buy tickets beforehand.", "-nlb"),
        ("At dawn the ferry leaves the northern pier.", "Buy new lake board tickets beforehand.", "-nlb"),
    ],
)
def test_neither_filler_nor_a_guess_makes_up_for_a_word(doubt, first, second, expected):
    reference = "The ferry leaves from the northern pier at dawn. Buy tickets from the NLB beforehand."
    assert doubt(reference, f"{first} {second}", "How do I get to the island?") == expected


def test_a_heading_keeps_the_words_that_only_it_has(doubt):
    assert doubt("GREY SEAL PUP A seal pup is white.", "The pup of a seal is white.") == "-grey"


def test_an_aside_that_the_default_check_lets_go_may_be_a_fact(doubt):
    assert doubt("Here are the picks from above that we grow: figs.", "The picks that we grow are figs.") == "-above"


def test_another_sentence_does_not_make_up_for_a_word(doubt):
    reference = "The shore is covered in weed. The weed is dry at low tide."
    assert doubt(reference, "Weed covers the shore. At low tide the sand is dry.") == "-weed"


def test_a_word_of_the_question_stands_for_no_other(doubt):
    assert doubt("The plums are ripe.", "Those plums are mature.", "Are the plums mature?") == "-ripe"


def test_two_synonyms_are_closer_than_one_word_that_is_only_alike(run, row, fake):
    texts = "It eats the large mature plums.", "It consumes the big ripe plums."
    example = row("It eats the large ripe plums.", texts[0], QUESTION, candidates=texts)
    for encoder, closest in zip([None, "words"], texts, strict=True):
        outcome = run(faithfulness_filter, example, knowing_words(fake), keep="closest", word_encoder=encoder)
        assert outcome.example.candidates == (closest,)


def test_a_list_that_an_english_request_has_sorted_is_read(doubt):
    fruit, nuts = "plum, fig, pear, lime, date, kiwi, peach", "pecan, acorn, almond, hazel, cashew, walnut"
    question = f"sort the following, fruit vs nuts: {nuts}, {fruit}"
    assert doubt(f"fruit: {fruit}\nnuts: {nuts}", f"Fruit include {fruit}. Nuts include {nuts}.", question) is None


def test_notes_may_become_a_sentence(doubt):
    response = "These include fresh bread, hard cheese and dried figs."
    assert doubt("1) Fresh bread\n2) Hard cheese\n3) Dried figs", response) is None


def test_every_synonym_reads_as_the_first_of_its_line():
    for line in SYNONYMS.strip().splitlines():
        phrases = line.split(", ")
        assert [read_senses(each) for each in phrases] == [phrases[:1]] * len(phrases)
    assert not [each for each in LINKS.split(",") if read_senses(each)]


def test_the_sentence_with_a_spoilt_term_is_restored(run, row, fake):
    first, reworded = "The shore is covered in a large green carpet.", "A large green carpet covers the shore."
    example = row(f"{first} It is wet bladderwrack.", f"{reworded} That is wet bladerwrack.", QUESTION)
    outcome = run(restore_sentences, example, knowing_words(fake), word_encoder="words")
    assert outcome.example.response == f"{reworded} It is wet bladderwrack."


@pytest.mark.slow
def test_the_examples_of_the_manual_hold_under_the_real_models(tmp_path):
    skip_unless_found(DEFAULT, ENCODER)
    expected = {
        ("the ripe plums", "the plums"): "ripe",
        ("the shop shuts", "the shop closes"): None,
        ("many plums", "some plums"): "many",
        ("it may rain", "it does rain"): "may",
        ("for 3 weeks", "for 3 months"): "weeks",
        ("it is in Dover", "it is in Calais"): "dover",
        ("pneumatosis", "pneumatois"): "pneumatosis",
        ("veebrae", "vertebrae"): None,
    }

    async def list_changes():
        ctx = Context("check", 0, Services({}, Store(tmp_path / "store.duckdb"), None))
        vocabulary, embed = await ctx.read_vocabulary(DEFAULT), partial(ctx.embed, ENCODER)
        return [await compare_words(Passage(*pair), "", vocabulary, embed, is_opening=False) for pair in expected]

    assert [each.doubt and each.doubt.detail for each in asyncio.run(list_changes())] == list(expected.values())


@pytest.mark.slow
@pytest.mark.parametrize("name", [DEFAULT, "all-MiniLM-L6-v2", "HuggingFaceTB/SmolLM2-135M-Instruct"])
def test_each_kind_of_tokenizer_knows_words_and_names_but_no_typo(name):
    skip_unless_found(name)
    vocabulary = asyncio.run(Context("check", 0, Services({}, None, None)).read_vocabulary(name))
    words = ["important", "portugal", "imporlant", "bladderwrack"]
    assert [word for word in words if word in vocabulary] == words[:2]
