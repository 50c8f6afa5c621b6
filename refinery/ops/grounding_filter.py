"""Keep a rewrite only if it has the reference's names, numbers and negation, and no number or name of its own.

A model that is shown the answer "Beirut" may write "killed in Beirut on December 24, 1858". That contains the
reference and lies close to it, so check_answer and semantic_filter pass it, and training would teach the date.

These are rules of `faithfulness_filter`, with no model to settle their doubts. Names are found by their capitals, so
scripts without capitals have none. A reference of one word counts as a name. A claim in lower-case words ("a renowned
poet") is caught only by `max_new_words`, which suits answers of one sentence.
"""

from typing import Literal

from pydantic import Field

from refinery.checks import faithfulness
from refinery.ops._context import Context
from refinery.ops._row import Fallback, RowParams, Threshold, candidates_of, sift
from refinery.records import Example, Outcome
from refinery.text.grammar import list_words
from refinery.text.markdown import strip_list_marks
from refinery.text.stems import stem_word
from refinery.text.words import words

VERSION = 4 + faithfulness.CHECK_VERSION
THRESHOLDS = {"max_new_words": Threshold("$.new_words", "new_words")}

_JOINING = list_words("articles", "auxiliaries", "prepositions", "directions") | {"it", "its", "and", "s"}
"""English words that make a sentence of a question and its answer, and claim nothing."""
_ADDING = (faithfulness.find_new_number, faithfulness.find_new_name, faithfulness.find_echo)
_KEEPING = {
    "names": faithfulness.find_lost_name,
    "numbers": faithfulness.find_lost_number,
    "negation": faithfulness.find_changed_negation,
}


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

    scores: `new_words` (per candidate), `reasons`, `winner`. Reasons: new_number, new_name, repeats_question,
    new_words. With `keeps`: lost_name, lost_number, changed_negation.
    """
    known = _stems(f"{example.conversation}\n{example.answer}")
    new_words = [len(_stems(strip_list_marks(text)) - known) for text in candidates_of(example)]
    rules = [*_ADDING, *(_KEEPING[name] for name in params.keeps)]

    def find_reason(text: str, new: int) -> str | None:
        texts = faithfulness.read_texts(example, text)
        for rule in rules:
            if doubt := rule(texts):
                return doubt.reason
        return "new_words" if params.max_new_words is not None and new > params.max_new_words else None

    reasons = list(map(find_reason, candidates_of(example), new_words, strict=True))
    return sift(example, reasons, {"new_words": new_words}, params.fallback)


def checks(params: Params) -> bool:
    """Whether the step rejects wrong answers."""
    return bool(params.keeps)


def _stems(text: str) -> set[str]:
    return {stem_word(word) for word in words(text) if word not in _JOINING}
