"""Translate pydantic errors into messages that use the terms and paths of the spec's YAML."""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any, get_args

from pydantic import BaseModel
from pydantic_core import ErrorDetails

from refinery.errors import did_you_mean
from refinery.spec.words import key_hint
from refinery.spec.yaml import KeyPath

EMPTY = "must not be empty"


def explain(
    errors: Sequence[ErrorDetails],
    data: Any,
    model: type[BaseModel],
    typed: Callable[[KeyPath], str | None] = lambda _: None,
) -> list[tuple[KeyPath, str, bool]]:
    """Return (YAML path, message, whether to point at the key) for each error. Later list items come first, so they can
    be removed in order. `typed` returns a value as it was written.

    Path parts that pydantic adds for unions and keys are dropped; a union's errors are merged into one message.
    """
    found: dict[KeyPath, tuple[list[str], bool]] = {}
    for error in errors:
        path = _in_data(error["loc"], data)
        key = error["type"] in ("extra_forbidden", "missing") or "[key]" in error["loc"]
        if error["type"] == "missing":
            path = (*path[: len(error["loc"]) - 1], error["loc"][-1])
        messages, _ = found.setdefault(path, ([], key))
        messages.append(_message(error, path, model, typed(path)))
    rows = [(path, _joined(list(dict.fromkeys(messages))), key) for path, (messages, key) in found.items()]
    return sorted(rows, key=lambda row: [(isinstance(p, int), p if isinstance(p, int) else 0) for p in row[0]])[::-1]


def _in_data(loc: tuple[int | str, ...], data: Any) -> KeyPath:
    path: list[str | int] = []
    for part in loc:
        if isinstance(data, BaseModel) or not has(data, part):
            break
        path.append(part)
        data = data[part]
    return tuple(path)


def _joined(messages: list[str]) -> str:
    """ "expected text, got 5" and "expected a list, got 5" -> "expected text or a list, got 5"."""
    parts = [m.removeprefix("expected ").split(", got ") for m in messages]
    if len(messages) > 1 and all(m.startswith("expected ") and ", got " in m for m in messages):
        return f"expected {' or '.join(p[0] for p in parts)}, got {parts[0][1]}"
    return messages[0]


_EXPECTED = {
    "int": "a whole number",
    "float": "a number",
    "string": "text",
    "bool": "true or false",
    "list": "a list",
    "tuple": "a list",
    "dict": "a mapping (key: value)",
    "model": "a mapping (key: value)",
}
_BOUND = {
    "greater_than": ("gt", "more than"),
    "greater_than_equal": ("ge", "at least"),
    "less_than": ("lt", "less than"),
    "less_than_equal": ("le", "at most"),
}


def _message(error: ErrorDetails, path: KeyPath, model: type[BaseModel], typed: str | None) -> str:
    kind, value, context = error["type"], error.get("input"), error.get("ctx", {})
    secret, number = "api_key" in path, isinstance(value, int | float) and not isinstance(value, bool)
    written = typed if typed and number else show(value)
    shown = "something else" if secret else written
    if kind == "missing":
        return f'"{error["loc"][-1]}" is missing'
    if kind == "extra_forbidden":
        return f'unknown key "{path[-1]}"{key_hint(path[-1], known_keys(model, path[:-1]))}'
    if kind in _BOUND:
        name, words = _BOUND[kind]
        return f"must be {words} {context[name]:g}, got {shown}"
    if kind == "literal_error":
        choices = context["expected"].replace("'", '"')
        return f"expected {choices}, got {shown}{did_you_mean(str(value), choices.split(chr(34))[1::2])}"
    if kind == "string_pattern_mismatch":
        return f'{shown} is not a name: letters, digits, "_", "-" and ".", beginning with a letter or digit'
    if kind in ("too_short", "string_too_short"):
        return EMPTY
    if kind == "finite_number":
        return f"expected a finite number, got {shown}"
    if kind == "value_error":
        return str(context.get("error", error["msg"]))
    expected = _EXPECTED.get(kind.split("_")[0])
    if expected is None:
        return f"{error['msg'][:1].lower()}{error['msg'][1:]}"
    cure = ""
    if expected == "text" and number and not secret:
        cure = f' (write it in quotes: "{written}")'
    elif "number" in expected and re.fullmatch(r"-?\d+,\d+", str(value)):
        cure = f" (write it with a point: {str(value).replace(',', '.')})"
    elif "number" in expected and re.fullmatch(r"\d+(\.\d+)?%", str(value)):
        cure = f" (write it as a share: {float(str(value)[:-1]) / 100:g})"
    return f"expected {expected}, got {shown}{cure}"


def has(data: Any, part: str | int) -> bool:
    """Is `part` a key of the mapping, or an index of the list, `data`?"""
    if isinstance(data, dict):
        return part in data
    return isinstance(data, list) and isinstance(part, int) and part < len(data)


def show(value: Any) -> str:
    """Return a short form of a value for a message, with any api_key masked."""
    if value is None:
        return "nothing"
    text = json.dumps(_masked(value), ensure_ascii=False, default=str)
    return text if len(text) <= 60 else text[:57] + "..."


def _masked(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: "***" if "api_key" in key else _masked(item) for key, item in value.items()}
    return [_masked(item) for item in value] if isinstance(value, list) else value


def known_keys(model: type[BaseModel], path: KeyPath) -> list[str]:
    """The keys that the YAML may have at `path` below `model`."""
    found: list[Any] = [model]
    for part in path:
        fields = {name: annotation for each in found for name, annotation in _fields(each)}
        values = [get_args(each)[-1] for each in found if get_args(each) and not isinstance(each, type)]
        found = list(_inside(fields[part] if part in fields else values[0] if values else None))
    return [name for each in found for name, _ in _fields(each) if name != "params"]


def _fields(annotation: Any) -> Iterator[tuple[Any, Any]]:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield from ((field.alias or name, field.annotation) for name, field in annotation.model_fields.items())


def _inside(annotation: Any) -> Iterator[Any]:
    """Yield the annotation and, recursively, its type arguments."""
    yield annotation
    for part in get_args(annotation):
        yield from _inside(part)
