"""Rules that a spec defines: a regex whose group is the answer, or a JSON Schema (draft 2020-12) for the answer.

A server may ignore a requested schema, and an in-process model sees it only in its prompt, so every reply is parsed and
validated. Nothing is repaired: an extra comma makes the JSON invalid.
"""

import json
from collections.abc import Callable
from functools import lru_cache
from importlib.util import find_spec
from typing import Annotated, Any

from pydantic import AfterValidator

from refinery.checks import timed
from refinery.errors import RowError
from refinery.text.markdown import strip_fence
from refinery.versions import needed_by

LIMIT = 1.0
"""Seconds that a pattern may take on one text; a pattern like (a+)+b can take years."""


def last_match(pattern: str, text: str) -> str | None:
    """Return the last match's group `answer`, else its first group, else the whole match, with white space collapsed.

    None if nothing matches or the group is empty. Raises TimeoutError after `LIMIT` seconds, and UserError if the regex
    library is missing.
    """
    found = None
    for match in compiled(pattern).finditer(text, timeout=LIMIT, concurrent=True):
        groups = match.groupdict()
        found = groups["answer"] if "answer" in groups else match.group(1 if match.re.groups else 0)
    return " ".join((found or "").split()) or None


@lru_cache(maxsize=256)
def compiled(pattern: str) -> Any:
    """Compile with the `regex` library, which supports timeouts. Raises regex.error if the pattern is invalid."""
    with needed_by("a pattern"):
        import regex
    return regex.compile(pattern)


def pattern_mistake(pattern: str) -> str | None:
    """Return the pattern's error; None if it is valid or the regex library is missing."""
    if find_spec("regex") is None:
        return None
    import regex

    try:
        compiled(pattern)
    except regex.error as error:
        return f"the pattern {pattern!r} does not work: {error}"
    return None


def follows(text: str, schema: dict[str, Any]) -> tuple[bool | None, dict[str, float | None], str]:
    """Return (whether all of `text` is JSON that follows `schema`, no scores, the reason if that is unknown).

    A code fence or other text around the JSON, duplicate keys, NaN and Infinity are rejected.
    """
    return timed.ask("schema", text, json.dumps(schema, sort_keys=True))


def schema_mistake(schema: dict[str, Any]) -> str | None:
    """Return the schema's error (draft 2020-12), or None. External references are errors: they would be fetched."""
    from jsonschema import Draft202012Validator, SchemaError

    try:
        Draft202012Validator.check_schema(schema)
    except SchemaError as error:
        where = "".join(f"/{part}" for part in error.absolute_path)
        return f"the schema is wrong at {where or 'its top'}: {error.message}"
    for reference in _references(schema):
        if not reference.startswith("#"):
            return f'the schema refers to "{reference}", and only what is inside it ("#/$defs/...") can be read'
    return None


def _references(schema: Any) -> list[str]:
    if isinstance(schema, dict):
        own = [value for key, value in schema.items() if key in ("$ref", "$dynamicRef") and isinstance(value, str)]
        return own + [reference for value in schema.values() for reference in _references(value)]
    return [r for item in schema for r in _references(item)] if isinstance(schema, list) else []


def _without(mistake: Callable[[Any], str | None]) -> Callable[[Any], Any]:
    def checked(value: Any) -> Any:
        if found := mistake(value):
            raise ValueError(found)
        return value

    return checked


check_schema = _without(schema_mistake)
Pattern = Annotated[str, AfterValidator(_without(pattern_mistake))]
Schema = Annotated[dict[str, Any], AfterValidator(check_schema)]
"""Validated types for parameters."""


def parse_json(text: str) -> Any:
    """Parse a text that is one JSON value, optionally inside a single code fence. Raises ValueError for anything else,
    including duplicate keys, NaN and Infinity."""
    return strict_json(without_fence(text))


def strict_json(text: str) -> Any:
    """Like `parse_json`, but a code fence is not allowed."""
    return json.loads(text, object_pairs_hook=_unique, parse_constant=_refuse)


def without_fence(text: str) -> str:
    """Return the fence's content if the whole text is one code fence, else the text."""
    is_closed_on_its_line = text.strip().rpartition("\n")[2].strip() == "```"
    return strip_fence(text, ("json",)) if is_closed_on_its_line else text.strip()


def json_value(text: str) -> str | None:
    """Return the JSON object or array that is the whole text, with sorted keys and 1.0 as 1; None if it is not one."""
    try:
        value = json.loads(without_fence(text), object_pairs_hook=_unique, parse_constant=_refuse, parse_float=_whole)
        return json.dumps(value, sort_keys=True) if isinstance(value, dict | list) else None
    except ValueError, RecursionError:
        return None


def _whole(text: str) -> float | int:
    return int(number) if (number := float(text)).is_integer() else number


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs):
        raise ValueError("a key is there twice")
    return found


def _refuse(constant: str) -> None:
    raise ValueError(f"{constant} is not JSON")


def conforming(text: str, schema: dict[str, Any]) -> Any:
    """Parse and validate a JSON answer. Raises RowError: bad_json, or schema_mismatch with the first failing path."""
    from jsonschema import Draft202012Validator
    from referencing.exceptions import Unresolvable

    try:
        value = parse_json(text)
    except (ValueError, RecursionError) as error:
        raise RowError("bad_json", f"{error}: {text[:80]!r}") from None
    try:
        wrong = next(iter(sorted(Draft202012Validator(schema).iter_errors(value), key=lambda e: e.json_path)), None)
    except (Unresolvable, RecursionError) as error:
        raise RowError("schema_mismatch", f"the schema cannot be followed: {error}"[:200]) from None
    if wrong is not None:
        raise RowError("schema_mismatch", f"{wrong.json_path}: {wrong.message}"[:200])
    return value
