"""Whether a response says what its reference says, by a model's verdict."""

import difflib
import re
from collections.abc import Sequence
from typing import Any

from refinery.checks.faithfulness.records import Doubt, Texts
from refinery.checks.grades import parse_verdict
from refinery.errors import RowError
from refinery.records import Message
from refinery.text.sentences import split_sentences

PROMPT = """\
Does the response say what the reference says? Other words and another order do not matter. It does not if it adds a \
claim, drops a claim or contradicts one. If it does, reply YES. If it does not, reply NO, and on the next line write \
ADDED, DROPPED or CONTRADICTED, a colon, and the sentence concerned.

Question:
{question}

Reference:
{reference}

Response:
{response}

Does the response say what the reference says?"""
_NAMED = re.compile(r"\b(added|dropped|contradicted)\b[*_ ]*:?(.*)", re.IGNORECASE | re.DOTALL)


def write_request(texts: Texts) -> list[Message]:
    content = PROMPT.format(question=texts.prompt, reference=texts.reference, response=texts.response)
    return [{"role": "user", "content": content}]


def read_verdict(text: str, texts: Texts) -> Doubt | None:
    """Raises RowError unless the judge's text says YES or NO."""
    named = _NAMED.search(text)
    verdict = parse_verdict(text[: named.start()] if named else text)
    if verdict is None:
        raise RowError("unknown_verdict", text[:80])
    if verdict:
        return None
    change: Any = named[1].lower() if named else "changed"
    sentences = split_sentences(texts.reference if change == "dropped" else texts.response)
    return Doubt("judged_unfaithful", change, _find_quoted(named[2] if named else "", sentences))


def _find_quoted(quote: str, sentences: Sequence[str]) -> str:
    """A judge seldom quotes to the letter."""
    quote = quote.strip(' \n*"“”')
    holding = [sentence for sentence in sentences if quote and (quote in sentence or sentence in quote)]
    return next(iter(holding or difflib.get_close_matches(quote, sentences, 1, 0.4)), "")
