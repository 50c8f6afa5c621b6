"""The helper process of refinery/checks/timed.py: one request per line on stdin, one answer per line on stdout."""

import json
import logging
import re
import sys
from collections.abc import Callable
from functools import lru_cache
from importlib import import_module
from importlib.util import find_spec
from typing import Any

from refinery.checks.formats import strict_json
from refinery.checks.numbers import ungroup_digits
from refinery.checks.texts import last_box

MEMORY = 4 << 30
"""Address-space limit in bytes, so that 9^9^9 fails in this process instead of exhausting the machine."""

_DELIMITED = re.compile(r"\$|\\\(|\\\[|\\begin")
_FUNCTION = re.compile(r"(?<![\\A-Za-z])(sin|cos|tan|cot|sec|csc|arcsin|arccos|arctan|sinh|cosh|tanh|log|ln|exp)(?=\W)")
_WORDS = re.compile(r"(?<![\\A-Za-z])[A-Za-z]{3,}|\s[A-Za-z]{2,}")
"""Matches natural-language words or units, as opposed to products of symbols."""
_PLAIN = re.compile(r"[A-Za-z][A-Za-z .,'-]{2,}")


def main() -> None:
    logging.disable(logging.CRITICAL)
    for library in ("math_verify", "jsonschema"):  # import now, outside the first request's time limit
        if find_spec(library):
            import_module(library)
    _limit_memory()
    functions: dict[str, Callable[..., Any]] = {"math": same, "read": read, "schema": follows}
    print(json.dumps("ready"), flush=True)
    for line in sys.stdin:
        work, *texts = json.loads(line)
        answer, reason = None, ""
        try:
            answer = functions[work](*texts)
        except (MemoryError, RecursionError):
            reason = "crashed"
        print(json.dumps({"answer": answer, "reason": reason}), flush=True)


def _limit_memory() -> None:
    try:
        import resource

        resource.setrlimit(resource.RLIMIT_AS, (MEMORY, MEMORY))
    except (ImportError, ValueError, OSError):  # a platform without it
        pass


# --- mathematics


def same(candidate: str, reference: str) -> bool:
    """Pass `reference` first, as the library requires: it reads x = 5 in a candidate as 5 if the reference is 5."""
    from math_verify import verify

    found, wanted = _expressions(candidate), _expressions(reference)
    return bool(found and wanted and verify(wanted, found, timeout_seconds=None))


def read(text: str) -> str | None:
    found = _expressions(text)
    return str(found[0]) if found else None


def _expressions(text: str) -> list[Any]:
    """Parse the last box, else the text after the last "####", else the whole text, with math-verify.

    math-verify looks for delimiters, so a bare expression (as in answer columns) is wrapped in them, unless it contains
    words, which would be read as products of their letters.
    """
    from math_verify import parse

    text = ungroup_digits(text)
    if "\\boxed" in text:
        content = last_box(text)
        if content is None:
            return []
        text = f"$\\text{{{content}}}$" if _PLAIN.fullmatch(content) and _WORDS.search(content) else f"${content}$"
    text = text.rpartition("####")[2].strip()  # GSM8K's mark before the answer
    bare = _FUNCTION.sub(r"\\\1", text)
    if bare and not _DELIMITED.search(bare) and not _WORDS.search(bare) and "\n" not in bare:
        found = parse(f"${bare}$", parsing_timeout=None)
        if found:
            return found
    return parse(text, parsing_timeout=None)


# --- JSON


def follows(text: str, schema: str) -> bool:
    try:
        value = strict_json(text)
    except (ValueError, RecursionError):
        return False
    return bool(_validator(schema).is_valid(value))


@lru_cache(maxsize=64)
def _validator(schema: str) -> Any:
    from jsonschema import Draft202012Validator
    from referencing import Registry

    return Draft202012Validator(json.loads(schema), registry=Registry())


if __name__ == "__main__":
    main()
