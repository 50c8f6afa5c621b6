"""semantic_filter on references of a word or two, with the real encoder."""

import pytest

from refinery.models.encoder import Encoder
from refinery.ops import semantic_filter

QUESTION, ANSWER = "In which place was Tom Arlen born?", "London"
RIGHT, WRONG, ASIDE = "Tom Arlen was born in London.", "Tom Arlen was born in Leeds.", "London has many red buses."


@pytest.fixture(scope="module")
def vectors():
    texts = [ANSWER, f"{QUESTION} {ANSWER}", RIGHT, WRONG, ASIDE]
    return dict(zip(texts, Encoder().encode(texts), strict=True))


def test_only_the_right_sentence_is_close_to_a_name(fake, row, run, vectors):
    def judge(text, **params):
        return run(semantic_filter, row(ANSWER, text, QUESTION), fake(vectors=vectors), **params).reason

    reasons = [judge(text) for text in (RIGHT, ANSWER, WRONG, ASIDE)]
    assert reasons == ["ok", "ok", "below_threshold", "below_threshold"]


def test_a_short_sentence_may_be_reworded(fake, row, run):
    texts = ["The gate is closed.", "The gate is shut."]
    ctx = fake(vectors=dict(zip(texts, Encoder().encode(texts), strict=True)))
    assert run(semantic_filter, row(*texts), ctx).reason == "ok"
