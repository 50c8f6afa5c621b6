"""Phrases are found as a regular expression alone would find them."""

import random
import re

import pytest

from refinery.checks.phrases import begins, holds
from refinery.ops._rewrite_presets import BANNED

LETTERS = "iIsSkK aA\t\n.,'ßéÉΣσς\u0130\u0131\u017f\u212a"


def searched(phrase: str, text: str) -> bool:
    words = r"\s+".join(re.escape(word) for word in phrase.split())
    return re.search(rf"(?<!\w){words}(?!\w)", text, re.IGNORECASE) is not None


def test_random_texts_and_phrases() -> None:
    chance = random.Random(0)
    found = 0
    for _ in range(20_000):
        text = "".join(chance.choices(LETTERS, k=12))
        phrase = "".join(chance.choices(LETTERS, k=chance.randint(1, 4)))
        if phrase.split():
            found += searched(phrase, text)
            assert holds(phrase, text) == searched(phrase, text), (phrase, text)
    assert found > 500


@pytest.mark.parametrize("phrase", BANNED)
def test_every_phrase_of_the_rewriter_is_found_in_any_case_and_spacing(phrase: str) -> None:
    text = f"“So, {phrase.upper().replace(' ', chr(10) + ' ')}” says: é"
    assert holds(phrase, text) and not holds(phrase, text.replace(phrase.upper()[-1] + "”", "x”"))


def test_a_text_begins_with_a_phrase_behind_marks_alone() -> None:
    assert begins("your turn", '"Your  turn: yes') and not begins("your turn", "Now your turn")
    assert not begins("your turn", "Your turnip")
