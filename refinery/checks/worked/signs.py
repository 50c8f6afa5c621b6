"""The signs of a calculation in one prompt or answer. refinery/checks/answer_kinds.py counts them over a file."""

import re

from refinery.checks.forms import find_form
from refinery.checks.worked.equations import find_equations
from refinery.checks.worked.final import find_final, read_final_number
from refinery.checks.worked.units import UNITS
from refinery.text.numbers import NUMBER, read_stated
from refinery.text.words import words

QUANTITY_WORDS = 7

DIGIT = re.compile(r"(?<![A-Za-z])\d")
"""Not that of a name, such as Sentence1."""
FORMULA = re.compile(r"\$[^$]*[\\^=][^$]*\$|\\[a-z]{3,}|\d ?[+*×÷^=] ?[\d(a-z]")
ALGEBRA = re.compile(r"\b\d*[a-z] ?[+*^=] ?[\d(]|\b\d*[a-z] [-+*=] \d*[a-z]\b")
LATEX = re.compile(r"\A\$.*\$|\\(?:[(\[]|d?frac|sqrt|boxed|pi\b|circ)")
_DELIMITED = re.compile(r"(?:(?:\$\$?[^$]+\$\$?|\\\(.+?\\\)|\\\[.+?\\\])(?:[,;. ]|and |or )*)+", re.DOTALL)
_TERMS = re.compile(
    r"(?:\\[A-Za-z]++|sqrt|sin|cos|tan|log|ln|pi|[A-Za-z]{1,2}+(?![A-Za-z])|[-+*/^=<>≤≥±√π|_.,'!(){}\[\]\d ])++"
)
_QUANTITY = re.compile(r"(?:[^\W\d]|[ °%$€£/.^)-]|(?<=\^)[23]){1,40}")
"""What follows its number."""
_HOW_MUCH = re.compile(r"\bhow (?:many|much|far|long|old|fast)\b", re.IGNORECASE)
_THINKING = re.compile(
    r"step[- ]by[- ]step|<(?:think|thinking|reasoning)>|\b(?:show|explain|give|provide|write) (?:\w+ )?your "
    r"(?:reasoning|work|thinking|steps)|\b(?:reason|think)(?: \w+){0,2} (?:first|before|aloud|inside|through)\b"
    r"|\bfirst,? (?:reason|think)\b|chain[- ]of[- ]thought|一步一步|逐步",
    re.IGNORECASE,
)
_FORBIDDING = re.compile(r"(?:\bnot|n['’]t|\bnever|\bwithout|\bno need to) (?:\w+ ){0,2}\Z", re.IGNORECASE)


def is_quantity(prompt: str, text: str) -> bool:
    """ "12 km" or "9 (apples)", and after "how many" also "He has 9 apples". "3 Baker Street" is none."""
    numbers = list(NUMBER.finditer(text)) if len(text) < 80 else []
    if not numbers or not 1 < len(words(text)) <= QUANTITY_WORDS:
        return False
    rest = text[numbers[0].end() :].strip(" (")
    is_counted = _QUANTITY.fullmatch(rest) and not (rest.istitle() and rest.lower() not in UNITS)
    return bool(is_counted and (numbers[0].start() == 0 or _HOW_MUCH.search(prompt)))


def has_operands(prompt: str) -> bool:
    following = (word for match in NUMBER.finditer(prompt) for word in words(prompt[match.end() :][:20])[:1])
    return len(read_stated(prompt)) > 1 or any(word in UNITS for word in following)


def is_formula(text: str) -> bool:
    """Without delimiters it takes a command, a power or an unknown in a sum: A-12 and 2024-05-12 are none."""
    inner = re.sub(r"\\[()\[\]]|(?<!\\)\$", "", text).strip().rstrip(".")
    if NUMBER.fullmatch(inner) or inner.startswith("^"):  # a regular expression
        return False
    has_signs = re.search(r"\\[a-z]{2}|[\^√π]|\b\d*[a-z] ?[-+*/=<>]|[-+*/] ?\d*[a-z]\b|^[(\[]-?\d.*,", inner)
    return bool(_DELIMITED.fullmatch(text) or (has_signs and _TERMS.fullmatch(inner)))


def ends_in_result(text: str) -> bool:
    """A result may stand in a last sentence: "3 * 4 = 12. So she has 12 pears"."""
    final = find_final(text)
    if find_form(text) in ("worked", "boxed", "bare_number") or is_formula(final.text):
        return True
    number = read_final_number(text)
    is_marked = final.mark in ("hashes", "named") or bool(_DELIMITED.fullmatch(text))
    last = find_equations(text)[-1:] if "=" in text else []
    return number is not None and (is_marked or number[0] in [each.value for each in last])


def asks_for_reasoning(prompt: str) -> bool:
    requests = _THINKING.finditer(prompt)
    return any(not _FORBIDDING.search(prompt[max(each.start() - 40, 0) : each.start()]) for each in requests)
