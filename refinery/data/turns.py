"""Convert a data set row to a prompt (a list of messages) and an answer, from the formats other tools write.

Tool calls and tool results are turns too. They are written as text, in the tags that Qwen and Hermes models are trained
on, because some chat templates and services accept them only as text.
"""

import ast
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from refinery.data import Raw
from refinery.data.columns import ANSWERS, PROMPTS, Shape, shape, tells
from refinery.data.settings import SourceSpec
from refinery.errors import RowError
from refinery.records import TOOL_RESULT, Message, json_bytes
from refinery.templates import missing, render, same, variable

ROLES = {
    **dict.fromkeys(("system", "developer"), "system"),
    **dict.fromkeys(("user", "human", "prompter", "input", *PROMPTS), "user"),
    **dict.fromkeys(("assistant", "gpt", "model", "chatgpt", "chatbot", "bot", "ai", *ANSWERS), "assistant"),
    **dict.fromkeys(("functioncall", "toolcall"), "call"),
    **dict.fromkeys(("tool", "function", "observation", "ipython", "toolresponse", "functionresponse"), "result"),
}
"""The keys are role names normalized by `same`."""
TEXT = (None, "text", "input_text", "output_text")
"""Content part types that are text."""
SAID = ("content", "value", "parts", "text")
THOUGHT = ("reasoning_content", "reasoning", "thinking")
"""Keys of a turn: its content (SAID), and the model's reasoning before it (THOUGHT)."""
NOTHING = ("nan", "none", "null", "n/a", "<noinput>")
"""Placeholders that programs write into empty cells."""
ENDS = (
    *(f"<|{name}|>" for name in ("im_end", "endoftext", "end_of_text", "eot_id", "end", "return")),
    *("<end_of_turn>", "<eos>", "</s>"),
)
"""End tokens; training appends its own."""
MARKUP = re.compile(r"<\|\w+\|>|<(start|end)_of_turn>|\[/?INST\]")
"""Markup that chat templates put around turns."""


def convert(
    source: SourceSpec,
    columns: Sequence[str],
    row: Mapping[str, Any],
    *,
    list_choices: bool = True,
    told: list[str] | None = None,
) -> tuple[list[Message], str]:
    """Return (prompt messages, answer) for one row of a dataset with these columns (default: the row's own). Without
    `list_choices`, a question's choices are left out of its prompt.

    Appends a label to `told` for each thing that looks wrong or was left out; settings.SourceSpec lists them.

    Raises RowError: missing_column, wrong_type, empty_prompt, empty_turn, empty_answer, no_answer (a chat without an
    assistant turn), unsupported_role, unwanted_answer (one that is marked as bad), template_error, invalid_text (half
    of a surrogate pair, which no file can hold).
    """
    found = shape(tuple(columns or row))
    told = [] if told is None else told
    prompt: list[Message] | None = None
    answer: str | None = None
    if source.prompt is None or source.answer is None:
        _refuse(found, row)
        several = not found.chat and isinstance(said := row.get(found.answer or ""), list) and len(said) > 1
        if chat := found.answer if several else found.chat:  # a chosen answer may include the earlier turns
            prompt, answer = _chat(source, found, chat, row, told)
    if source.prompt is not None:
        prompt = [{"role": "user", "content": _render(source.prompt, row, "prompt")}]
    elif prompt is None:
        prompt = _prompt(found, row, list_choices, told)
    if source.answer is not None:
        answer = _render(source.answer, row, "answer")
    elif answer is None:
        answer = _answer(_get(row, found.answer or ""), found.answer or "")
    prompt = _with_system(source, found, row, prompt, told)
    empty = [turn for turn in prompt if not turn["content"].strip() and turn["role"] != "system"]
    if empty or not prompt or prompt[-1]["role"] != "user":
        if not any(turn["role"] == "user" and turn not in empty for turn in prompt):
            raise RowError("empty_prompt")
        if empty:
            raise RowError("empty_turn", f"turn {prompt.index(empty[0]) + 1} ({empty[0]['role']}) is empty")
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
    return prompt, answer


def _chat(
    source: SourceSpec, found: Shape, column: str, row: Mapping[str, Any], told: list[str]
) -> tuple[list[Message], str | None]:
    """Return (turns before the answer, answer), or (all turns, None) if another column has the answer."""
    said = parsed(_get(row, column))
    learnt = len(said) if isinstance(said, list) else 0
    while learnt and isinstance(said[learnt - 1], Mapping) and said[learnt - 1].get("weight") == 0:
        learnt -= 1  # in OpenAI's format, weight 0 excludes an answer from training
    turns = turns_of(said[:learnt] if learnt else said, column)
    last = max((i for i, turn in enumerate(turns) if turn["role"] == "assistant"), default=None)
    apart = source.answer is not None or bool(found.answer and found.answer != column and row.get(found.answer))
    if apart and last != len(turns) - 1:
        return turns, None
    if last is None:
        raise RowError("no_answer", f"{column} has no assistant turn to learn")
    if last < len(turns) - 1 or (learnt and learnt < len(said)):
        told.append("later_turns_left_out")
    if isinstance(said, list) and any(turn.get(key) for turn in said if isinstance(turn, Mapping) for key in THOUGHT):
        told.append("thoughts_left_out")
    return turns[:last], turns[last]["content"]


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


def _beside(row: Mapping[str, Any], column: str | None, told: list[str]) -> str:
    """Return the text of an optional column."""
    text = _content(row.get(column), column) if column else ""
    if text.strip().lower() in NOTHING:
        told.append("placeholder_left_out")
        return ""
    return text


def _render(template: str, row: Mapping[str, Any], what: str) -> str:
    if lost := missing(template, row):
        raise RowError("missing_column", min(lost))
    try:
        return render(template, row)
    except RowError as error:
        raise RowError(error.reason, f"{what}: {error.detail}") from None


def _prompt(found: Shape, row: Mapping[str, Any], list_choices: bool, told: list[str]) -> list[Message]:
    column = found.prompt or ""
    value = _get(row, column)
    if isinstance(value, list | tuple):
        return turns_of(value, column)
    text = as_text(value, column)
    for name in found.after:
        more = _beside(row, name, told)
        if more.strip() and more not in text:
            text = f"{text}\n\n{more}"
    if list_choices and found.choices and (listed := chosen_from(row, found.choices)):
        lines = [f"{chr(ord('A') + place)}. {choice}" for place, choice in enumerate(listed)]
        text = "\n".join([text, "", *lines])
    earlier = turns_of(row[found.history], found.history) if found.history and row.get(found.history) else []
    return [*earlier, {"role": "user", "content": text}]


def _answer(value: Any, column: str) -> str:
    if isinstance(value, list | tuple):
        turns = turns_of(value, column)
        if [turn["role"] for turn in turns] != ["assistant"]:
            raise RowError("wrong_type", f"{column} must hold one assistant turn")
        return turns[0]["content"]
    return as_text(value, column)


def _with_system(
    source: SourceSpec, found: Shape, row: Mapping[str, Any], prompt: list[Message], told: list[str]
) -> list[Message]:
    """Set the system turn from the spec's template, else the row's system turn, else its column `system`; then append
    the tool list."""
    tools = parsed(row.get(found.tools)) if found.tools else None
    if source.system is not None:
        text = _render(source.system, row, "system")
    elif own := next((turn for turn in prompt if turn["role"] == "system"), None):
        if not tools:
            return prompt
        text = own["content"]
    else:
        text = _beside(row, found.system, told)
    prompt = [turn for turn in prompt if turn["role"] != "system"]
    if tools:
        listed = tools if isinstance(tools, str) else json.dumps(tools, ensure_ascii=False)
        text = f"{text}\n\nTools that you can call:\n{listed}".lstrip()
    return [{"role": "system", "content": text}, *prompt] if text.strip() else prompt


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


# ---- a chat, as other tools write it


def turns_of(value: Any, column: str) -> list[Message]:
    """Parse turns from a chat, a list of [question, answer] pairs, or JSON text of either.

    Raises RowError wrong_type or unsupported_role.
    """
    value = parsed(value)
    if not isinstance(value, list | tuple):
        raise RowError("wrong_type", f"{column} is {type(value).__name__}, not a list of turns")
    turns: list[Message] = []
    for turn in value:
        if not isinstance(turn, Mapping):
            if isinstance(turn, str):
                cure = f'"{{{{ {variable(column)}[0] }}}}"'
                raise RowError("wrong_type", f"{column} is a list of texts, of which a template takes one: {cure}")
            if not isinstance(turn, list | tuple) or len(turn) != 2:
                raise RowError("wrong_type", f"a turn of {column} is {type(turn).__name__}, not an object")
            turn = dict(zip(("user", "assistant"), turn, strict=True))
        for role, text in _said(turn, column):
            before = turns[-1]["content"] if turns else ""
            if text.startswith(TOOL_RESULT) and before.startswith(TOOL_RESULT):  # templates need alternating roles
                turns[-1]["content"] = f"{before}\n{text}"
            else:
                turns.append({"role": role, "content": text})
    return turns


def parsed(value: Any) -> Any:
    """Parse a list or object stored as JSON or Python repr text; return other values unchanged."""
    if not isinstance(value, str) or not value.lstrip().startswith(("[", "{")):
        return value
    for read in (json.loads, ast.literal_eval):
        try:
            return read(value)
        except (ValueError, SyntaxError, RecursionError, MemoryError):
            continue
    return value


def as_text(value: Any, what: str) -> str:
    """Return the string, or "" for null."""
    if value is None:
        return ""
    if not isinstance(value, str):
        hint = f' (a template makes it text: "{{{{ {what} }}}}")' if isinstance(value, int | float) else ""
        raise RowError("wrong_type", f"{what} is {type(value).__name__}, not text{hint}")
    return value


def _said(turn: Mapping[str, Any], column: str) -> Iterator[tuple[str, str]]:
    """(role, text) of one turn: {"role", "content"}, {"from", "value"}, or {"human": ..., "assistant": ...}."""
    role = turn.get("role") or turn.get("from")
    if role is None and turn and all(same(str(key)) in ROLES for key in turn):
        for key, value in turn.items():
            yield from _said({"role": key, "content": value}, column)
        return
    kind = ROLES.get(same(role)) if isinstance(role, str) else None
    if kind is None:
        raise RowError("unsupported_role", f"{role!r} in {column}, not system, user, assistant or tool")
    content = next((turn[key] for key in SAID if turn.get(key) is not None), None)
    if kind in ("call", "result") and isinstance(content, Mapping):
        content = json.dumps(content, ensure_ascii=False)
    text = _content(content, f"a turn of {column}")
    if kind == "result":
        yield "user", f"{TOOL_RESULT}\n{text}\n</tool_response>"
        return
    calls = [text] if kind == "call" else []
    for call in parsed(turn.get("tool_calls")) or [turn.get("function_call")]:
        if call:
            calls.append(_call(call.get("function") or call if isinstance(call, Mapping) else call))
    text = "" if kind == "call" else text
    yield ("assistant" if kind == "call" else kind), "\n".join([text] * bool(text) + [_tagged(call) for call in calls])


def _tagged(call: str) -> str:
    return f"<tool_call>\n{call}\n</tool_call>"


def _call(call: Any) -> str:
    """Return a tool call's name and arguments as JSON. OpenAI's format stores the arguments as JSON text."""
    if not isinstance(call, Mapping):
        return str(call)
    return json.dumps({"name": call.get("name"), "arguments": parsed(call.get("arguments"))}, ensure_ascii=False)


def _content(value: Any, what: str) -> str:
    """Return the text, or its joined text parts. Raises RowError for non-text parts."""
    if isinstance(value, Mapping) and "parts" in value:
        value = value["parts"]
    if isinstance(value, list | tuple) and all(isinstance(part, Mapping) for part in value):
        for part in value:
            if part.get("type") not in TEXT:
                raise RowError("wrong_type", f"{what} holds {part.get('type')}, which a text model cannot see")
        return "".join(as_text(part.get("text"), f"a part of {what}") for part in value)
    return as_text(value, what)


# ---- question and answer inside one column

LLAMA2 = {"[INST] <<SYS>>": "<|system|>", "<</SYS>>": "<|user|>", "[INST]": "<|user|>", "[/INST]": "<|assistant|>"}
TURN = re.compile(
    r"(?:(?:<s>|<bos>|<\|begin_of_text\|>)\s*)?(?:<\|im_start\|>|<\|start_header_id\|>|<start_of_turn>|<\||(### ?))"
    r"(system|user|human|assistant|model|instruction|input|response)(?(1):|(?:<\|end_header_id\|>|\|>|\n))",
    re.IGNORECASE,
)


def laid_open(raw: Raw) -> Raw:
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
        if isinstance(each, list) and each and isinstance(each[0], dict) and "role" in each[0]:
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
