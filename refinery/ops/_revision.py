"""Tell a writer what is wrong with its rewrites, so that only the rows that need them get more samples."""

from collections.abc import Sequence

from pydantic import Field

from refinery.checks.words import rouge_l, words
from refinery.errors import RowError
from refinery.ops._claims import Change, count_changed_words
from refinery.ops._context import Context, settled
from refinery.ops._faithfulness import Checked, Faithfulness, check_text, read_texts
from refinery.records import Example, Message

_AGAIN = "Write it again{}. Reply with the new text only."
_ADDED = "Your source does not say this: {}\n" + _AGAIN.format(", closer to the source's words, and add nothing")
FEEDBACK: dict[Change, str] = {
    "dropped": "You left out or changed this: {}\n" + _AGAIN.format(" with all of that in it, and add nothing"),
    "added": _ADDED,
    "contradicted": _ADDED,
    "changed": _ADDED,
}
COPIED = "That is a copy.\n" + _AGAIN.format(" with another sentence structure, and keep every fact")
MAX_GROWTH = 1.4
"""A revision's characters over those of question and reference."""


class Revision(Faithfulness):
    """The checks are meant to be those of the steps after the rewrite, which see the revisions too."""

    samples: int = Field(2, ge=1, le=64)
    """Further candidates for a row that has no usable one."""
    max_rouge_l: float = Field(1.0, ge=0, le=1)
    """As in `lexical_filter`: a text that is nearer to the reference is a copy."""


async def request_revision(example: Example, texts: Sequence[str], params: Revision, ctx: Context) -> list[Message]:
    """Return the closest text and the feedback on it, as two turns; none if a text is usable, or if no check
    can say what is wrong."""
    reworded = [text for text in texts if rouge_l(words(example.answer), words(text)) <= params.max_rouge_l]
    if not reworded:
        return _format_turns(texts[0], COPIED)
    results = await settled(check_text(example, text, params, ctx) for text in reworded)
    checked = {text: each for text, each in zip(reworded, results, strict=True) if not isinstance(each, RowError)}
    if not checked or not all(each.doubt for each in checked.values()):
        return []
    closest = min(checked, key=lambda text: count_changed_words(read_texts(example, text)))
    return _format_turns(closest, _word_feedback(checked[closest]))


def refuse_padding(example: Example, revision: str | RowError) -> str | RowError:
    """A writer may answer the feedback by appending the sentence that it quotes, and every fact is then there."""
    is_padded = isinstance(revision, str) and len(revision) > MAX_GROWTH * len(example.question + example.answer)
    return RowError("padded") if is_padded else revision


def _word_feedback(checked: Checked) -> str:
    assert checked.doubt is not None
    quoted = (f'"{each}"' for each in (checked.doubt.detail, checked.doubt.sentence) if each)
    return FEEDBACK[checked.doubt.change].format(" in ".join(quoted))


def _format_turns(text: str, feedback: str) -> list[Message]:
    return [{"role": "assistant", "content": text}, {"role": "user", "content": feedback}]
