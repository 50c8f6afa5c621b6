"""Whether an answer in prose states its reference's key facts, without a judge.

These are the reference's numbers and names, its yes or no, and the words that few other references have. What the
question says need not be repeated. docs/aims.md gives the agreement with people, and the blind spots.
"""

import re
from collections import Counter
from collections.abc import Iterable, Set

from refinery.text import names
from refinery.text.numbers import all_numbers
from refinery.text.words import words

VERSION = 1
COMMON = 0.2
"""A word in more than this share of the references, and in three at least, sets none apart."""
RECALL = 0.7
"""Of the key words."""
STEM = 5
"""Letters by which words are compared, so that most endings do not count."""
_NUMBER_WORDS = "two three four five six seven eight nine ten eleven twelve".split()
_NUMBER_WORD = re.compile(rf"\b(?:{'|'.join(_NUMBER_WORDS)})\b", re.IGNORECASE | re.ASCII)
_NEGATION = re.compile(r"\b(?:no|not|never|cannot|none|neither|unable)\b|n['’]t\b", re.IGNORECASE)
_YES_OR_NO = re.compile(r"\W*(yes|no)[,.!]", re.IGNORECASE)


def find_common_stems(references: Iterable[str]) -> frozenset[str]:
    distinct = set(references)
    times = Counter(stem for text in distinct for stem in _read_stems(text))
    return frozenset(stem for stem, count in times.items() if count > max(2, COMMON * len(distinct)))


def find_mistake(answer: str, reference: str, question: str = "", common: Set[str] = frozenset()) -> str | None:
    """Return the first kind of key fact that is missing or wrong; None if the answer is right."""
    answer, reference, question = map(_with_digits, (answer, reference, question))
    if _read_stems(reference) <= _read_stems(question) and all_numbers(reference) <= all_numbers(question):
        question = ""  # it holds a passage, which the answer is taken from
    said, given = _read_stems(answer), _read_stems(question)
    stems = _read_stems(reference) - given
    key_words = stems - common or stems
    named = _read_stems(" ".join(word for name in names.read(reference) for word in name))
    numbers, wanted, asked = map(all_numbers, (answer, reference, question))
    mistakes = {
        "empty": not said and not numbers and words(answer) != words(reference),
        "missing_number": wanted - asked - numbers,
        "other_number": wanted and numbers - wanted - asked,
        "missing_name": (named & key_words) - said,
        "negation": are_opposed(answer, reference) or _is_negated(answer) != _is_negated(reference),
        "missing_words": len(key_words & said) < RECALL * len(key_words),
    }
    return next((name for name, holds in mistakes.items() if holds), None)


def are_opposed(first: str, second: str) -> bool:
    """Whether one opens with yes and the other with no."""
    return len({opening[1].lower() for text in (first, second) if (opening := _YES_OR_NO.match(text))}) == 2


def _is_negated(text: str) -> bool:
    return _NEGATION.search(text) is not None


def _with_digits(text: str) -> str:
    return _NUMBER_WORD.sub(lambda word: str(_NUMBER_WORDS.index(word[0].lower()) + 2), text)


def _read_stems(text: str) -> set[str]:
    content = (word for word in words(text) if word not in names.FUNCTION_WORDS and not word[0].isdigit())
    return {word.removesuffix("s")[:STEM] for word in content if len(word) > 1 or not word.isascii()}
