"""The form of one answer, and the rule that checks an answer of that form."""

import re
from typing import Literal

from refinery.checks import calls, formats, programs
from refinery.text.words import estimate_words, is_unspaced

Form = Literal["bare_number", "calls", "json", "code", "short", "boxed", "worked", "prose"]
RULES: dict[Form, str] = {
    "bare_number": "number",
    "calls": "tool_call",
    "json": "json",
    "code": "code",
    "short": "label",
    "boxed": "boxed",
    "worked": "number",
}
"""Prose has none."""
CALCULATIONS = ("number", "boxed", "math")
"""The rules of answers whose working can be reviewed."""
SHORT_WORDS = 5
"""An answer of at most this many words is a label or a short fact."""

_NUMBER = r"[-−+]?[$€£]?\d[\d,]*(?:\.\d+)?(?:/\d+)?\s?%?"
_SUM = r"\d ?[-+*/x×÷] ?[$€£]?[\d.,]+ ?="
"""An equals sign alone also ends queries and code."""
_BARE_NUMBER = re.compile(rf"{_NUMBER}\.?")
_RESULT = re.compile(
    rf"(?:####|\b(?:answer|result|total)(?:\s+is)?:?|{_SUM}|\bso|答案?[是为：:]|答えは)"
    rf"[\s*]*{_NUMBER}(?: ?\w+)?[\s.。*]*\Z",
    re.IGNORECASE,
)
_CALL = re.compile(r"""\s*(?:```\w*\s*)?(?:[\[{]|<tool_call>|[A-Za-z_][\w.]*\()|.*(?:<tool_call>|Action ?:)""", re.S)
_ARGUMENTS = r"""\((?:[^()'"=\n]|\([^()'"=\n]*+\))++\)"""
_FUNCTION = re.compile(
    rf"(?:\\[A-Za-z]+|(?<![\w.])(?:[A-Za-z](?:_?\d|_[a-z])?|sin|cos|tan|log|ln|exp|sqrt|gcd|lcm|phi)){_ARGUMENTS}"
    rf"|(?<![\w.])[A-Za-z]\w*{_ARGUMENTS}(?= ?(?:=|\\[a-z]|\$))"
)
_SENTENCE = re.compile(r".{6,}[。！？…]\W*", re.DOTALL)
"""In a language without spaces, a whole sentence may have as few characters as a name."""


def find_form(answer: str, short_words: int = SHORT_WORDS) -> Form:
    answer = answer.strip()
    if _BARE_NUMBER.fullmatch(answer):
        return "bare_number"
    if is_call(answer):
        return "calls"
    if answer[:1] in "[{`" and formats.json_value(answer) is not None:
        return "json"
    if "\\boxed" in answer:
        return "boxed"
    if programs.is_code(answer):
        return "code"
    if estimate_words(answer) <= short_words and not (is_unspaced(answer) and _SENTENCE.fullmatch(answer)):
        return "short"
    return "worked" if _RESULT.search(answer[-200:]) else "prose"


def is_call(answer: str) -> bool:
    """Whether an answer makes a call, and does not just mention one."""
    return _CALL.match(answer) is not None and calls.read(strip_functions(answer)) is not None


def strip_functions(answer: str) -> str:
    """Remove mathematics that is written like a call: f(4), gcd(6, 9) or \\sin(30), unless it is the whole answer."""
    return answer if _FUNCTION.fullmatch(answer.strip()) else _FUNCTION.sub(" ", answer)
