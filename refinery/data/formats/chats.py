"""Read the turns of a chat as providers, trainers and tracing tools write them.

Every key and part of a turn is used, named in `LeftOut`, or a reason to refuse the row. Tool calls and results become
text, in the tags that Qwen and Hermes models are trained on, because some chat templates and services accept them only
as text.
"""

import ast
import itertools
import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from refinery.data.columns import ANSWERS, PROMPTS
from refinery.errors import RowError
from refinery.models.replies import with_thinking
from refinery.records import TOOL_RESULT, TOOLS, Message
from refinery.templates import same, variable

ROLES = {
    **dict.fromkeys(("system", "developer"), "system"),
    **dict.fromkeys(("user", "human", "prompter", "input", *PROMPTS), "user"),
    **dict.fromkeys(("assistant", "gpt", "model", "chatgpt", "chatbot", "bot", "ai", *ANSWERS), "assistant"),
    **dict.fromkeys(("functioncall", "toolcall"), "call"),
    **dict.fromkeys(("tool", "function", "observation", "ipython", "toolresponse", "functionresponse"), "result"),
    **dict.fromkeys(("environment", "toolresult"), "result"),
}
"""The keys are role names normalized by `same`."""
SPEAKER = ("role", "from", "author", "speaker", "sender")
SAID = ("content", "value", "parts", "text", "message")
THOUGHT = ("reasoning_content", "reasoning", "thinking", "thought", "tool_plan")
CALLS = ("tool_calls", "function_call", "function_calls")
"""Keys of a turn: who speaks, its content, the model's reasoning before it, and its tool calls."""
LEARNT = (
    "weight",
    "loss",
    "loss_weight",
    "loss_scale",
    "loss_mask",
    "step_loss_mask",
    "train",
    "training",
    "trainable",
)
"""Keys of a turn that keep it from being trained on if they are 0 or false; `masked` does so if it is true."""
CALL_IDS = ("tool_call_id", "tool_use_id", "call_id", "toolCallId", "toolUseId", "id")
STRUCTURE = {*CALL_IDS, "type", "index", "signature", "thoughtSignature", "thought_signature", "cache_control"}
"""Keys that tie a provider's objects together and hold no text of the conversation."""

Kind = Literal["text", "thought", "call", "result", "tools"]
_PART_NAMES: dict[Kind, str] = {
    "text": "text inputtext outputtext summarytext reasoningtext refusal",
    "thought": "thinking reasoning redactedthinking reasoningcontent",
    "call": "tooluse servertooluse mcptooluse toolcall functioncall customtoolcall function",
    "result": "toolresult mcptoolresult toolresponse toolcallresponse functionresponse functioncalloutput "
    "customtoolcalloutput",
    "tools": "tools",
}
PARTS = {name: kind for kind, names in _PART_NAMES.items() for name in names.split()}
"""A part's `type`, or the key of a part without one, normalized by `same`."""
MEDIA = ("image", "audio", "video", "file", "document", "inlinedata", "blob", "uri")


@dataclass(slots=True)
class LeftOut:
    """What reading one row did not use."""

    labels: list[str] = field(default_factory=list)
    """Fixed words, which settings.SourceSpec lists."""
    keys: list[str] = field(default_factory=list)
    """The keys behind the label keys_left_out."""

    def add(self, label: str) -> None:
        if label not in self.labels:
            self.labels.append(label)

    def add_key(self, key: str) -> None:
        self.add("keys_left_out")
        if key not in self.keys:
            self.keys.append(key)


@dataclass(frozen=True, slots=True)
class Turn:
    role: str
    text: str
    thought: str = ""
    learnt: bool = True

    def as_message(self, keep_thinking: bool, left_out: LeftOut) -> Message:
        if self.thought and not keep_thinking:
            left_out.add("thoughts_left_out")
        text = with_thinking(self.thought, self.text) if keep_thinking and self.text.strip() else self.text
        if self.thought and keep_thinking and self.thought.strip() not in text:
            left_out.add("thoughts_left_out")
        return {"role": self.role, "content": text}


@dataclass(frozen=True, slots=True)
class _Piece:
    kind: Kind
    text: str
    call_id: Any = None


def read_turns(value: Any, column: str, left_out: LeftOut) -> list[Turn]:
    """Parse a chat, one turn, a list of [question, answer] pairs, or JSON text of these. Consecutive turns of the
    assistant become one, as do consecutive tool results: templates need alternating roles.

    Raises RowError wrong_type, unsupported_role or unsupported_part.
    """
    value = parsed(value)
    value = [value] if is_turn(value) else value
    if not isinstance(value, list | tuple):
        raise RowError("wrong_type", f"{column} is {type(value).__name__}, not a list of turns")
    reader = _Reader(column, left_out)
    for entry in map(parsed, value):
        if isinstance(entry, str):
            cure = f'"{{{{ {variable(column)}[0] }}}}"'
            raise RowError("wrong_type", f"{column} is a list of texts, of which a template takes one: {cure}")
        if isinstance(entry, list | tuple) and len(entry) == 2:
            entry = dict(zip(("user", "assistant"), entry, strict=True))
        if not isinstance(entry, Mapping):
            raise RowError("wrong_type", f"a turn of {column} is {type(entry).__name__}, not an object")
        reader.add_turn(entry)
    reader.flush_results()
    return reader.turns


def is_turn(value: Any) -> bool:
    """Whether a value is an object with a known speaker and something said."""
    if not isinstance(value, Mapping):
        return False
    role = value.get("role") or value.get("from")
    return isinstance(role, str) and same(role) in ROLES and any(key in value for key in (*SAID, *CALLS))


def holds_turns(value: Any) -> bool:
    """Whether a value, or the JSON text that it is, is a turn or a list that begins with one."""
    value = parsed(value)
    return not isinstance(value, str) and is_turn(parsed(value[0]) if isinstance(value, list) and value else value)


def read_text(value: Any, what: str, left_out: LeftOut) -> str:
    """Return a text, or the joined text parts of a system prompt or a context. Raises RowError for anything else."""
    if isinstance(value, str):
        return value
    reader = _Reader(what, left_out)
    if isinstance(value, Mapping) and ("parts" in value or is_turn(value)):
        key = _first_key(value, SAID)
        reader.name_rest(value, key, "role")
        value = value.get(key)
    if not isinstance(value, list | tuple) or not all(isinstance(part, Mapping) for part in value):
        return as_text(value, what)
    return "".join(piece.text for piece in reader.read_parts(value))


def parsed(value: Any) -> Any:
    """Parse a list or object stored as JSON or Python repr text; return other values unchanged."""
    if not isinstance(value, str) or not value.lstrip().startswith(("[", "{")):
        return value
    for read in (json.loads, ast.literal_eval):
        try:
            return read(value)
        except ValueError, TypeError, SyntaxError, RecursionError, MemoryError:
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


def as_written(value: Any) -> str:
    """Return a text as it is, and any other value as JSON."""
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, default=str)


def is_empty(value: Any) -> bool:
    """Arrow gives every object the keys of all others, with null."""
    return value is None or (isinstance(value, str | list | tuple | Mapping) and not value)


def _first_key(entry: Mapping[str, Any], keys: Sequence[str]) -> str:
    return next((key for key in keys if not is_empty(entry.get(key))), "")


def _flag(value: Any) -> bool | None:
    """Read 0, 1, true and false, also as text; None for any other value."""
    return {"0": False, "0.0": False, "false": False, "1": True, "1.0": True, "true": True}.get(str(value).lower())


def _tagged(tag: str, text: str) -> str:
    bare = text.strip()
    return bare if bare.startswith(f"<{tag}>") and bare.endswith(f"</{tag}>") else f"<{tag}>\n{text}\n</{tag}>"


def _joined(separator: str, *texts: str) -> str:
    return separator.join(filter(None, texts))


class _Reader:
    """Collects the turns of one chat."""

    def __init__(self, column: str, left_out: LeftOut):
        self.column, self.left_out = column, left_out
        self.turns: list[Turn] = []
        self._results: list[_Piece] = []
        self._call_order: dict[str, int] = {}
        self._call_numbers = itertools.count()
        self._called: set[str] = set()

    def name_rest(self, entry: Mapping[str, Any], *used: str) -> None:
        for key, value in entry.items():
            if key not in used and key not in STRUCTURE and not is_empty(value):
                self.left_out.add_key(str(key))

    # ---- turns

    def add_turn(self, turn: Mapping[str, Any]) -> None:
        plain, text = turn.get("role"), turn.get("content")
        if len(turn) == 2 and type(text) is str and plain in ("system", "user", "assistant"):  # most are: half the time
            self.flush_results()
            return self._append(Turn(plain, text))
        turn = self._unwrapped(turn)
        speaker = _first_key(turn, SPEAKER)
        role = turn.get(speaker)
        if isinstance(role, Mapping):
            self.name_rest(role, "role")
            role = role.get("role")
        if role is None:
            named = same(str(turn.get("type") or "")).removesuffix("message")
            if named in PARTS and named not in ("function", "tools", "text"):  # an item of OpenAI's Responses API
                return self._add_pieces("assistant", list(self.read_parts([turn])), learnt=True)
            keys = [key for key, value in turn.items() if value is not None]
            if keys and all(same(str(key)) in ROLES for key in keys):  # {"human": ..., "assistant": ...}
                for key in keys:
                    self.add_turn({"role": key, "content": turn[key]})
                return None
            role = named or ("user" if "parts" in turn else None)  # Gemini's role defaults to user
        kind = ROLES.get(same(role)) if isinstance(role, str) else None
        if role is None:
            raise RowError("unsupported_role", f"a turn of {self.column} has no role, only {', '.join(map(str, turn))}")
        if kind is None:
            raise RowError("unsupported_role", f"{role!r} in {self.column}, not system, user, assistant or tool")
        used = [speaker]
        pieces = self._read_turn(turn, kind, used)
        learnt = self._is_learnt(turn, kind in ("assistant", "call"), used)
        self.name_rest(turn, *used)
        return self._add_pieces({"call": "assistant", "result": "user"}.get(kind, kind), pieces, learnt)

    def _unwrapped(self, turn: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return the turn inside LangChain's `data` or `kwargs`, or inside a log entry's `message`."""
        if "role" in turn and turn["role"] is not None:
            return turn
        key = next((key for key in ("data", "kwargs", "message") if isinstance(turn.get(key), Mapping)), None)
        if key is None:
            return turn
        self.name_rest(turn, key, "lc")
        path = turn.get("id")
        kind = path[-1] if isinstance(path, list) and path else turn.get("type")
        return {**turn[key], "type": turn[key].get("type") or kind}

    def _read_turn(self, turn: Mapping[str, Any], kind: str, used: list[str]) -> list[_Piece]:
        """Return the turn's pieces, and add the keys that they come from to `used`."""
        used.append(said := _first_key(turn, (*SAID, "refusal")))
        content = turn.get(said)
        if kind == "result":
            if str(turn.get("name")) in self._called:
                used.append("name")
            if _is_parts(content) and any(_part_kind(part)[0] == "result" for part in content or ()):
                return list(self.read_parts(content))
            return [_Piece("result", self._result_text(content), turn.get(_first_key(turn, CALL_IDS)))]
        if kind == "call" and not _is_parts(content):
            pieces = [] if is_empty(content) else [_Piece("call", as_written(content))]
            if isinstance(call := parsed(content), Mapping):
                self._called.add(str(call.get("name")))
        else:
            pieces = list(self.read_parts(content))
        if kind == "system":
            used.append(tools := _first_key(turn, ("tools", "functions")))
            pieces += [_Piece("tools", as_written(turn[tools]))] if tools else []
        if kind not in ("assistant", "call"):
            return pieces
        if str(turn.get("recipient")).startswith("functions."):  # gpt-oss: the content is the call's arguments
            call = {"name": turn["recipient"].removeprefix("functions."), "arguments": "".join(p.text for p in pieces)}
            pieces = [self._read_call(call)]
            used.append("recipient")
        if turn.get("channel") in ("analysis", "commentary", "final"):
            thinks = turn["channel"] == "analysis"
            pieces = [replace(each, kind="thought") if thinks and each.kind == "text" else each for each in pieces]
            used.append("channel")
        used.append(thought := _first_key(turn, THOUGHT))
        pieces += [_Piece("thought", self._thought_text(turn[thought]))] if thought else []
        for key in CALLS:
            used.append(key)
            calls = parsed(turn.get(key))
            pieces += [self._read_call(each) for each in (calls if isinstance(calls, list) else [calls]) if each]
        return pieces

    def _is_learnt(self, turn: Mapping[str, Any], is_answer: bool, used: list[str]) -> bool:
        learnt = True
        for key in (key for key in turn if key in LEARNT or key == "masked"):
            if (flag := _flag(turn[key])) is None:
                continue  # a weight such as 0.5 is not applied, so it is named
            wanted = flag != (key == "masked")
            learnt &= wanted or not is_answer
            if is_answer or not wanted:
                used.append(key)
        return learnt

    def _add_pieces(self, role: str, pieces: Sequence[_Piece], learnt: bool) -> None:
        def texts(kind: Kind) -> list[str]:
            return [piece.text for piece in pieces if piece.kind == kind]

        if role == "assistant" and (cut := next((i for i, p in enumerate(pieces) if p.kind == "result"), 0)):
            self._add_pieces(role, pieces[:cut], learnt)  # a server ran the tool within the turn
            return self._add_pieces(role, pieces[cut:], learnt)
        if role == "assistant" and len(pieces) > 1 and pieces[0].kind == "result":
            self._results.append(pieces[0])
            return self._add_pieces(role, pieces[1:], learnt)
        results = [piece for piece in pieces if piece.kind == "result"]
        self._results += results
        if results and len(results) == len(pieces):
            return None
        self.flush_results()
        runs = itertools.groupby(pieces, lambda piece: piece.kind == "text")  # texts on both sides of a call
        said = ["".join(piece.text for piece in run) for is_text, run in runs if is_text]
        text = _joined("\n", *said, *(_tagged("tool_call", call) for call in texts("call")))
        text = _joined("\n\n", text, *(f"{TOOLS}\n{tools}" for tools in texts("tools")))
        turn = Turn(role, text, _joined("\n\n", *texts("thought")), learnt)
        return self._append(turn, follows_result=bool(results))

    def flush_results(self) -> None:
        """Add the waiting results in the order of their calls: as text they have no ids, only their order."""
        if not self._results:
            return
        results, self._results = self._results, []
        if all(str(piece.call_id) in self._call_order for piece in results):
            results.sort(key=lambda piece: self._call_order[str(piece.call_id)])
        self._append(Turn("user", "\n".join(_tagged("tool_response", piece.text) for piece in results)))

    def _append(self, turn: Turn, follows_result: bool = False) -> None:
        last = self.turns[-1] if self.turns else None
        if last and last.text.startswith(TOOL_RESULT) and (follows_result or turn.text.startswith(TOOL_RESULT)):
            self.turns[-1] = replace(last, text=_joined("\n", last.text, turn.text))
        elif last and last.role == turn.role == "assistant" and (last.learnt == turn.learnt or not last.text):
            separator = "\n" if turn.text.startswith("<tool_call>") else "\n\n"
            text, thought = _joined(separator, last.text, turn.text), _joined("\n\n", last.thought, turn.thought)
            self.turns[-1] = replace(turn, text=text, thought=thought)
        else:
            self.turns.append(turn)

    # ---- parts

    def read_parts(self, content: Any) -> Iterator[_Piece]:
        if isinstance(content, Mapping) and "parts" in content:
            self.name_rest(content, "parts", "role", "content_type")
            content = content["parts"]
        elif isinstance(content, Mapping) and _is_parts([content]):
            content = [content]
        if not isinstance(content, list | tuple):
            content = [as_text(content, f"a turn of {self.column}")]
        for part in content:
            if isinstance(part, Mapping):
                yield from self._read_part(part)
            elif text := as_text(part, f"a part of {self.column}"):
                yield _Piece("text", text)

    def _read_part(self, part: Mapping[str, Any]) -> Iterator[_Piece]:
        kind, key = _part_kind(part)
        if kind is None:
            name = str(part.get("type") or ", ".join(key for key in map(str, part) if not is_empty(part.get(key))))
            if any(medium in same(name) for medium in MEDIA):
                raise RowError("wrong_type", f"a turn of {self.column} holds {name}, which a text model cannot see")
            if name and same(name) != "cachepoint":
                raise RowError("unsupported_part", f"{name} in {self.column}, not text, reasoning, a call or a result")
            return
        if key:  # {"functionCall": {...}}
            self.name_rest(part, key)
            part = part[key] if isinstance(part[key], Mapping) else {"value": part[key]}
        if kind == "call":
            yield self._read_call(part)
        elif kind == "result":
            said = _first_key(part, ("content", "output", "response", "result", "value"))
            names = [name for name in ("name", "toolName") if str(part.get(name)) in self._called]
            fine = [name for name in ("is_error", "status") if part.get(name) in (False, "success", "completed")]
            self.name_rest(part, said, *names, *fine)
            yield _Piece("result", self._result_text(part.get(said)), part.get(_first_key(part, CALL_IDS)))
        elif kind == "thought":
            yield _Piece("thought", self._thought_text(part))
        else:
            said = _first_key(part, ("text", "value", "content", "refusal"))
            self.name_rest(part, said, *(["thought"] if isinstance(part.get("thought"), bool) else []))
            value = part.get(said)
            text = as_written(value) if kind == "tools" else as_text(value, f"a part of {self.column}")
            yield _Piece("thought" if part.get("thought") is True else kind, text)

    def _thought_text(self, value: Any) -> str:
        if isinstance(value, list | tuple):
            return _joined("\n\n", *map(self._thought_text, value))
        if not isinstance(value, Mapping):
            return "" if value is None else as_written(value)
        said = _first_key(value, ("thinking", "reasoning", "reasoningText", "text", "value", "content", "summary"))
        self.name_rest(value, said)
        return self._thought_text(value.get(said))

    def _result_text(self, content: Any) -> str:
        """A tool returns text, text parts, or any JSON."""
        if not _is_parts(content):
            return "" if content is None else as_written(content)
        texts = []
        for part in content:
            if is_empty(part.get("json")):
                texts += [piece.text for piece in self._read_part(part)]
            else:
                self.name_rest(part, "json")
                texts.append(as_written(part["json"]))
        return "".join(texts)

    def _read_call(self, call: Any) -> _Piece:
        """Write a call's name and arguments as JSON. OpenAI's format stores the arguments as JSON text."""
        call = parsed(call)
        if not isinstance(call, Mapping):
            return _Piece("call", as_written(call))
        call_id = call.get(_first_key(call, CALL_IDS))
        if call_id is not None:
            self._call_order[str(call_id)] = next(self._call_numbers)
        name = _first_key(call, ("name", "toolName"))
        if not name and (inner := _first_key(call, ("function", "custom", "tool_call", "value"))):
            self.name_rest(call, inner)
            return self._read_call(call[inner])
        arguments = next((key for key in ("arguments", "args", "input", "parameters") if call.get(key) is not None), "")
        self.name_rest(call, name, arguments, *(["status"] if call.get("status") == "completed" else []))
        self._called.add(str(call.get(name)))
        return _Piece("call", as_written({"name": call.get(name), "arguments": parsed(call.get(arguments))}))


def _part_kind(part: Mapping[str, Any]) -> tuple[Kind | None, str]:
    """Return (what the part is, the key that holds it if the part has no `type`)."""
    if part.get("type") is not None:
        name = same(str(part["type"]))
        return ("result" if name.endswith("toolresult") else PARTS.get(name)), ""
    keys = [str(key) for key, value in part.items() if not is_empty(value)]
    if any(medium in same(key) for key in keys for medium in MEDIA):
        return None, ""
    key = next((key for key in keys if PARTS.get(same(key)) not in (None, "text")), "")
    return (PARTS[same(key)], key) if key else ("text" if part.get("text") is not None else None, "")


def _is_parts(content: Any) -> bool:
    """Whether a list holds a provider's parts, as opposed to a tool's own JSON."""

    def is_part(part: Any) -> bool:
        if not isinstance(part, Mapping):
            return False
        keys = [same(str(key)) for key, value in part.items() if not is_empty(value) and key not in STRUCTURE]
        named = same(str(part.get("type") or ""))
        if named:
            return named in PARTS or named in ("image", "imageurl", "inputimage", "inputaudio")
        return len(keys) == 1 and (keys[0] in PARTS or keys[0] == "json")

    return isinstance(content, list | tuple) and bool(content) and all(map(is_part, content))
