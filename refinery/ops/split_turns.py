"""Make a row of each earlier answer of a dialogue, so that the steps after it rewrite and check them all.

Such a row has the turns before it as its prompt, in their original words. The dialogue itself goes on as the row of its
last answer. `join_turns` puts the new texts back. An answer that the source marks as not to be trained on gets no row.

With `texts: all`, the questions, the system prompt and the marked answers get rows too, as a translation needs. Each
has its text as `answer`, and for a question or a system prompt `question` is empty. A tool's result and the list of
tools never get a row, nor does a turn without words: a call, JSON, code or a number.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Literal

from refinery.data.turns import has_words, without_tools
from refinery.ops._context import Context
from refinery.ops._table import Table, TableParams, created, derived, kept
from refinery.records import SPLIT_TURNS, TURN, Example, Outcome, is_question

VERSION = 1
KEEPS_TEXT = True


class Params(TableParams):
    texts: Literal["answers", "all"] = "answers"
    """all: the questions and the system prompt too."""


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """Reasons: ok for the rows that came in, and for the new ones the turn's role: assistant, user or system."""
    return (outcome for row in tables[0] for outcome in _split_row(row, params))


def _split_row(row: Example, params: Params) -> Iterator[Outcome]:
    indices = [index for index in range(len(row.prompt)) if _is_wanted(row, index, params)]
    for index in indices:
        yield created(_make_row(row, index), row.prompt[index]["role"])
    if indices:
        row = replace(row, meta=row.meta | {SPLIT_TURNS: indices})
    yield kept(row)


def _is_wanted(row: Example, index: int, params: Params) -> bool:
    turn = row.prompt[index]
    if turn["role"] == "user" and not is_question(turn):
        return False
    if not has_words(without_tools(turn)):
        return False
    return params.texts == "all" or (turn["role"] == "assistant" and index not in row.unlearnt_turns)


def _make_row(row: Example, index: int) -> Example:
    prompt, text = row.prompt[:index], without_tools(row.prompt[index])
    is_answer = row.prompt[index]["role"] == "assistant" and any(map(is_question, prompt))
    if not is_answer:  # a writer's request takes the place of the last question, and an earlier one must stay in view
        prompt = [*prompt, {"role": "user", "content": ""}]
    turn = Example(row.id, prompt, text, text, meta=row.meta | {TURN: index})
    return derived(turn, "turn", index)
