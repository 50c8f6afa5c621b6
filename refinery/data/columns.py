"""Find the prompt and answer columns of a data set.

Templates in the spec take precedence. Without them, common names are recognized regardless of case, spaces and
punctuation: messages, conversations, prompt/completion, instruction/input/output, question/answer, query/response and
more. Any of these can come with a system prompt, context, history, choices and tools.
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
"""Matching prompt and answer names share an index; other combinations are tried after them, in this order."""
OTHER_PROMPTS = ("input", "problem", "user", "human", "input_text")
OTHER_ANSWERS = ("output", "solution", "assistant", "gpt", "output_text", "chosen", "chosen_response")
"""Tried in the same way if the names above are absent."""
OTHER_CHATS = ("conversation", "dialogue", "dialog", "chosen")
"""Tried if there is no pair of prompt and answer columns."""
SYSTEM = ("system", "system_prompt", "system_message", "system_instruction")
THOUGHTS = ("reasoning_content", "reasoning", "thinking", "thought")
REJECTED = ("rejected", "rejected_response", "rejected_messages")
CONTEXT = ("context", "passage")
CHOICES = ("choices", "options")
LETTERS = re.compile("(option|choice|)([a-z])")
UNSEEN = ("image", "images", "video", "videos", "audio", "audios")
JUDGED = ("kto_tag", "label")
"""Boolean columns that mark an answer as desirable or not."""
TEXTS = tuple("text sentence message utterance review tweet comment content document article body".split())
LABELS = ("label", "labels", "category", "intent", "class", "topic", "sentiment", "emotion", "tags", "rating")
"""Names in a classification file. A spec names them in templates, which `refinery init` writes."""


@dataclass(frozen=True, slots=True)
class Shape:
    """The recognized columns, spelled as in the data set; None if absent."""

    chat: str | None
    prompt: str | None
    answer: str | None
    system: str | None
    history: str | None
    tools: str | None
    after: tuple[str, ...]
    """Columns appended to the prompt in the user turn."""
    choices: tuple[str, ...]
    """One column with all choices, or one column per choice."""
    unseen: tuple[str, ...]
    judged: str | None
    thought: str | None = None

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
        first(THOUGHTS),
    )


def tells(names: Sequence[str]) -> bool:
    """Whether any name is a known prompt, answer or chat column."""
    found = shape(tuple(name.strip() for name in names))
    return bool(found.prompt or found.answer or found.chat)


def is_header(cells: Sequence[str]) -> bool:
    """Whether a table's line has known column names, those of a classification file included."""
    return tells(cells) or (names_label(cells) and any(same(cell.strip()) in TEXTS for cell in cells))


def names_label(cells: Sequence[str]) -> bool:
    return any(same(cell.strip()) in LABELS for cell in cells)


def choices(columns: Sequence[str]) -> tuple[str, ...]:
    """Return the column with a question's choices, or the columns A, B, C, ... with one each; () if there is none."""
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
    """Return an error message if the columns and templates do not determine prompt and answer, else None."""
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
    """Return the source's columns, or the row's `own` if it lacks the source's prompt and answer columns: the files of
    a folder may differ."""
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
        if found.chat or same(found.answer or "").startswith("chosen"):
            names |= {name for name in columns if same(name) in map(same, REJECTED)}
    if source.keeps_thinking:
        names.add(found.thought)
    return {name for name in names if name}
