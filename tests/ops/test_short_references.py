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


def test_with_question_keeps_the_right_sentence_alone(fake, row, run, vectors):
    def judge(text, **params):
        return run(semantic_filter, row(ANSWER, text, QUESTION), fake(vectors=vectors), **params).reason

    assert judge(RIGHT) == "below_threshold"
    reasons = [judge(text, short_references="with_question") for text in (RIGHT, ANSWER, WRONG, ASIDE)]
    assert reasons == ["ok", "ok", "below_threshold", "below_threshold"]


def test_the_key_is_named_when_most_rows_fall_back_for_their_short_references(fake, row, run, vectors):
    refused, kept = (
        run(semantic_filter, row(ANSWER, text, QUESTION), fake(vectors=vectors)) for text in (RIGHT, ANSWER)
    )
    assert "short_references: with_question" in semantic_filter.advice(semantic_filter.Params(), [refused] * 2 + [kept])
    assert semantic_filter.advice(semantic_filter.Params(), [refused] + [kept] * 2) is None
