"""Compare two JSON values field by field."""

import json
from collections.abc import Iterator
from typing import Any

from refinery.checks.formats import json_value
from refinery.checks.words import estimate_words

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
