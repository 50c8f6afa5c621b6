"""`rewrite` with `cut_additions`."""

import pytest

from refinery.ops import rewrite

REFERENCE, QUESTION = "The ferry leaves at 9. Dogs travel free.", "Tell me about the ferry and dogs."
PLAIN = "At 9 the ferry leaves. Dogs travel for free."


def list_candidates(run, row, fake, text, **params):
    return list(run(rewrite, row(REFERENCE, question=QUESTION), fake(lambda *_: text), **params).example.candidates)


@pytest.mark.parametrize(
    "text",
    [
        "At 9 the ferry leaves, making it ideal for early commuters. Dogs travel for free.",
        "At 9 the ferry leaves. Dogs travel for free, which pleases many owners, as tickets are costly.",
        "At 9 the ferry (a large diesel boat) leaves. Dogs travel for free.",
        f"{PLAIN} Remember to bring warm clothes.",
    ],
)
def test_a_text_is_also_a_candidate_without_its_addition(run, row, fake, text):
    assert list_candidates(run, row, fake, text, cut_additions=True) == [text, PLAIN]
    assert list_candidates(run, row, fake, text) == [text]


@pytest.mark.parametrize(
    "text",
    [
        PLAIN,
        f"{PLAIN} Enjoy the ferry!",  # one new word
        "At 9 the ferry leaves. Happily, small or large dogs travel for free.",  # it holds the reference's words
        "The ferry sets off at 9. You pay nothing extra for bringing dogs.",  # a paraphrase
        f"Welcome aboard, dear guest. {PLAIN}",  # the first sentence
        "At 9 the ferry leaves. Dogs travel for free, including collies, pugs and terriers.",
    ],
)
def test_nothing_else_is_cut(run, row, fake, text):
    assert list_candidates(run, row, fake, text, cut_additions=True) == [text]
