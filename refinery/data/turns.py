"""Convert a data set row to a prompt (a list of messages) and an answer, from the formats other tools write.

refinery/data/formats/chats.py reads the turns inside a column.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from refinery.data import Raw
from refinery.data.columns import Shape, shape, tells
from refinery.data.formats.chats import ROLES as ROLES
from refinery.data.formats.chats import LeftOut, Turn, as_written, holds_turns, is_empty, read_text, read_turns
from refinery.data.formats.chats import as_text as as_text
from refinery.data.formats.chats import parsed as parsed
from refinery.data.formats.requests import unpack_request
from refinery.data.settings import SourceSpec
from refinery.errors import RowError
from refinery.records import TOOLS, Example, Message, json_bytes
from refinery.templates import missing, render, same, variable
from refinery.text.markdown import CODE

NOTHING = ("nan", "none", "null", "n/a", "<noinput>")
"""Placeholders that programs write into empty cells."""
ENDS = (
    *(f"<|{name}|>" for name in ("im_end", "endoftext", "end_of_text", "eot_id", "end", "return")),
    *("<end_of_turn>", "<eos>", "</s>"),
)
"""End tokens; training appends its own."""
MARKUP = re.compile(r"<\|\w+\|>|<(start|end)_of_turn>|\[/?INST\]")
"""Markup that chat templates put around turns."""
CALL = re.compile(r"<tool_call>.*?</tool_call>", re.DOTALL)


@dataclass(slots=True)
class Converted:
    """One row as a prompt and an answer."""

    prompt: list[Message]
    answer: str
    left_out: LeftOut
    unlearnt: list[int] = field(default_factory=list)
    """Numbers of the prompt's assistant turns that are marked as not to be trained on."""


def convert(
    source: SourceSpec,
    columns: Sequence[str],
    row: Mapping[str, Any],
    *,
    list_choices: bool = True,
    told: list[str] | None = None,
) -> tuple[list[Message], str]:
    """Return (prompt messages, answer) of `convert_row`, and append its labels to `told`."""
    converted = convert_row(source, columns, row, list_choices=list_choices)
    if told is not None:
        told += converted.left_out.labels
    return converted.prompt, converted.answer


def convert_row(
    source: SourceSpec, columns: Sequence[str], row: Mapping[str, Any], *, list_choices: bool = True
) -> Converted:
    """Convert one row of a dataset with these columns (default: the row's own). Without `list_choices`, a question's
    choices are left out of its prompt.

    The result has a label for each thing that looks wrong or was left out; settings.SourceSpec lists them.

    Raises RowError: missing_column, wrong_type, empty_prompt, empty_turn, empty_answer, no_answer (a chat without an
    assistant turn), unsupported_role, unsupported_part, unwanted_answer (one that is marked as bad), template_error,
    invalid_text (half of a surrogate pair, which no file can hold).
    """
    found, left_out = shape(tuple(columns or row)), LeftOut()
    turns: list[Turn] | None = None
    last: Turn | None = None
    if source.prompt is None or source.answer is None:
        _refuse(found, row)
        answers_given = row.get(found.answer or "")
        takes_one = source.answer is not None and is_plain_texts(answers_given)
        several = not (found.chat or takes_one) and _is_dialogue(answers_given)
        if chat := found.answer if several else found.chat:  # a chosen answer may include the earlier turns
            turns, last = _chat(source, found, chat, row, left_out)
        if several and turns is not None and source.prompt is None:
            turns = _after_prompt(found, row, turns, list_choices, left_out)
    if source.prompt is not None:
        if turns and len(turns) > 1:
            left_out.add("earlier_turns_left_out")
        turns = [Turn("user", _render(source.prompt, row, "prompt"))]
    elif turns is None:
        turns = _prompt(found, row, list_choices, left_out)
    if source.answer is not None:
        last = Turn("assistant", _render(source.answer, row, "answer"))
    elif last is None:
        last = _answer(_get(row, found.answer or ""), found.answer or "", left_out)
    keep = source.keeps_thinking
    if keep and found.thought and not last.thought:
        last = Turn(last.role, last.text, _beside(row, found.thought, left_out))
    answer = last.as_message(keep, left_out)["content"]
    prompt = _with_system(source, found, row, [turn.as_message(keep, left_out) for turn in turns], left_out)
    told = left_out.labels
    empty = [turn for turn in prompt if not turn["content"].strip() and turn["role"] != "system"]
    if empty or not prompt or prompt[-1]["role"] != "user":
        if not any(turn["role"] == "user" and turn not in empty for turn in prompt):
            raise RowError("empty_prompt")
        if empty:
            raise RowError("empty_turn", f"turn {prompt.index(empty[0]) + 1} ({empty[0]['role']}) is empty")
    if source.instruction:
        first = next(turn for turn in prompt if turn["role"] == "user")
        first["content"] = f"{source.instruction}\n\n{first['content']}"
    if (without := without_end(answer)) != answer:
        answer = without
        told.append("end_token_left_out")
    if not answer.strip():
        raise RowError("empty_answer")
    texts = [answer, *(turn["content"] for turn in prompt)]
    odd = {"chat_markup": any(map(MARKUP.search, texts)), "nan_as_answer": answer.strip() == "nan"}
    odd["cut_by_excel"] = any(len(text) == 32_767 for text in texts)
    told[:0] = [word for word, is_so in odd.items() if is_so]
    _check_text([*texts, *row], row)
    answers = (turn for turn in turns if turn.role == "assistant")
    return Converted(prompt, answer, left_out, [number for number, turn in enumerate(answers) if not turn.learnt])


def is_plain_texts(value: Any) -> bool:
    """Whether it lists plain texts, and no turns written as JSON."""
    return isinstance(value, list) and all(isinstance(parsed(each), str) for each in value)


def _is_dialogue(answer: Any) -> bool:
    """Whether an answer column holds several turns."""
    answer = parsed(answer) if isinstance(answer, str) and holds_turns(answer) else answer
    return isinstance(answer, list) and len(answer) > 1


def _after_prompt(
    found: Shape, row: Mapping[str, Any], turns: list[Turn], list_choices: bool, left_out: LeftOut
) -> list[Turn]:
    """Return the turns before the answer, given those that the answer column holds: these are the whole chat, or, if
    they begin with a tool call, go on from the prompt column."""
    if not found.prompt or is_empty(row.get(found.prompt)):
        return turns
    if not turns or turns[0].role == "assistant":
        return [*_prompt(found, row, list_choices, left_out), *turns]
    texts = [turn.text for turn in turns]
    for column in filter(None, (found.prompt, found.history, *found.after)):
        value = row.get(column)
        given = [turn.text for turn in read_turns(value, column, left_out)] if holds_turns(value) else [value]
        if not all(is_empty(each) or any(str(each).strip() in text for text in texts) for each in given):
            left_out.add_key(column)
    return turns


def _chat(
    source: SourceSpec, found: Shape, column: str, row: Mapping[str, Any], left_out: LeftOut
) -> tuple[list[Turn], Turn | None]:
    """Return (turns before the answer, answer), or (all turns, None) if another column has the answer."""
    value = _get(row, column)
    if column == "conversations" and is_plain_texts(value) and not len(value) % 2:  # LIMA names no roles
        value = list(zip(value[::2], value[1::2], strict=True))
    turns = read_turns(value, column, left_out)
    other = row.get(found.answer) if found.answer and found.answer != column else None
    answers = [index for index, turn in enumerate(turns) if turn.role == "assistant"]
    if (source.answer is not None or other) and answers[-1:] != [len(turns) - 1]:
        return turns, None
    if not answers:
        raise RowError("no_answer", f"{column} has no assistant turn to learn")
    last = next((index for index in reversed(answers) if turns[index].learnt), None)
    if last is None:
        raise RowError("unwanted_answer", f"every answer in {column} is marked as not to be trained on")
    if last < len(turns) - 1:
        left_out.add("later_turns_left_out")
    if source.answer is None and other and not _repeats(other, turns[last].text):
        left_out.add_key(found.answer or "")
    if last and turns[last - 1].role == "assistant":  # the start of the same answer, with another mark
        left_out.add("marked_text_left_out")
        return turns[: last - 1], turns[last]
    return turns[:last], turns[last]


def _repeats(value: Any, answer: str) -> bool:
    """Whether an answer column beside a chat says what the chat's answer does, or is the response that it came from."""
    if isinstance(value, str) and value.strip() in answer:
        return True
    value = parsed(value)
    texts = [text.strip() for text in walk_texts(value) if text.strip()]
    return not isinstance(value, str) and (answer.startswith("<tool_call>") or any(map(answer.startswith, texts)))


def walk_texts(value: Any) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, Mapping | list | tuple):
        for each in value.values() if isinstance(value, Mapping) else value:
            yield from walk_texts(each)


def without_end(text: str) -> str:
    """Strip trailing end tokens."""
    if "<s>" in text or not text.rstrip().endswith(ENDS):
        return text
    while (text := text.rstrip()).endswith(ENDS):
        text = text[: text.rindex("<")]
    return text


def _check_text(texts: list[str], row: Mapping[str, Any]) -> None:
    """Raise RowError for a lone surrogate, which no file can hold, or a byte that was not valid UTF-8."""
    try:
        for value in row.values():
            if type(value) is str:
                texts.append(value)
            elif isinstance(value, dict | list):
                json_bytes(value)
        text = "".join(texts)
        if not text.isascii():
            text.encode("utf-8")
    except UnicodeEncodeError as error:
        stray = "\udc80" <= error.object[error.start] <= "\udcff"
        raise RowError("invalid_text", "not UTF-8" if stray else "half of a surrogate pair") from None


def _refuse(found: Shape, row: Mapping[str, Any]) -> None:
    for name in found.unseen:
        if row.get(name):
            cure = f'; prompt: "{{{{ {variable(found.prompt)} }}}}" leaves it out' if found.prompt else ""
            raise RowError("not_text", f"a text model cannot see what {name} holds{cure}")
    if found.judged and found.judged != found.answer:
        judged, tag = row.get(found.judged), same(found.judged) == "ktotag"
        bad = ["false"] * (tag or same(found.answer or "") == "completion") + ["0"] * tag  # tables store it as text
        if judged is False or str(judged).lower() in bad:
            raise RowError("unwanted_answer", f"{found.judged} says that the answer is a bad one")


def _get(row: Mapping[str, Any], column: str) -> Any:
    if column not in row:
        raise RowError("missing_column", column)
    value = row[column]
    return value[0] if isinstance(value, list) and len(value) == 1 and isinstance(value[0], str) else value


def _beside(row: Mapping[str, Any], column: str | None, left_out: LeftOut) -> str:
    """Return the text of an optional column."""
    text = read_text(row.get(column), column, left_out) if column else ""
    if text.strip().lower() in NOTHING:
        left_out.add("placeholder_left_out")
        return ""
    return text


def _render(template: str, row: Mapping[str, Any], what: str) -> str:
    if lost := missing(template, row):
        raise RowError("missing_column", min(lost))
    try:
        return render(template, row)
    except RowError as error:
        raise RowError(error.reason, f"{what}: {error.detail}") from None


def _prompt(found: Shape, row: Mapping[str, Any], list_choices: bool, left_out: LeftOut) -> list[Turn]:
    column = found.prompt or ""
    value = _get(row, column)
    history = found.history if found.history and row.get(found.history) else None
    earlier = read_turns(row[history], history, left_out) if history else []
    if isinstance(value, list | tuple) or holds_turns(value):
        for name in (*found.after, *(found.choices if list_choices else ())):
            if not is_empty(row.get(name)):
                left_out.add_key(name)
        turns = read_turns(value, column, left_out)
        return turns if turns[: len(earlier)] == earlier else [*earlier, *turns]
    text = as_text(value, column)
    for name in found.after:
        more = _beside(row, name, left_out)
        if more.strip() and more not in text:
            text = f"{text}\n\n{more}"
    if list_choices and found.choices and (listed := chosen_from(row, found.choices)):
        lines = [f"{chr(ord('A') + place)}. {choice}" for place, choice in enumerate(listed)]
        text = "\n".join([text, "", *lines])
    return [*earlier, Turn("user", text)]


def _answer(value: Any, column: str, left_out: LeftOut) -> Turn:
    if not isinstance(value, list | tuple) and not holds_turns(value):
        return Turn("assistant", as_text(value, column))
    turns = read_turns(value, column, left_out)
    if [turn.role for turn in turns] != ["assistant"]:
        if isinstance(value, str):  # an answer that is JSON, and happens to look like a turn
            return Turn("assistant", value)
        raise RowError("wrong_type", f"{column} must hold one assistant turn")
    if not turns[0].learnt:
        raise RowError("unwanted_answer", f"{column} is marked as not to be trained on")
    return turns[0]


def _with_system(
    source: SourceSpec, found: Shape, row: Mapping[str, Any], prompt: list[Message], left_out: LeftOut
) -> list[Message]:
    """Set the system turn from the spec's template, else the row's system turn, else its column `system`; then append
    the tool list, unless the turn has it already."""
    tools = parsed(row.get(found.tools)) if found.tools else None
    own = [turn["content"] for turn in prompt if turn["role"] == "system"]
    if source.system is not None:
        text = _render(source.system, row, "system")
        if any(each.strip() not in text for each in own):
            left_out.add("system_left_out")
    elif own:
        column = walk_texts(row.get(found.system or ""))
        if any(
            each.strip() not in "".join(own) and each.lower() not in (*NOTHING, "system", "text") for each in column
        ):
            left_out.add_key(found.system or "")
        if not tools or _lists_tools("\n".join(own), tools):
            return prompt
        text = "\n\n".join(own)
    else:
        text = _beside(row, found.system, left_out)
    prompt = [turn for turn in prompt if turn["role"] != "system"]
    if tools and not _lists_tools(text, tools):
        text = f"{text}\n\n{TOOLS}\n{as_written(tools)}".lstrip()
    return [{"role": "system", "content": text}, *prompt] if text.strip() else prompt


def _lists_tools(system: str, tools: Any) -> bool:
    """Whether a system turn has every name and description of the tools, in quotes as JSON or Python write them."""
    if isinstance(tools, str) or not system:
        return bool(system) and tools in system
    texts = [text for text in walk_texts(tools) if text != "function"]
    forms = ((json.dumps(text), json.dumps(text, ensure_ascii=False), repr(text)) for text in texts)
    return bool(texts) and all(any(form in system for form in each) for each in forms)


def chosen_from(row: Mapping[str, Any], columns: Sequence[str]) -> list[str]:
    """Return a row's non-empty choices. Raises RowError if the column holds something else."""
    values = [row.get(name) for name in columns]
    if len(columns) == 1:
        found = parsed(values[0])
        if isinstance(found, Mapping):  # {"text": [...], "label": [...]}, or {"A": ..., "B": ...}
            found = found.get("text") or list(found.values())
        if not isinstance(found, list | tuple | None):
            raise RowError("wrong_type", f"{columns[0]} is {type(found).__name__}, not a list of choices")
        values = list(found or ())
    return [text for value in values if (text := as_text(value, columns[0])).strip()]


# ---- question and answer inside one column

LLAMA2 = {"[INST] <<SYS>>": "<|system|>", "<</SYS>>": "<|user|>", "[INST]": "<|user|>", "[/INST]": "<|assistant|>"}
TURN = re.compile(
    r"(?:(?:<s>|<bos>|<\|begin_of_text\|>)\s*)?(?:<\|im_start\|>|<\|start_header_id\|>|<start_of_turn>|<\||(### ?))"
    r"(system|user|human|assistant|model|instruction|input|response)(?(1):|(?:<\|end_header_id\|>|\|>|\n))",
    re.IGNORECASE,
)


def laid_open(raw: Raw) -> Raw:
    """Unpack a row whose prompt or answer is nested: a request with its reply, or what `open_nested` finds."""
    return unpack_request(raw) or open_nested(raw)


def open_nested(raw: Raw) -> Raw:
    """If a row has no prompt or answer column, unpack a nested one: an annotation tool's object, a list of turns, or
    text rendered by a chat template."""
    row = raw.values
    if not row or tells(tuple(row)):
        return raw
    inner = {name: each for name, each in row.items() if isinstance(each, dict) and tells(tuple(each))}
    values = {name: value for each in (*inner.values(), row) for name, value in each.items()}
    if inner and shape(tuple(values)).is_whole():
        return raw._replace(values=values, opened=tuple(inner))
    for name, each in row.items():
        listed = parsed(each)
        first = listed[0] if isinstance(listed, list) and listed else None
        if isinstance(first, dict) and ("role" in first or "parts" in first or holds_turns(first)):
            return raw._replace(values={**row, "messages": each}, opened=(name,))
        if isinstance(each, str) and (turns := _turns_in(each)):
            return raw._replace(values={**row, "messages": turns}, reason="text_as_turns", opened=(name,))
    return raw


def _turns_in(text: str) -> list[Message]:
    """Parse text rendered by a chat template into turns; [] unless it has both user and assistant turns."""
    for written, role in LLAMA2.items():
        text = text.replace(written, role)
    marks = list(TURN.finditer(text))
    if not marks:
        return []
    before = text[: marks[0].start()].strip()
    turns: list[Message] = [{"role": "system", "content": before}] if before else []
    for mark, end in zip(marks, [*(mark.start() for mark in marks[1:]), len(text)], strict=True):
        role, said = ROLES[mark[2].lower()], without_end(text[mark.end() : end]).strip()
        if turns and turns[-1]["role"] == role:  # an instruction and its input
            said = f"{turns.pop()['content']}\n\n{said}"
        turns.append({"role": role, "content": said})
    return turns if {"user", "assistant"} <= {turn["role"] for turn in turns} else []


def every_turn(examples: Sequence[Example]) -> list[Example]:
    """Return one row per assistant turn, with the preceding turns as its prompt; none for a turn that the source marks
    as not to be trained on."""
    found = []
    for example in examples:
        unlearnt = example.unlearnt_turns
        for place, turn in enumerate(example.prompt):
            if turn["role"] == "assistant" and place not in unlearnt and (said := turn["content"]).strip():
                before, name = example.prompt[:place], f"{example.id}/{place}"
                found.append(replace(example, id=name, prompt=before, answer=said, response=said))
        found.append(example)
    return found


def without_tools(turn: Message) -> str:
    """Return a turn's text, without the list of tools that ends a system turn."""
    text = turn["content"].partition(TOOLS)[0] if turn["role"] == "system" else turn["content"]
    return text.strip()


def replace_text(turn: Message, text: str) -> Message:
    """Return the turn with `text` in place of what `without_tools` gives."""
    return turn | {"content": turn["content"].replace(without_tools(turn), text, 1)}


def has_words(text: str) -> bool:
    """Whether there is anything to reword or translate beside calls, JSON, marked code and numbers."""
    if isinstance(parsed(text), dict | list):
        return False
    return any(map(str.isalpha, CODE.sub("", CALL.sub("", text))))
