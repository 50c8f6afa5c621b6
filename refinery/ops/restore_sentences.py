"""Save a rewrite that has a doubtful sentence: put the reference's own sentence in its place.

A text passes `faithfulness_filter` only if each of its sentences does, so the longer an answer, the more rewrites are
lost to one slip of the writer's or of the check's. This step goes before that filter, with the same keys, and acts on
the rows that the filter would reject. A sentence that was added is taken out, one that was dropped is put back, and one
that was changed gives way to the reference's; then the whole text is checked again. No model writes anything.
"""

from collections.abc import Sequence
from dataclasses import asdict, replace

from pydantic import Field

from refinery.checks.copies import is_mere_copy
from refinery.checks.faithfulness import (
    CHECK_VERSION,
    Checked,
    Doubt,
    Faithfulness,
    Passage,
    align_sentences,
    check_text,
    count_changed_words,
    join_passages,
    read_texts,
    remove_choice,
)
from refinery.errors import RowError
from refinery.models.replies import without_thinking
from refinery.ops._context import Context, settled
from refinery.ops._row import RowParams, candidates_of, settle
from refinery.records import Example, Outcome
from refinery.text.markdown import find_list_marks
from refinery.text.words import common_subsequence, count, words

VERSION = 3 + CHECK_VERSION
EACH_CANDIDATE = True


class Params(Faithfulness, RowParams):
    max_restored: float = Field(0.6, ge=0, le=1)
    """The share of the reference's words that may be put back. A text that becomes a mere copy is given up too."""
    max_rounds: int = Field(4, ge=1)
    """Each round mends one passage of a candidate, and checks the text again."""


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """The candidates that lose the fewest words are tried first, and the first to pass becomes the only one.

    scores: `mended` (the candidate's index) and `restored` (each passage's `reference` and `response`). Reasons of a
    row that is left as it is: passes, not_mended.
    """
    candidates = candidates_of(example)
    closest_first = sorted(enumerate(candidates), key=lambda each: count_changed_words(read_texts(example, each[1])))
    checked = {}
    for index, text in closest_first:
        (result,) = await settled([check_text(example, text, params, ctx)])
        if isinstance(result, RowError):
            continue
        if result.find_reason(params.unchecked) is None:
            return settle(example, example.response, example.candidates, {}, "passes")
        if _is_mendable(text, result):
            checked[index] = result
    for index in checked:
        (mended,) = await settled([_mend_text(example, candidates[index], checked[index], params, ctx)])
        if isinstance(mended, tuple):
            text, restored = mended
            return settle(example, text, [text], {"mended": index, "restored": list(map(asdict, restored))})
    return settle(example, example.response, example.candidates, {}, "not_mended")


def _is_mendable(response: str, checked: Checked) -> bool:
    """Code, a calculation, reasoning, or the case for another option is wrong as a whole."""
    is_prose = checked.by != "kind" and without_thinking(response).strip() == response.strip()
    return is_prose and checked.doubt is not None and checked.doubt.reason != "other_option"


async def _mend_text(
    example: Example, response: str, checked: Checked, params: Params, ctx: Context
) -> tuple[str, list[Passage]] | None:
    """Return the text that passes, and the passages in which it has the reference's sentences."""
    texts = read_texts(example, response)
    explanations = remove_choice(texts)
    passages, restored = align_sentences(explanations), list[Passage]()
    for _ in range(params.max_rounds):
        if (place := _find_doubted(passages, checked.doubt)) is None:
            return None
        restored.append(doubted := passages[place])
        if _read_marks(doubted.reference) != _read_marks(doubted.response):
            return None  # a list would have items of two kinds, or a gap in its numbers
        passages[place] = replace(doubted, response=doubted.reference)
        mended = join_passages(passages, texts)
        put_back = sum(count(each.reference) for each in restored)
        if put_back > params.max_restored * count(explanations.reference) or is_mere_copy(mended):
            return None
        checked = await check_text(example, mended.response, params, ctx)
        if checked.find_reason(params.unchecked) is None:
            return mended.response, restored
    return None


def _read_marks(text: str) -> list[str]:
    return [mark.text for mark in find_list_marks(text)]


def _find_doubted(passages: Sequence[Passage], doubt: Doubt | None) -> int | None:
    """Return the place of the passage that holds the doubted sentence, unless it is the reference's already."""
    if doubt is None or not (said := words(doubt.sentence)):
        return None
    sides = [each.reference if doubt.change == "dropped" else each.response for each in passages]
    shared = [common_subsequence(said, words(side)) for side in sides]
    holding = (place for place, length in enumerate(shared) if length == max(shared) > 0)
    return next((place for place in holding if passages[place].response != passages[place].reference), None)


def requests(params: Params) -> int:
    """For each candidate, at most."""
    return (params.max_rounds + 1) * (params.judge is not None)
