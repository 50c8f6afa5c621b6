"""`restore_words`."""

from itertools import product

import pytest

from refinery.ops import faithfulness_filter, restore_words

QUESTION = "What is there to know about the frog?"


@pytest.fixture
def ctx(fake):
    return fake(entailments=lambda *pair: (0.99, 0.0))


@pytest.mark.parametrize(
    ("old", "new", "is_restored"),
    [
        ("is endemic to the island", "is native to the island", True),
        ("is at its most popular", "is at its most visited", True),
        ("is the loudest of all time on the island", "is the loudest globally on the island", True),
        ("is the loudest of all time", "is the loudest globally", False),  # too little follows
        ("is endemic to the island", "is found close to the island", False),
        ("is on the rocky western island", "is on the western island", False),
        ("eats what the heron has left", "eats what the one has left", False),
        ("is a large one on the island", "is a big one on the island", False),
        ("is on the IUCN list", "is on the island conservation list", True),
        ("is on the island", "is on the sunny island", True),
        ("is endemc to the island", "is endemic to the island", False),
        ("lives for ten yrs on the island", "lives for ten years on the island", False),
        ("sits and hunts on the island", "sits and feeding on the island", False),
        ("is (oddly) green on the island", "is strangely green on the island", False),
        ("is a green one with brown legs", "is a brown one with green legs", False),
    ],
)
def test_a_swapped_word_is_put_back_where_it_fits(run, row, ctx, old, new, is_restored):
    text, mended = (f"In spring, this frog {each}." for each in (new, old))
    outcome = run(restore_words, row(f"This frog {old}.", text, QUESTION), ctx)
    expected = (mended, (mended, text), "ok") if is_restored else (text, (), "nothing_replaced")
    assert (outcome.example.response, outcome.example.candidates, outcome.reason) == expected


def test_the_option_and_the_reasoning_stay_and_no_text_is_offered_twice(run, row, ctx):
    question = "Which of these is the frog?\nA. Rana\nB. Bufo"
    form = (
        "<think>It is native to the island.</think>The answer is A, Rana. It is {} to the island, and it is {} there."
    )
    texts = form.format("native", "scarce"), form.format("local", "rare")
    example = row("A. Rana. It is endemic to the island, and it is rare there.", texts[0], question, candidates=texts)
    outcome = run(restore_words, example, ctx)
    assert outcome.example.candidates == (form.format("endemic", "rare"), *texts)
    assert outcome.scores == {"restored": [0]}


def test_another_language_is_left_alone(run, row, ctx):
    reference = "Der Frosch ist auf der Insel häufig, und er frisst dort die Mücken."
    example = row(reference, reference.replace("Insel", "Hallig"), "Wo ist der Frosch zu Hause?")
    assert run(restore_words, example, ctx).reason == "nothing_replaced"


def test_the_restored_text_is_the_closest_although_the_question_has_the_word(run, row, ctx):
    texts = ("A frog that is native to the island.", "A small frog that is endemic to the island.")
    example = row("The frog is endemic to the island.", texts[0], "Is it endemic or native?", candidates=texts)
    assert run(faithfulness_filter, example, ctx, keep="closest").example.candidates == texts[1:]


def test_a_passage_of_a_thousand_words_is_read_like_a_short_one(run, row, ctx):
    food = " with the ".join("".join(letters) for letters in product("bdgkm", "aeiou", "lprz", "aiou"))
    reference = f"The frog eats {food} beside ripe plums there."
    swapped, cut = reference.replace("ripe", "sweet"), reference.replace("ripe ", "")
    assert run(restore_words, row(reference, swapped, QUESTION), ctx).example.response == reference
    (doubt,) = run(faithfulness_filter, row(reference, cut, QUESTION), ctx, word_encoder="words").scores["doubts"]
    assert doubt["detail"] == "ripe"
