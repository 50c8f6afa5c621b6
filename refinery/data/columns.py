"""Which columns of a data set ask, and which answer.

Templates in the spec come first; without them the names people use are understood, whatever their case, spaces and
marks: messages, conversations, prompt/completion, instruction/input/output, question/answer, query/response and more,
and beside any of them a system prompt, context, history, choices and tools.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache

from refinery.data.settings import SourceSpec
from refinery.templates import same, variables

CHAT_COLUMNS = ("messages", "conversations")
PROMPTS = ("prompt", "instruction", "question", "query")
ANSWERS = ("completion", "output", "answer", "response")
"""Pairs that belong together stand at the same index; other combinations are tried after them, in this order."""
OTHER_PROMPTS = ("input", "problem", "user", "human")
OTHER_ANSWERS = ("output", "solution", "assistant", "gpt", "chosen")
"""Tried where those above are not there, in the same way."""
OTHER_CHATS = ("conversation", "dialogue", "dialog", "chosen")
"""Tried where no two columns ask and answer."""
SYSTEM = ("system", "system_prompt", "system_message", "system_instruction")
CONTEXT = ("context", "passage")
CHOICES = ("choices", "options")
LETTERS = re.compile("(option|choice|)([a-z])")
UNSEEN = ("image", "images", "video", "videos", "audio", "audios")
JUDGED = ("kto_tag", "label")
"""Say of an answer whether it is wanted, where they hold true or false."""


@dataclass(frozen=True, slots=True)
class Shape:
    """The names of the columns that have a meaning, as a data set writes them; None where there is none."""

    chat: str | None
    prompt: str | None
    answer: str | None
    system: str | None
    history: str | None
    tools: str | None
    after: tuple[str, ...]
    """Follow the prompt in the user's turn."""
    choices: tuple[str, ...]
    """One that holds them all, or one for each."""
    unseen: tuple[str, ...]
    judged: str | None

    def is_whole(self) -> bool:
        return bool(self.chat or (self.prompt and self.answer))


@lru_cache(maxsize=4096)
def shape(columns: tuple[str, ...]) -> Shape:
    known = {same(name): name for name in reversed(columns)}
    known |= {name: name for name in columns}

    def first(names: Sequence[str]) -> str | None:
        return next((known[same(name)] for name in names if same(name) in known), None)

    def pair(prompts: Sequence[str], answers: Sequence[str]) -> tuple[str | None, str | None]:
        both = ((first([p]), first([a])) for p, a in zip(prompts, answers, strict=False))
        return next(((p, a) for p, a in both if p and a), (first(prompts), first(answers)))

    prompt, answer = pair(PROMPTS, ANSWERS)
    others = pair(OTHER_PROMPTS, OTHER_ANSWERS)
    prompt, answer = prompt or others[0], answer or others[1]
    chat = first(CHAT_COLUMNS) or (first(OTHER_CHATS) if not (prompt and answer) else None)
    more = [first(["input"])] if prompt and same(prompt) == "instruction" else []
    return Shape(
        chat,
        prompt,
        answer,
        first(SYSTEM),
        first(["history"]),
        first(["tools"]),
        tuple(name for name in (*more, first(CONTEXT)) if name),
        choices(columns),
        tuple(known[name] for name in UNSEEN if name in known),
        first(JUDGED),
    )


def tells(names: Sequence[str]) -> bool:
    """Whether one of the names asks or answers."""
    found = shape(tuple(name.strip() for name in names))
    return bool(found.prompt or found.answer or found.chat)


def choices(columns: Sequence[str]) -> tuple[str, ...]:
    """The column that holds a question's choices, or the columns A, B, C, ... with one each; () where none does."""
    for name in columns:
        if same(name) in CHOICES:
            return (name,)
    lettered: dict[str, dict[str, str]] = {}
    for name in columns:
        if found := LETTERS.fullmatch(same(name)):
            lettered.setdefault(found[1], {})[found[2]] = name
    for names in lettered.values():
        if len(names) > 2 and sorted(names) == [chr(ord("a") + place) for place in range(len(names))]:
            return tuple(names[letter] for letter in sorted(names))
    return ()


def unreadable(source: SourceSpec, columns: Sequence[str]) -> str | None:
    """Why prompt or answer cannot be told from the columns and the spec's templates, or None."""
    found = shape(tuple(columns))
    if found.chat:
        return None
    lost = [
        word
        for word, template, column in (("prompt", source.prompt, found.prompt), ("answer", source.answer, found.answer))
        if template is None and column is None
    ]
    if not lost:
        return None
    template = " and ".join(f'{word}: "{{{{ column }}}}"' for word in lost)
    return f"cannot tell the {' and the '.join(lost)} from the columns {', '.join(columns)}: write {template}"


def of_row(columns: tuple[str, ...], own: tuple[str, ...]) -> tuple[str, ...]:
    """The source's columns, or the row's `own` where it lacks those that ask and answer: the files of a folder may
    differ."""
    found = shape(columns)
    needed = [found.chat] if found.chat else [found.prompt, found.answer]
    return own if shape(own).is_whole() and not any(name in own for name in needed) else columns


def used(source: SourceSpec, columns: Sequence[str]) -> set[str]:
    """The columns that prompts, answers and splits are made of."""
    found, by = shape(tuple(columns)), source.split.by
    named = {same(name) for text in (source.prompt, source.answer, source.system) if text for name in variables(text)}
    names = {name for name in columns if same(name) in named or name == by} | {found.system, found.tools}
    if source.prompt is None or source.answer is None:
        names |= {found.chat, found.judged}
    if source.prompt is None and not found.chat:
        names |= {found.prompt, found.history, *found.after, *found.choices}
    if source.answer is None:
        names.add(found.answer)
        if "chosen" in (same(name) for name in (found.answer, found.chat) if name):
            names |= {name for name in columns if same(name) == "rejected"}
    return {name for name in names if name}
