"""`restore_words`, and the phrases that `keep_phrases` looks for."""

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


@pytest.mark.parametrize(
    ("old", "new", "lost"),
    [
        ("eats the ripe plums there", "eats the plums there", "ripe"),
        ("eats the ripe plums there", "eats the mature plums there", None),
        ("eats the ripe plums there", "eats the plums there once ripe", None),
        ("eats the ripe figs or the ripe plums there", "eats the ripe figs or the plums there", None),
        ("has long toes with spots on its back and toes", "has long toes with spots on its back", "and toes"),
        ("sings by the pond when warm rain falls", "sings loudly, all night long, by the pond", "when warm rain falls"),
        ("sings by the pond when warm rain falls", "sings by the pond in mild showers", None),
        ("can jump and bite but is shy", "can jump but it is shy", "and bite"),
        ("eats many flies", "eats some flies", "many"),
        ("eats many flies", "eats numerous flies", None),
        ("eats many flies and some ants", "eats some ants and lots of flies", None),
        ("may bite", "does bite", "may"),
        ("may bite", "can bite", None),
        ("bites in May", "does bite in May", None),
    ],
)
def test_no_phrase_may_be_cut_out(run, row, ctx, old, new, lost):
    example = row(f"It is small. The frog {old}.", f"It is small. Also, the frog {new}.", QUESTION)
    doubt = lost and {"reason": "lost_phrase", "change": "dropped", "sentence": f"The frog {old}.", "detail": lost}
    assert run(faithfulness_filter, example, ctx, keep_phrases=True).scores["doubts"] == [doubt]
    assert run(faithfulness_filter, example, ctx).reason == "ok"


def test_a_copied_sentence_does_not_stand_for_a_clause_whose_words_it_has(run, row, ctx):
    copied = "For example, deep calls warn young rival males off."
    reference = f"Frogs make calls. Calls warn rival males and carry far. {copied}"
    example = row(reference, f"Frogs make calls, which carry far. {copied}", QUESTION)
    (doubt,) = run(faithfulness_filter, example, ctx, keep_phrases=True).scores["doubts"]
    assert (doubt["reason"], doubt["sentence"]) == ("lost_phrase", "Calls warn rival males and carry far.")


def test_a_passage_of_a_thousand_words_is_read_like_a_short_one(run, row, ctx):
    food = " with the ".join("".join(letters) for letters in product("bdgkm", "aeiou", "lprz", "aiou"))
    reference = f"The frog eats {food} beside ripe plums there."
    swapped, cut = reference.replace("ripe", "sweet"), reference.replace("ripe ", "")
    assert run(restore_words, row(reference, swapped, QUESTION), ctx).example.response == reference
    (doubt,) = run(faithfulness_filter, row(reference, cut, QUESTION), ctx, keep_phrases=True).scores["doubts"]
    assert doubt["detail"] == "ripe"
