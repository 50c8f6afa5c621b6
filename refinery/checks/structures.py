"""Answers in YAML or XML, read so that their layout does not count, and answers in JSON field by field."""

import json
import re
from collections.abc import Hashable, Iterator
from typing import Any
from xml.etree import ElementTree

import yaml

from refinery.checks.formats import json_value
from refinery.text.markdown import strip_fence
from refinery.text.words import estimate_words

MAX_CHARACTERS = 50_000
_FIRST_KEY = re.compile(r"(?:---\s+)?(?:- )?[a-z_][\w.-]*:\s")


class _WithoutAliases(yaml.BaseLoader):
    """Reads every scalar as text, so quotes do not count. Aliases can make a short text expand without bound."""

    def compose_node(self, parent: Any, index: Any) -> Any:
        if self.check_event(yaml.AliasEvent):
            raise yaml.YAMLError("an alias")
        return super().compose_node(parent, index)


def read_yaml(text: str) -> Hashable | None:
    """Return the mapping or list that is the whole text or its one code fence."""
    try:
        value = yaml.load(_unfence(text), _WithoutAliases)
        return _freeze(value) if isinstance(value, dict | list) else None
    except yaml.YAMLError, RecursionError, ValueError:
        return None


def is_yaml(text: str) -> bool:
    """ "Note: oil it first" parses too, so the first key must look like a field's name, and more lines must follow."""
    body = _unfence(text)
    return "\n" in body and _FIRST_KEY.match(body) is not None and read_yaml(body) is not None


def read_xml(text: str) -> str | None:
    """Return the canonical form of the elements that are the whole text or its one code fence. Inside the added root no
    entity can be declared."""
    body = re.sub(r"\A<\?xml[^>]*>\s*", "", _unfence(text))
    if not (body.startswith("<") and body.endswith(">")):
        return None
    try:
        return ElementTree.canonicalize(f"<answer>{body}</answer>", strip_text=True)
    except ElementTree.ParseError, ValueError:
        return None


def _unfence(text: str) -> str:
    if len(text) > MAX_CHARACTERS:
        return ""
    return strip_fence(text, ("yaml", "yml", "xml"))


def _freeze(value: Any) -> Hashable:
    if isinstance(value, dict):
        return frozenset((key, _freeze(each)) for key, each in value.items())
    return tuple(map(_freeze, value)) if isinstance(value, list) else str(value).strip()


# ---- JSON, field by field

FREE_WORDS = 10
"""A text of this many words is never written the same twice."""
MAX_DEPTH = 16

Fields = dict[tuple[str | int, ...], Any]
"""Each value that holds no others, by its keys and indices."""


def read_fields(text: str) -> Fields:
    """Empty unless the text is a JSON object or array."""
    return dict(_list_leaves(json.loads(value), ())) if (value := json_value(text)) else {}


def _list_leaves(value: Any, path: tuple[str | int, ...]) -> Iterator[tuple[tuple[str | int, ...], Any]]:
    if value and isinstance(value, dict | list) and len(path) < MAX_DEPTH:
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _list_leaves(inner, (*path, key))
    else:
        yield path, value


def is_free_text(value: Any) -> bool:
    return isinstance(value, str) and estimate_words(value) >= FREE_WORDS


def compare_fields(answer: str, reference: str) -> dict[str, bool]:
    """Return whether each field of either is right, by a name such as `items[].price`. Any text will do for free
    text."""
    given, wanted = read_fields(answer), read_fields(reference)
    results: dict[str, bool] = {}
    for path in wanted | given:
        name = "".join("[]" if isinstance(key, int) else f".{key}" for key in path).removeprefix(".")
        is_right = path in given and path in wanted and _is_same(given[path], wanted[path])
        results[name] = results.get(name, True) and is_right
    return results


def _is_same(given: Any, wanted: Any) -> bool:
    return type(given) is type(wanted) and bool(given.strip() if is_free_text(wanted) else given == wanted)
