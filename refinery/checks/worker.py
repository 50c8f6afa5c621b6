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

from refinery.checks import bare_math
from refinery.checks.formats import strict_json
from refinery.checks.texts import last_box
from refinery.text.numbers import ungroup_digits

MEMORY = 4 << 30
"""Address-space limit in bytes, so that 9^9^9 fails in this process instead of exhausting the machine."""

_DELIMITED = re.compile(r"\$|\\\(|\\\[|\\begin")
_FUNCTION = re.compile(r"(?<![\\A-Za-z])(sin|cos|tan|cot|sec|csc|arcsin|arccos|arctan|sinh|cosh|tanh|log|ln|exp)(?=\W)")
_PI = re.compile(r"(?<![\\A-Za-z])pi\b")
_ROOT = re.compile(r"(?<![\\A-Za-z])sqrt\(([^()]*)\)")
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

    candidate_answer, reference_answer = _answer_text(candidate), _answer_text(reference)
    if bare_math.is_quantities(reference_answer):
        amounts = bare_math.read_amounts(reference_answer)
        return bare_math.read_amounts(candidate_answer)[-len(amounts) :] == amounts
    found, wanted = _expressions(candidate), _expressions(reference)
    return bool(found and wanted and verify(wanted, found, timeout_seconds=None))


def read(text: str) -> str | None:
    found = _expressions(text)
    return str(found[0]) if found else None


def _answer_text(text: str) -> str:
    return ungroup_digits((last_box(text) or "") if "\\boxed" in text else text.rpartition("####")[2]).strip()


def _expressions(text: str) -> list[Any]:
    """Parse the last box, else the text after the last "####", else the whole text, with math-verify.

    math-verify looks for delimiters, so a bare expression (as in answer columns) is wrapped in them, unless it contains
    words, which would be read as products of their letters. In prose, the formula or list around its find is.
    """
    from math_verify import parse

    text = ungroup_digits(text)
    if "\\boxed" in text:
        content = last_box(text)
        if content is None:
            return []
        if _PLAIN.fullmatch(content) and _WORDS.search(content):
            return parse(f"$\\text{{{content}}}$", parsing_timeout=None)
        if found := _parse_bare(content):
            return found
        text = f"${content}$"
    text = text.rpartition("####")[2].strip()  # GSM8K's mark before the answer
    if found := _parse_bare(text):
        return found
    found = parse(text, parsing_timeout=None)
    part = found[-1].rstrip(".,;:!?)]* ") if found and isinstance(found[-1], str) else ""
    sentence = next((each for each in reversed(re.split(r"\n|\. ", text)) if part in each), "$")
    whole = None if not part or _DELIMITED.search(sentence) else bare_math.find_whole(text, part)
    return (whole and _parse_bare(whole)) or found


def _parse_bare(text: str) -> list[Any]:
    """Parse a text that is nothing but an expression, or several; [] for any other."""
    from math_verify import parse, verify

    listed = bare_math.join_with_commas(text)
    bare = _ROOT.sub(r"\\sqrt{\1}", _FUNCTION.sub(r"\\\1", _PI.sub(r"\\pi", listed)))
    if not bare or _DELIMITED.search(bare) or _WORDS.search(bare) or "\n" in bare:
        return []
    if listed != text:
        first, *others = (parse(f"${part}$", parsing_timeout=None) for part in bare.split(", "))
        if first and all(verify(first, other, timeout_seconds=None) for other in others):
            return first  # "1/2 or 0.5" is one value
    return parse(f"${bare}$", parsing_timeout=None)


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
