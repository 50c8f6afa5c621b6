"""Whether an answer in prose states its reference's key facts, without a judge.

These are the reference's numbers and names, its yes or no, and the words that few other references have. What the
question says need not be repeated. docs/aims.md gives the agreement with people, and the blind spots.

Numbers may be in digits or in words, and names must be whole. Words are compared by their stems, which are those of the
file's language if Snowball has it. Negations, number words and function words are English.
"""

from collections import Counter
from collections.abc import Iterable, Set
from fractions import Fraction

from refinery.text import names
from refinery.text.grammar import FUNCTION_WORDS
from refinery.text.negation import are_opposed, is_negated
from refinery.text.numbers import Number, all_numbers, with_digits
from refinery.text.stems import stem_word
from refinery.text.words import words

VERSION = 2
COMMON = 0.2
"""A word in more than this share of the references, and in three at least, sets none apart."""
RECALL = 0.7
"""Of the key words."""


def find_common_stems(references: Iterable[str], language: str = "en") -> frozenset[str]:
    distinct = set(references)
    times = Counter(stem for text in distinct for stem in _read_stems(with_digits(text), language))
    return frozenset(stem for stem, count in times.items() if count > max(2, COMMON * len(distinct)))


def find_mistake(
    answer: str, reference: str, question: str = "", common: Set[str] = frozenset(), language: str = "en"
) -> str | None:
    """Return the first kind of key fact that is missing or wrong; None if the answer is right."""
    texts = answer, reference, question = [with_digits(text) for text in (answer, reference, question)]
    said, stated, given = (_read_stems(text, language) for text in texts)
    numbers, wanted, asked = map(all_numbers, texts)
    if stated <= given and wanted <= asked:  # the question holds a passage, which the answer is taken from
        given, asked = set(), set()
    key_words = stated - given - common or stated - given
    mistakes = {
        "empty": not said and not numbers and words(answer) != words(reference),
        "missing_number": wanted - asked - numbers - _read_one(answer),
        "other_number": wanted and numbers - wanted - asked - _read_one(reference),
        "missing_name": any(stem_word(name, language) in key_words for name in names.find_missing(reference, answer)),
        "negation": are_opposed(answer, reference) or is_negated(answer) != is_negated(reference),
        "missing_words": len(key_words & said) < RECALL * len(key_words),
    }
    return next((name for name, holds in mistakes.items() if holds), None)


def _read_one(text: str) -> set[Number]:
    """The word states no number by itself, but may stand for the other text's 1."""
    return {(Fraction(1), False)} if "one" in words(text) else set()


def _read_stems(text: str, language: str) -> set[str]:
    content = (word for word in words(text) if word not in FUNCTION_WORDS and not word[0].isdigit())
    return {stem_word(word, language) for word in content if len(word) > 1 or not word.isascii()}
