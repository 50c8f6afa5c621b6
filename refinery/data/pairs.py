"""Preference pairs: two answers to one prompt, with `chosen` preferred to `rejected`.

A row's response is the chosen answer. Its column `rejected` holds the other, as text or as chat turns.
"""

import re
from collections.abc import Mapping
from typing import Any

from refinery.data import columns
from refinery.data.formats.chats import ROLES, LeftOut, holds_turns, read_turns
from refinery.data.turns import as_text, parsed, without_end
from refinery.errors import RowError
from refinery.records import Example, Message
from refinery.templates import same

REJECTED = "rejected"
TURN = re.compile(r"(?:\A|\n\n)\s*(Human|Assistant):")


def rejected(example: Example) -> str:
    """Return the text of the rejected answer.

    Raises RowError: no_rejected if there is none, same_text if it equals the response, other_prompt if it answers
    another prompt, or any error from parsing chat turns.
    """
    known = set(map(same, columns.REJECTED))
    name = next((name for name in (REJECTED, *example.meta) if same(name) in known and example.meta.get(name)), None)
    if name is None:
        raise RowError("no_rejected")
    text = without_end(_last(example, example.meta[name], name))
    if not text.strip():
        raise RowError("no_rejected")
    if text.strip() == example.response.strip():
        raise RowError("same_text")
    return text


def _last(example: Example, value: Any, column: str) -> str:
    found = parsed(value)
    if isinstance(value, str) and not holds_turns(found) and not _is_pairs(found):  # a text or a JSON answer
        return value
    if not isinstance(found, list | tuple | Mapping):
        return as_text(value, column)
    turns = read_turns(found, column, LeftOut())
    last = max((place for place, turn in enumerate(turns) if turn.role == "assistant"), default=None)
    if last is None:
        raise RowError("no_answer", f"{column} has no assistant turn")
    before = _said([{"role": turn.role, "content": turn.text} for turn in turns[:last]])
    thinking = _said([turn.as_message(True, LeftOut()) for turn in turns[:last]])
    if before and _said(example.prompt) not in (before, thinking):
        raise RowError("other_prompt", f"{column} answers another prompt")
    return turns[last].as_message(example.answer.startswith("<think>"), LeftOut())["content"]


def _is_pairs(value: Any) -> bool:
    """Whether a value is a chat without roles: [question, answer] pairs, or objects keyed by their speakers."""
    return (
        isinstance(value, list)
        and len(value) > 1
        and all(
            len(each) == 2
            if isinstance(each, list)
            else isinstance(each, Mapping) and all(same(key) in ROLES for key in each)
            for each in value
        )
    )


def _said(turns: list[Message]) -> list[Message]:
    return [turn for turn in turns if turn["role"] != "system"]


def with_prompt(row: Mapping[str, Any], chosen: str) -> dict[str, Any]:
    """Convert `chosen` and `rejected` to chats if they are texts that begin with the prompt; return other rows
    unchanged.

    A transcript's turns begin with "Human:" and "Assistant:". For other texts, the prompt is their common prefix of
    whole words.
    """
    other = next((name for name in row if same(name) == REJECTED), None)
    given = [row.get(chosen), row.get(other or "")]
    texts = [text for text in given if isinstance(text, str) and isinstance(parsed(text), str)]
    if len(texts) < 2:
        return dict(row)
    chats = [_transcript(text) for text in texts] if all(TURN.match(text) for text in texts) else _split(*texts)
    return {**row, chosen: chats[0], str(other): chats[1]}


def _transcript(text: str) -> list[Message]:
    _, *parts = TURN.split(text)
    roles = {"Human": "user", "Assistant": "assistant"}
    return [{"role": roles[who], "content": said.strip()} for who, said in zip(parts[::2], parts[1::2], strict=True)]


def _split(one: str, other: str) -> list[list[Message]]:
    """Split two texts into two chats with a shared question and one answer each."""
    shared = next((i for i, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), min(len(one), len(other)))
    cut = max((space.end() for space in re.finditer(r"\s", one[:shared])), default=0)
    question = {"role": "user", "content": one[:cut].strip()}
    return [[question, {"role": "assistant", "content": text[cut:].strip()}] for text in (one, other)]
