"""Parse the function calls in a text, in any of the usual notations, into comparable values.

    JSON       {"name": "f", "arguments": {...}}, OpenAI's tool_calls, lists of them, <tool_call>...</tool_call>
    Python     f(a=1, b=["x"]), module.f(...), several one below the other or in a list; parsed, never evaluated
    ReAct      Action: f / Action Input: {...}, as ToolAlpaca writes them (arXiv:2306.05301)

The whole text is tried as calls first, then its tags or fenced blocks, then calls embedded in prose.
"""

import ast
import functools
import json
import re
import warnings
from bisect import bisect_right
from collections.abc import Callable, Hashable, Iterator
from fractions import Fraction
from typing import Any

from refinery.text.markdown import FENCED_CODE

UNREAD = "#unread"
"""Name given to an unparsable call next to parsable ones; it matches no real function call."""

Call = tuple[str, tuple[tuple[str, Hashable], ...]]
"""(name, (argument, value) pairs sorted by argument). A positional argument is called "#0", "#1", ..."""

Found = tuple[tuple[int, int], Call]
"""A call's (start, end) span, and the call."""

NAMES = ("name", "function", "tool", "tool_name", "Action", "action")
ARGUMENTS = ("arguments", "parameters", "args", "input", "Action_Input", "Action Input", "action_input")
STARTS, SPAN = 500, 4000
"""Limits for prose: how many start positions are tried, and the length of one Python call in characters."""

_TAGGED = re.compile(r"<tool_call>(?P<code>(?:(?!</?tool_call>).)*)(</tool_call>)?", re.DOTALL)
_ACTION_LINE = re.compile(r"^[^\w\n]*(?:ASSISTANT\s+)?Action[ \t]*:[^\w\n]*\w[^\n]*", re.MULTILINE | re.IGNORECASE)
_CALL_LIKE = re.compile(r"[({]")
_ACTION = re.compile(
    r"^[^\w\n]*(?:ASSISTANT\s+)?Action[ \t]*:(?P<name>[^\n]+)\n\s*(?:ASSISTANT\s+)?Action[ _]Input\s*:[ \t]*",
    re.MULTILINE | re.IGNORECASE,
)
_NEXT_TURN = re.compile(r"^\s*(?:ASSISTANT\b|Action\b|Observation\b|Thought\b|Final\b)", re.MULTILINE | re.IGNORECASE)
_CALL = re.compile(r"(?<![\w.])[A-Za-z_][\w]*(?:\.[A-Za-z_]\w*)*\(")
_PLACEHOLDER = re.compile(r"(?<=[=,(\[:])(\s*)(<[A-Za-z_][\w -]*>)")
_DOTTED = re.compile(r"[A-Za-z_]\w*(?:\.[A-Za-z_]\w*)*")


def read(text: str) -> tuple[Call, ...] | None:
    """Return the calls in `text` in order, or None if there are none.

    Argument order does not matter, a repeated argument keeps all its values, 1 equals 1.0 but not "1" or true, and a
    list equals a tuple. A non-literal value (a variable, <placeholder>, a sum) is compared as code, a non-JSON Action
    Input as text. In prose a call counts only if it has named arguments, literal ones or none, and duplicates count
    once. A positional argument never matches a named one. If some calls were parsed, an unparsable one also counts as a
    call, named `UNREAD`.
    """
    if whole := _whole(text):
        return tuple(whole)
    for pattern in (_TAGGED, FENCED_CODE):
        blocks = [(match.span(), calls) for match in pattern.finditer(text) if (calls := _whole(match["code"]))]
        if blocks:
            found = tuple(call for _, calls in blocks for call in calls)
            return found + _unread(text, [span for span, _ in blocks])
    for mined, written in ((_actions, text), (_embedded, text), (_in_prose, _PLACEHOLDER.sub(r'\1"\2"', text))):
        if some := list(mined(written)):
            found = tuple(call for _, call in some)
            found = tuple(dict.fromkeys(found)) if mined is _in_prose else found
            return found + _unread(written, [span for span, _ in some])
    return None


def _unread(text: str, spans: list[tuple[int, int]]) -> tuple[Call, ...]:
    """Return an UNREAD call for each call tag or `Action: ...` line outside the parsed `spans`. An unclosed tag counts
    only if something like a call follows."""
    blocks = [each for each in _TAGGED.finditer(text) if each[1].strip() and (each[2] or _CALL_LIKE.search(each[1]))]
    ends = [end for _, end in spans]
    left = []
    for match in (*blocks, *_ACTION_LINE.finditer(text)):
        first = bisect_right(ends, match.start())  # the first span that ends after the match starts
        if first == len(spans) or spans[first][0] >= match.end():
            left.append((UNREAD, (("#raw", " ".join(match[0].split())),)))
    return tuple(left)


def _whole(text: str) -> list[Call] | None:
    """Return the calls if the text consists only of calls, else None."""
    text = text.strip().strip("`").strip()
    if text[:1] in ("{", "["):
        value = _json(text) or _guarded(lambda: _plain(ast.literal_eval(text)))
        if value is not None and (calls := _from_json(value)):
            return calls
    tree = _guarded(lambda: ast.parse(_PLACEHOLDER.sub(r'\1"\2"', text)))
    return _statements(tree.body) if tree is not None else None


def _guarded(parse: Callable[[], Any]) -> Any:
    """Run a Python parser; return None if it fails, since model output can be anything."""
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            return parse()
    except SyntaxError, ValueError, TypeError, RecursionError, MemoryError:
        return None


# --- JSON


class _Pairs(tuple):
    """A JSON object's (key, value) pairs as written, repeated keys included."""

    def get(self, *names: str) -> Any:
        return next((value for name in names for key, value in self if key == name), None)


def _json(text: str) -> Any:
    try:
        return json.loads(text, object_pairs_hook=_Pairs)
    except ValueError, RecursionError:
        return None


def _plain(value: Any) -> Any:
    """Convert a Python literal to the form that `_json` returns."""
    if isinstance(value, dict):
        return _Pairs((str(key), _plain(item)) for key, item in value.items())
    return [_plain(item) for item in value] if isinstance(value, list | tuple) else value


def _from_json(value: Any) -> list[Call] | None:
    """Return the calls in a JSON value; None if any part of it is not a call."""
    if isinstance(value, list):
        parts = [_from_json(item) for item in value]
        return [call for part in parts for call in part or ()] if parts and all(parts) else None
    if not isinstance(value, _Pairs):
        return None
    if isinstance(several := value.get("tool_calls"), list):
        return _from_json(several)
    if isinstance(inner := value.get("function"), _Pairs):
        return _from_json(inner)
    name, arguments = value.get(*NAMES), value.get(*ARGUMENTS)
    if not isinstance(name, str) or arguments is None:
        return None
    return [(name.strip(), _named(_json(arguments) if isinstance(arguments, str) else arguments, arguments))]


def _named(arguments: Any, written: Any) -> tuple[tuple[str, Hashable], ...]:
    if isinstance(arguments, _Pairs):
        return _ordered((key, _json_value(item)) for key, item in arguments)
    return (("#raw", " ".join(str(written).split())),)


def _ordered(pairs: Any) -> tuple[Any, ...]:
    return tuple(sorted(pairs, key=lambda pair: (pair[0], repr(pair[1]))))


def _json_value(value: Any) -> Hashable:
    if isinstance(value, _Pairs):
        return ("map", _ordered((key, _json_value(item)) for key, item in value))
    if isinstance(value, list):
        return ("list", tuple(_json_value(item) for item in value))
    return _scalar(value)


def _scalar(value: Any) -> Hashable:
    if value is None or isinstance(value, bool):
        return ("constant", str(value))
    if isinstance(value, str):
        return ("text", value)
    try:
        return ("number", Fraction(repr(value)))
    except ValueError, OverflowError:
        return ("code", repr(value))


def _embedded(text: str) -> Iterator[Found]:
    """Yield the JSON calls embedded in prose."""
    decoder, at = json.JSONDecoder(object_pairs_hook=_Pairs), 0
    for _ in range(STARTS):
        start = min((i for i in (text.find("{", at), text.find("[", at)) if i >= 0), default=-1)
        if start < 0:
            return
        try:
            value, at = decoder.raw_decode(text, start)
            yield from (((start, at), call) for call in _from_json(value) or ())
        except ValueError, RecursionError:
            at = start + 1


# --- Action: ... Action Input: ...


def _actions(text: str) -> Iterator[Found]:
    decoder = json.JSONDecoder(object_pairs_hook=_Pairs)
    for match in _ACTION.finditer(text):
        try:
            arguments, at = decoder.raw_decode(text, match.end())
        except ValueError, RecursionError:
            arguments, at = None, match.end()
        rest = text[match.end() :]
        end = _NEXT_TURN.search(rest)
        call = (match["name"].strip("`'\" "), _named(arguments, rest[: end.start()] if end else rest))
        yield (match.start(), at), call


# --- Python


def _statements(body: list[ast.stmt]) -> list[Call] | None:
    """Return the calls if every statement is a call, an assignment of one, or a list of them; else None."""
    found: list[Call] = []
    for statement in body:
        value = statement.value if isinstance(statement, ast.Expr | ast.Assign) else None
        nodes = value.elts if isinstance(value, ast.List | ast.Tuple) else [value]
        for node in nodes:
            call = _call(node)
            if call is None:
                return None
            found.append(call)
    return found or None


def _call(node: Any) -> Call | None:
    if not isinstance(node, ast.Call):
        return None
    name = _guarded(lambda: ast.unparse(node.func)) or ""
    if not _DOTTED.fullmatch(name):
        return None
    positional = [(f"#{i}", _value(argument)) for i, argument in enumerate(node.args)]
    return (name, _ordered([*positional, *((word.arg or "**", _value(word.value)) for word in node.keywords)]))


def _value(node: Any) -> Hashable:
    match node:
        case ast.Constant(value=str() | bool() | int() | float() | None):
            return _scalar(node.value)
        case ast.UnaryOp(op=ast.USub() | ast.UAdd() as sign, operand=ast.Constant(value=int() | float() as number)):
            return _scalar(-number if isinstance(sign, ast.USub) else number)
        case ast.List() | ast.Tuple():
            return ("list", tuple(_value(item) for item in node.elts))
        case ast.Set():
            return ("set", tuple(sorted({_value(item) for item in node.elts}, key=repr)))
        case ast.Dict() if all(isinstance(key, ast.Constant) for key in node.keys):
            pairs = zip(node.keys, node.values, strict=True)
            return ("map", _ordered((str(key.value), _value(item)) for key, item in pairs))  # type: ignore[union-attr]
        case ast.Call() if call := _call(node):
            return ("call", call)
    return ("code", _guarded(lambda: ast.unparse(node)) or "?")


def _in_prose(text: str) -> Iterator[Found]:
    at = 0
    for _ in range(STARTS):
        match = _CALL.search(text, at)
        if match is None:
            return
        at = match.end()
        end = _closing(text, match.end())
        source = text[match.start() : end]
        tree = _guarded(functools.partial(ast.parse, source, mode="eval")) if end else None
        node = tree.body if tree is not None else None
        if isinstance(node, ast.Call) and _is_certain(node) and (call := _call(node)):
            at = end
            yield (match.start(), end), call


def _is_certain(node: ast.Call) -> bool:
    """Whether a call in prose is real: it has named arguments, literal ones or none, unlike "the configuration(s)"."""
    return bool(node.keywords) or all(isinstance(argument, ast.Constant) for argument in node.args)


def _closing(text: str, at: int) -> int:
    """Return the index after the parenthesis that closes the one opened before `at`; 0 if none does within SPAN."""
    depth, quote = 1, ""
    limit = min(len(text), at + SPAN)
    while at < limit:
        char = text[at]
        if quote:
            at += char == "\\"
            quote = "" if char == quote else quote
        elif char in "'\"":
            quote = char
        else:
            depth += {"(": 1, ")": -1}.get(char, 0)
            if depth == 0:
                return at + 1
        at += 1
    return 0
