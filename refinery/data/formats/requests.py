"""Unpack rows that hold a request and its reply apart: API logs, batch files, traces and providers' preference files.

The row keeps its columns and gains `messages`, and `system`, `tools` and `rejected` if it has them.
"""

from collections.abc import Mapping
from typing import Any

from refinery.data import Raw
from refinery.data.formats.chats import holds_turns, is_empty, is_turn, parsed

HOLDERS = ("input", "inputs", "request", "body", "params", "attributes")
"""Columns that may hold the request, if the row itself is not one."""
TURNS = ("messages", "contents", "gen_ai.input.messages", "input")
SYSTEM = ("system", "systemInstruction", "system_instruction", "instructions", "gen_ai.system_instructions")
TOOLS = ("tools", "functions", "toolConfig", "gen_ai.tool.definitions")
"""Keys of a request."""
REPLIES = ("preferred_output", "gen_ai.output.messages", "response", "output", "outputs", "choices", "candidates")
"""Keys of a row, or of the request's holder, that may hold the reply."""
WRAPPERS = ("body", "choices", "candidates", "output", "message", "messages", "content")
"""Keys on the way from a service's response to its turns."""
ENDINGS = ("finish_reason", "finishReason", "stop_reason", "stopReason")
_MARKS = frozenset({*REPLIES, "completions", "attributes", "functions", "toolConfig"})


def unpack_request(raw: Raw) -> Raw | None:
    """Return the row with its request and reply as one chat; None if it is not such a row."""
    row = raw.values
    if not row or _MARKS.isdisjoint(row) or "instruction" in row:
        return None
    if all(type(value) is str and not value.startswith(("[", "{")) for value in row.values()):
        return None
    for holder in ("", *HOLDERS):
        request = parsed(row.get(holder)) if holder else row
        if isinstance(request, Mapping) and (key := next((k for k in TURNS if _is_chat(request.get(k))), None)):
            return _unpack(raw, row, holder, request, key)
    return None


def _unpack(raw: Raw, row: dict[str, Any], holder: str, request: Mapping[str, Any], key: str) -> Raw | None:
    turns, opened = parsed(request[key]), [holder or key]
    added: dict[str, Any] = {}
    for column, keys in (("system", SYSTEM), ("tools", TOOLS)):
        given = next((name for name in keys if not is_empty(request.get(name))), None)
        if given and (holder or given not in (column, "systemInstruction", "system_instruction")):
            value = parsed(request[given]) if given.startswith("gen_ai") else request[given]
            added[column] = value.get("tools", value) if isinstance(value, Mapping) else value
            opened += [] if holder else [given]
    others: list[str] = []
    reply = None
    if not is_turn(last := parsed(turns[-1])) or last.get("role") not in ("assistant", "model"):
        reply = _read_scored(row, added, opened) or _read_reply(row, request, added, opened, others)
    if reply is None and (holder or not added):
        return None
    reply = reply or []
    added["messages"] = reply if reply[: len(turns)] == turns else [*turns, *reply]  # agents return the whole chat
    return raw._replace(values={**row, **added}, opened=tuple(opened), reason=next(iter(others), raw.reason))


def _read_scored(row: Mapping[str, Any], added: dict[str, Any], opened: list[str]) -> list[Any] | None:
    """Return the preferred of Gemini's two `completions`, and add the other as `rejected`."""
    scored = parsed(row.get("completions"))
    if not isinstance(scored, list) or len(scored) != 2 or not all(isinstance(each, Mapping) for each in scored):
        return None
    turns = {str(each.get("score"))[:3].removesuffix(".0"): each.get("completion") for each in scored}
    if turns.keys() != {"0", "1"}:
        return None
    added["rejected"] = [turns["0"]]
    opened.append("completions")
    return [turns["1"]]


def _read_reply(
    row: Mapping[str, Any], request: Mapping[str, Any], added: dict[str, Any], opened: list[str], others: list[str]
) -> list[Any] | None:
    for key in REPLIES:
        if reply := _find_turns(row.get(key, request.get(key)), others):
            opened.append(key)
            if key == "preferred_output" and "non_preferred_output" in row:
                added["rejected"] = row["non_preferred_output"]
                opened.append("non_preferred_output")
            return reply
    return None


def _find_turns(reply: Any, others: list[str], depth: int = 0) -> list[Any] | None:
    """Return the turns inside a service's response. Of several choices the first is taken. `others` gets a label
    for that, and for an answer that the service cut off."""
    reply = parsed(reply)
    if isinstance(reply, Mapping) and any(str(reply.get(key)).lower() in ("length", "max_tokens") for key in ENDINGS):
        others.insert(0, "answer_cut_off")
    if _is_chat(reply):
        return list(reply)
    if holds_turns(reply):
        return [reply]
    if depth > len(WRAPPERS):
        return None
    if isinstance(reply, list) and reply and (turns := _find_turns(reply[0], others, depth + 1)):
        others += ["other_answers_left_out"] * (len(reply) > 1)
        return turns
    keys = WRAPPERS if isinstance(reply, Mapping) else ()
    return next(filter(None, (_find_turns(reply.get(key), others, depth + 1) for key in keys if key in reply)), None)


def _is_chat(value: Any) -> bool:
    value = parsed(value)
    if not isinstance(value, list) or not value:
        return False
    kind = value[0].get("type") if isinstance(value[0], Mapping) else None
    return holds_turns(value) or kind in ("reasoning", "function_call", "human", "system", "ai")
