"""Read a label from an answer: alone, one of several, before or after its reason, or as a rating."""

import json
import re
import unicodedata

from refinery.checks import formats, texts
from refinery.text.words import estimate_words

DECISION_WORDS = 3
RATING_TOLERANCE = 0.5

_SEPARATOR = re.compile(r"[,;|、\n]")
_NAMED = r"\b(?:answer|decision|verdict|label|conclusion|sentiment|category|class)\b(?: is)?[*\s]{0,5}[:\s][*\s]{0,5}"
_CLOSING = re.compile(rf"(?:{_NAMED}|(?:答案|结论|答え|結論)[是は:]?\s?)([^.,:;!?。\n]{{1,40}})[.!。*\s]*\Z", re.I)
_OPENING = re.compile(
    rf"[*\s]*(?:(?:final )?{_NAMED})?(.{{1,40}}?)(?:[.,:;!。、\n(—–]| - | because\b| since\b|\Z)", re.I
)
_RATING = re.compile(r"-?\d+(?:\.\d+)?")


def read_label(text: str) -> str | None:
    """Return the text without what does not make another class: case, spacing, quotes and a final full stop."""
    return texts.exact(unicodedata.normalize("NFKC", text).casefold().strip().strip("\"'*`").rstrip(".。"))


def list_labels(text: str) -> list[str] | None:
    """Return the items of a JSON list, or of a text with commas, semicolons, bars or lines between them."""
    if (value := formats.json_value(text)) is not None:
        items = json.loads(value)
        if not isinstance(items, list):
            return None
        parts = [each if isinstance(each, str) else json.dumps(each, ensure_ascii=False) for each in items]
        return [label for part in parts if (label := read_label(part))]
    parts = _SEPARATOR.split(unicodedata.normalize("NFKC", text).strip().strip("[]"))
    return [label for part in parts if (label := read_label(part))] or None


def read_label_set(text: str) -> frozenset[str] | None:
    return None if (labels := list_labels(text)) is None else frozenset(labels)


def read_decision(text: str) -> str | None:
    """Return the few words that a text ends with after "answer is" or the like, or else that it opens with."""
    text = unicodedata.normalize("NFKC", text).strip()
    for match in (_CLOSING.search(text[-200:]), _OPENING.match(text[:200])):
        if match and estimate_words(match[1]) <= DECISION_WORDS:
            return read_label(match[1].strip(" ()[]"))
    return None


def read_closing_decision(text: str) -> str | None:
    """Return the words after a closing "answer is" or the like, or else the last line."""
    text = unicodedata.normalize("NFKC", text).strip()
    match = _CLOSING.search(text[-200:])
    return read_label(match[1].strip(" ()[]") if match else text.rpartition("\n")[2].strip(" *"))


def read_rating(text: str) -> float | None:
    """Return the first number, so that "3.5 out of 5" is 3.5."""
    return float(match[0]) if (match := _RATING.search(text)) else None
