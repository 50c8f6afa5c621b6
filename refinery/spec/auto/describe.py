"""What `auto` became, for people."""

import json
from collections.abc import Mapping
from typing import Any

MAX_VALUE = 60
"""Characters. A prompt is cut short."""


def describe_auto(auto_values: Mapping[str, Mapping[str, Any]]) -> list[str]:
    """Return a line for each section, as "graph.right: kind number". Sections with equal values share a line."""
    sections: dict[str, list[str]] = {}
    for section, values in auto_values.items():
        keys = ", ".join(f"{key} {_format_value(value)}" for key, value in values.items())
        sections.setdefault(keys, []).append(section)
    return [f"{', '.join(names)}: {keys}" for keys, names in sections.items()]


def _format_value(value: Any) -> str:
    is_word = isinstance(value, str) and value.isprintable() and " " not in value
    text = value if is_word else json.dumps(value, ensure_ascii=False)
    return text if len(text) <= MAX_VALUE else f"{text[: MAX_VALUE - 1]}…"
