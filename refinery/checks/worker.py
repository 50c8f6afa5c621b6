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
from refinery.checks.worked.final import find_final
from refinery.checks.worked.units import have_other_units
from refinery.text.numbers import last_number, ungroup_digits

MEMORY = 4 << 30
"""Address-space limit in bytes, so that 9^9^9 fails in this process instead of exhausting the machine."""

_DELIMITED = re.compile(r"\$|\\\(|\\\[|\\begin")
_FUNCTION = re.compile(r"(?<![\\A-Za-z])(sin|cos|tan|cot|sec|csc|arcsin|arccos|arctan|sinh|cosh|tanh|log|ln|exp)(?=\W)")
_PI = re.compile(r"(?<![\\A-Za-z])pi\b")
_ROOT = re.compile(r"(?<![\\A-Za-z])sqrt\(([^()]*)\)")
_MISREAD = (
    (r"\\sqrt\s*\(((?:[^()]|\([^()]*+\))*+)\)", r"\\sqrt{\1}"),
    (r"\\(?:mathrm|mathit|text|operatorname)\{\s*([ei])\s*\}|\{\\rm ([ei])\}", r" \1\2"),
    (
        r"(?<![\w./^])(\d{1,9}) (\d{1,9})/(\d{1,9})\b",
        lambda mixed: f"{int(mixed[1]) * int(mixed[3]) + int(mixed[2])}/{mixed[3]}",
    ),
)
"""What the library misreads, each with a spelling that it reads: \\sqrt(2), an upright e, 7 3/4."""
_FORMULA = re.compile(r"\$[^$]+\$|\\\(.+?\\\)|\\\[.+?\\\]")
_LAST_LETTER = re.compile(r"(?<=[\d}\s])(?:ab|bc|[cdghlmost])(?=\s*(?:\$|\\[)\]])$)")
_MEASURE = re.compile(r"\W*[^A-Za-z]*(?:\\(?:[dt]?frac|sqrt|pi)[^A-Za-z]*)*[ghlms]\W*")
DIGITS = 40
"""To which two values are worked out."""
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
        except MemoryError, RecursionError:
            reason = "crashed"
        print(json.dumps({"answer": answer, "reason": reason}), flush=True)


def _limit_memory() -> None:
    try:
        import resource

        resource.setrlimit(resource.RLIMIT_AS, (MEMORY, MEMORY))
    except ImportError, ValueError, OSError:  # a platform without it
        pass


# --- mathematics


def same(candidate: str, reference: str) -> bool:
    """Pass `reference` first, as the library requires: it reads x = 5 in a candidate as 5 if the reference is 5."""
    from math_verify import verify

    candidate_answer, reference_answer = _answer_text(candidate), _answer_text(reference)
    if bare_math.is_quantities(reference_answer):
        amounts = bare_math.read_amounts(reference_answer)
        return bare_math.read_amounts(candidate_answer)[-len(amounts) :] == amounts
    if (number := last_number(reference_answer)) and have_other_units(candidate_answer, reference_answer, number):
        return False
    found, wanted = _expressions(candidate), _expressions(reference)
    return bool(found and wanted and verify(wanted, found, timeout_seconds=None)) and not _are_apart(
        found[0], wanted[0]
    )


def _are_apart(found: Any, wanted: Any) -> bool:
    """The library rounds to a number of decimals, so that all tiny values are equal. Here a decimal must be right to a
    part in ten thousand, and anything else exactly."""
    import sympy

    if (
        isinstance(found, str)
        or isinstance(wanted, str)
        or found.has(sympy.UnevaluatedExpr)
        or wanted.has(sympy.UnevaluatedExpr)
    ):
        return False  # not parsed, or a percentage
    tolerance = 1e-4 if found.has(sympy.Float) or wanted.has(sympy.Float) else 10.0 ** (5 - DIGITS)
    values, others = _list_sizes(found), _list_sizes(wanted)
    pairs = zip(values, others, strict=True) if len(values) == len(others) else ()
    return any(abs(one - other) > tolerance * max(one, other) for one, other in pairs)


def _list_sizes(answer: Any) -> list[Any]:
    """Return the absolute values of an answer's parts, in order; [] unless all are known. An unknown gets a value that
    goes by its name."""
    import sympy

    if isinstance(answer, sympy.Equality) and answer.lhs.is_Symbol and answer.rhs.is_number:
        return _list_sizes(answer.rhs)
    parts = answer.args if isinstance(answer, sympy.Tuple | sympy.FiniteSet) else [answer]
    parts = answer.args[:2] if isinstance(answer, sympy.Interval) else parts
    if not all(isinstance(part, sympy.Expr) and not part.is_Matrix for part in parts):
        return []
    values = {symbol: sympy.Rational(sum(map(ord, str(symbol).lower())), 89) for symbol in answer.free_symbols}
    try:
        sizes = [abs(part.subs(values).evalf(DIGITS, strict=True)) for part in parts]
    except ArithmeticError, TypeError, ValueError:  # as when terms cancel to zero
        return []
    return sorted(sizes) if all(size.is_Number and size.is_finite for size in sizes) else []


def read(text: str) -> str | None:
    found = _expressions(text)
    return str(found[0]) if found else None


def _answer_text(text: str) -> str:
    """A box that never closes holds nothing."""
    final = find_final(text)
    answer = ungroup_digits("" if "\\boxed" in text and not final.mark else final.text).strip()
    for pattern, spelling in _MISREAD:
        answer = re.sub(pattern, spelling, answer)  # type: ignore[call-overload]
    return answer


def _parse(text: str) -> list[Any]:
    """The library drops a last letter that might be a unit, such as the t of 3t. Braces keep it."""
    from math_verify import parse

    def keep_letter(formula: re.Match[str]) -> str:
        return formula[0] if _MEASURE.fullmatch(formula[0]) else _LAST_LETTER.sub(r"{\g<0>}", formula[0])

    return parse(_FORMULA.sub(keep_letter, text), parsing_timeout=None)


def _expressions(text: str) -> list[Any]:
    """Parse the final answer with math-verify.

    math-verify looks for delimiters, so a bare expression (as in answer columns) is wrapped in them, unless it contains
    words, which would be read as products of their letters. In prose, the formula or list around its find is.
    """
    is_boxed, text = "\\boxed" in text, _answer_text(text)
    if is_boxed and _PLAIN.fullmatch(text) and _WORDS.search(text):
        return _parse(f"$\\text{{{text}}}$")
    if found := _parse_bare(text):
        return found
    text = f"${text}$" if is_boxed and text and not text.startswith("$") else text
    found = _parse(text)
    part = found[-1].rstrip(".,;:!?)]* ") if found and isinstance(found[-1], str) else ""
    sentence = next((each for each in reversed(re.split(r"\n|\. ", text)) if part in each), "$")
    whole = None if not part or _DELIMITED.search(sentence) else bare_math.find_whole(text, part)
    return (whole and _parse_bare(whole)) or found


def _parse_bare(text: str) -> list[Any]:
    """Parse a text that is nothing but an expression, or several; [] for any other."""
    from math_verify import verify

    listed = bare_math.join_with_commas(text)
    bare = _ROOT.sub(r"\\sqrt{\1}", _FUNCTION.sub(r"\\\1", _PI.sub(r"\\pi", listed)))
    if not bare or _DELIMITED.search(bare) or _WORDS.search(bare) or "\n" in bare:
        return []
    if listed != text:
        first, *others = (_parse(f"${part}$") for part in bare.split(", "))
        if first and all(verify(first, other, timeout_seconds=None) for other in others):
            return first  # "1/2 or 0.5" is one value
    return _parse(f"${bare}$")


# --- JSON


def follows(text: str, schema: str) -> bool:
    try:
        value = strict_json(text)
    except ValueError, RecursionError:
        return False
    return bool(_validator(schema).is_valid(value))


@lru_cache(maxsize=64)
def _validator(schema: str) -> Any:
    from jsonschema import Draft202012Validator
    from referencing import Registry

    return Draft202012Validator(json.loads(schema), registry=Registry())


if __name__ == "__main__":
    main()
