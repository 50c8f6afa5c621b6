"""Shared wording against a table-filling subsequence and counts by hand."""

import random

from refinery.text.words import common_subsequence, repeated

RANDOM = random.Random(4)


def slow_common_subsequence(a, b):
    table = [[0] * (len(b) + 1) for _ in range(len(a) + 1)]
    for i, x in enumerate(a):
        for j, y in enumerate(b):
            table[i + 1][j + 1] = table[i][j] + 1 if x == y else max(table[i][j + 1], table[i + 1][j])
    return table[-1][-1]


def test_common_subsequence():
    for _ in range(300):
        a, b = (RANDOM.choices("abcdef"[: RANDOM.randint(1, 6)], k=RANDOM.randint(0, 90)) for _ in range(2))
        assert common_subsequence(a, b) == slow_common_subsequence(a, b)
    assert common_subsequence("ab" * 500, "ba" * 500) == 999


def test_repetition_is_the_share_of_grams_said_before() -> None:
    assert repeated("a b c a b c a b c".split(), 3) == 1 - 3 / 7
    assert repeated("a b c d e".split(), 4) == 0
    assert repeated(["a", "b"], 4) != repeated(["a", "b"], 4)  # NaN: no four words
