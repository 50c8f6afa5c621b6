"""Keep a rewrite only if it has the reference's names, numbers and negation, and no number or name of its own.

A model that is shown the answer "Beirut" may write "killed in Beirut on December 24, 1858". That contains the
reference and lies close to it, so check_answer and semantic_filter pass it, and training would teach the date.

Names are found by their capitals (refinery/text/names.py), so scripts without capitals have none. A claim in
lower-case words ("a renowned poet") is caught only by `max_new_words`, which suits answers of one sentence.
"""

from typing import Any, Literal

from pydantic import Field

from refinery.ops._context import Context
from refinery.ops._row import Fallback, RowParams, Threshold, candidates_of, sift
from refinery.records import Example, Outcome
from refinery.text import names, numbers
from refinery.text.grammar import list_words
from refinery.text.markdown import strip_list_marks
from refinery.text.negation import changes_negation
from refinery.text.stems import stem_word
from refinery.text.words import words

VERSION = 4
THRESHOLDS = {"max_new_words": Threshold("$.new_words", "new_words")}

_JOINING = list_words("articles", "auxiliaries", "prepositions", "directions") | {"it", "its", "and", "s"}
"""English words that make a sentence of a question and its answer, and claim nothing."""


class Params(RowParams):
    max_new_words: int | None = Field(None, ge=0)
    """How many different words may be new, apart from English articles, auxiliaries and prepositions. Words count as
    equal if they have one stem (die, died). null allows any number."""
    fallback: Fallback = "answer"
    keeps: tuple[Literal["names", "numbers", "negation"], ...] = ("names", "numbers", "negation")
    """What of the reference a rewrite must also keep. negation, in English: an opening yes or no, and whether anything
    is denied."""


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """Grounded candidates stay in their order; the first becomes the response.

    scores: `new_words` (per candidate), `reasons`, `winner`. Reasons: new_number, new_name, new_words, and
    repeats_question for a candidate that ends in a question mark where the reference does not. With `keeps`: lost_name,
    lost_number, changed_negation.
    """
    given = "\n".join([*(turn["content"] for turn in example.prompt), example.answer])
    candidates = [strip_list_marks(text) for text in candidates_of(example)]
    known_numbers, known_words = numbers.read_implied(given), _stems(given)
    new_words = [len(_stems(text) - known_words) for text in candidates]

    def find_reason(text: str, new: int) -> str | None:
        if numbers.read_stated(text) - known_numbers:
            return "new_number"
        if _name_words(text) - {word.casefold() for word in words(given)}:
            return "new_name"
        if text.rstrip().endswith("?") and not example.answer.rstrip().endswith("?"):
            return "repeats_question"
        if lost := _find_lost(text, example, params):
            return lost
        return "new_words" if params.max_new_words is not None and new > params.max_new_words else None

    scores: dict[str, Any] = {"new_words": new_words}
    return sift(example, list(map(find_reason, candidates, new_words, strict=True)), scores, params.fallback)


def checks(params: Params) -> bool:
    """Whether the step rejects wrong answers."""
    return bool(params.keeps)


def _find_lost(text: str, example: Example, params: Params) -> str | None:
    answer = strip_list_marks(example.answer)
    if "names" in params.keeps and _name_words(answer) - set(words(text)):
        return "lost_name"
    if "numbers" in params.keeps and numbers.read_stated(answer) - numbers.read_implied(text):
        return "lost_number"
    is_negated = "negation" in params.keeps and changes_negation(text, answer, example.question)
    return "changed_negation" if is_negated else None


def _name_words(text: str) -> set[str]:
    return {word for name in names.read(names.strip_signposts(text)) for word in words(" ".join(name))} - _JOINING


def _stems(text: str) -> set[str]:
    return {stem_word(word) for word in words(text) if word not in _JOINING}
