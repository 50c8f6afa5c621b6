"""A spec as data, with a comment for any key. Parts are merged, and YAML is rendered last."""

import json
import re
import textwrap
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

import yaml

from refinery.spec.spec import Spec

WIDTH = 120


class Block(dict[str, Any]):
    """A mapping that is written one key a line, so its values may be an `Entry`. A plain dict is written as {a: 1}."""


@dataclass(frozen=True)
class Entry:
    value: Any
    comment: str = ""
    enabled: bool = True
    """False: it stands in the file as a comment, for the user to turn on."""


@dataclass(frozen=True)
class Variable:
    """An environment variable, which is read when the spec is loaded."""

    name: str


class Verbatim(str):
    """A text in which ${NAME} goes on naming an environment variable."""


class Lines(str):
    """A text of several lines, written as a block so that it can be read and edited."""


class Exact(float):
    """A number that the user gave: it is not rounded to six digits."""


def outline_data(data: Any) -> Any:
    """Return parsed YAML as an outline that is rendered with the same meaning."""
    if isinstance(data, Mapping) and data:
        return Block({key: outline_data(value) for key, value in data.items()})
    if isinstance(data, list):
        return list(map(outline_data, data))
    if isinstance(data, float) and float(format_value(data)) != data:
        return Exact(data)
    return Verbatim(data) if isinstance(data, str) else data


def merge_blocks(*blocks: Block) -> Block:
    """Blocks under one key are merged too; of other values the last wins."""
    merged = Block()
    for block in blocks:
        for key, value in block.items():
            old, new = _as_entry(merged.get(key)), _as_entry(value)
            if isinstance(old.value, Block) and isinstance(new.value, Block):
                value = replace(new, value=merge_blocks(old.value, new.value), comment=new.comment or old.comment)
            merged[key] = value
    return merged


def render_yaml(outline: Block) -> str:
    """Top-level keys come in the order of the reference, and a blank line sets off each section."""
    lines = [""]
    for key in sorted(outline, key=list(Spec.model_fields).index):
        entry = _as_entry(outline[key])
        lines += [""] * isinstance(entry.value, Block) + list(_render_entry(key, entry, 0))
    return "\n".join([*lines, ""])


def _as_entry(value: Any) -> Entry:
    return value if isinstance(value, Entry) else Entry(value)


def _render_entry(key: str, entry: Entry, indent: int) -> Iterator[str]:
    """The comment goes behind the value or, if that is too long, above it."""
    line, comment = f"{' ' * indent}{'' if entry.enabled else '# '}{format_value(key)}:", entry.comment
    if isinstance(entry.value, Block):
        yield from [*format_comment(comment, indent), line]
        for name, value in entry.value.items():
            inner = _as_entry(value)
            yield from _render_entry(name, replace(inner, enabled=inner.enabled and entry.enabled), indent + 2)
        return
    if isinstance(entry.value, Lines) and entry.enabled and entry.value.replace("\n", "").isprintable():
        yield from [*format_comment(comment, indent), f"{line} |-"]
        yield from (each and " " * (indent + 2) + each for each in _escape_variables(entry.value).split("\n"))
        return
    line += f" {format_value(entry.value)}"
    if len(line) + len(comment) + 3 > WIDTH or not comment.isprintable():
        yield from [*format_comment(comment, indent), line]
    else:
        yield f"{line} # {comment}" if comment else line


def format_value(value: Any) -> str:
    """Return a value in YAML's flow style. A text stays that text, whatever it holds."""
    if isinstance(value, Variable):
        return f'"${{{value.name}:-}}"'
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{format_value(key)}: {format_value(each)}" for key, each in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(format_value, value)) + "]"
    if isinstance(value, float) and not isinstance(value, Exact):
        return f"{value:.0e}".replace("e-0", "e-") if value <= 1e-3 and float(f"{value:.0e}") == value else f"{value:g}"
    if isinstance(value, str) and re.fullmatch(r"[A-Za-z_/][\w./-]*", value) and yaml.safe_load(value) == value:
        return value
    text = "".join(map(_escape_unprintable, json.dumps(value, ensure_ascii=False)))
    return text if isinstance(value, Verbatim) else _escape_variables(text)


def _escape_unprintable(char: str) -> str:
    """JSON's own escape of an emoji is two halves, which YAML does not join."""
    if char.isprintable():
        return char
    return f"\\u{ord(char):04x}" if ord(char) <= 0xFFFF else f"\\U{ord(char):08x}"


def _escape_variables(text: str) -> str:
    return re.sub(r"\$\{[A-Z_]", r"$\g<0>", text)


def format_comment(text: str, indent: int = 0) -> list[str]:
    lead = " " * indent + "# "
    printable = "".join(char if char.isprintable() else " " for char in text)
    return textwrap.wrap(printable, WIDTH, initial_indent=lead, subsequent_indent=lead, break_on_hyphens=False)
