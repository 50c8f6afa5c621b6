"""Find the arithmetic that a text states, and work it out. Python's parser reads each side; nothing is executed.

Only numbers are judged. A side with an unknown, a function or a time of day is passed over, and so is a false equation
between different units, which may be a conversion.
"""

import ast
import operator
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from fractions import Fraction
from itertools import pairwise, product
from typing import Any, Literal, NamedTuple

from refinery.checks.worked.units import UNITS
from refinery.text.markdown import CODE, strip_list_marks
from refinery.text.numbers import SCALES, ungroup_digits, with_digits
from refinery.text.words import UNSPACED

CALCULATOR_NOTE = r"<<[^<>\n=]*=[^<>\n]*>>"
"""As in GSM8K: <<48/2=24>>. The pattern means the same to Python and to DuckDB."""
MAX_TOKENS, MAX_DIGITS, MAX_BITS = 120, 60, 4096
"""Of a side, a number and a power that are worked out."""
INEXACT = Fraction(1, 200)
"""How far off a result may be if an operand looks rounded, as in 33.33 * 3 = 100."""
UNIT_WORDS = 6
"""Words that may stand between a number and the next sign: 4 red apples + 2."""

_SPELT_OUT = (
    (r"\\(?:text|textbf|mathrm|mathbf|mbox|boxed)\s*\{([^{}]*)\}", r" \1 "),
    (r"\^\{([^{}]*)\}", r"^(\1)"),
    (r"\\sqrt\{([^{}]*)\}|(?<![\w\\])sqrt\(([^()]*)\)|√(\d+)", r"((\1\2\3)^0.5)"),
    (r"(?<![\d.])(\d+) ?\\[dt]?frac\{(\d+)\}\{(\d+)\}", r"(\1+\2/\3)"),
    (r"\\[dt]?frac\{([^{}]*)\}\{([^{}]*)\}", r"((\1)/(\2))"),
)
"""LaTeX's groups, innermost first."""
_SIGNS = (
    (r"(?:\\\\|\n)[\s&]*=", " ="),  # a chain that goes on in the next line
    (r"\\\\|\\[\[\]]|\$\$|\\(?:begin|end)\{\w+\*?\}|\\q?quad", "\n"),
    (r"(?<=[\d)]) \*\* (?=[\d(])|(?<=[\d)])\*\*(?=[\d(])", "^"),
    (r"\\(?:left|right|displaystyle)\b|\\?[$£€¥₹]|\\[(),;:! ]|\*\*|&|\\(?=%)", " "),
    (r"\\times|\\cdot|\\ast|\\\*|[×·⋅∗]", "*"),
    (r"\\div|÷", "÷"),
    (r"\\approx", "≈"),
    (r"\bdozen\b", "dozens"),  # a unit here, and no factor
    (r"\((?:[A-Za-z]{2,}+[ /]?){1,4}\)", " "),  # 5 (bags) * 3
    (r"²", "^2"),
    (r"³", "^3"),
    (r"(?<![A-Za-z])[-–]|[-–](?![A-Za-z])", "−"),  # `with_digits` would read 9 - 4 as a range
)
_IN_WORDS = {"times": " * ", "multiplied by": " * ", "divided by": " ÷ ", "plus": " + ", "minus": " − "}
_PARTS = "half|third|quarter|fourth|fifth|tenth|percent|root|square|cube|remainder|average|mean|value"
"""What is taken of a calculation."""
_SIGNS_IN_DIGITS = (
    (r"(?<![\d./])(\d+) (\d+)/(\d+)", r"(\1+\2/\3)"),
    (r"(?<=[\d)%]) ?[xX] ?(?=[\d(.])|(?<=[a-z]{2}) [xX] (?=[\d(.])", " * "),
    (r"(?:(?<=%)|(?<=/\d)|(?<=/\d\))|(?<=/\(\d\)\))) +of +(?=\d)", " * "),
    (r"(?<=[\d)%]) +(times|multiplied by|divided by|plus|minus) +(?=[\d(])", lambda word: _IN_WORDS[word[1]]),
    (rf"(?:[\d%)]|\b(?i:{_PARTS})s?) +of +(?=[\d(])|\b(?:divided|multiplied) by\b", r"\g<0> @ "),  # as an unknown
    (r"(?<=\d) ?/ ?(?=[A-Za-z]{2})", " per "),
    (r" (?:equals|is equal to) ", " = "),
    (r"([+*÷] +\d[\d,.]*|\d +[−/] +\d[\d,.]*) +(?:is|makes|gives|comes to)(?: us)? +(?=\d)", r"\1 = "),
)
_TOKEN = re.compile(
    rf"""(?P<unknown>\d+(?::\d+)+|\d+(?:\.\d+){{2,}}|\\[A-Za-z]+|[<>!=]=|=>|\.\.\.|!(?=\s*[−+*/=)]))
      | (?P<number>(?:\d{{1,3}}(?:,\d{{3}})+(?!\d)|\d+)(?:\.\d+)?|\.\d+)
        (?:\ ?(?P<factor>%|percent\b|(?:thousand|[mb]illion)\b))?
      | (?P<stop>[.,;:?!"“”—。]|[{UNSPACED}]+)
      | (?P<word>[^\W\d_]+(?:['’-][^\W\d_]+)*(?:\ ?/\ ?[^\W\d_]+)?|[°¢])
      | (?P<sign>[−+*/÷^]) | (?P<open>[(\[]) | (?P<close>[)\]]) | (?P<equals>[=≈]) | \S""",
    re.VERBOSE,
)
_MAY_CALCULATE = re.compile(r"[=≈+*×÷]|\\approx|\d [-−–/x] \d|\b(?:equals?|times|plus|minus|multiplied|divided)\b")
_OTHER_ARITHMETIC = re.compile(r"mod(?:ulo)?\b|binary|base[ −]\d|octal|hexadecimal", re.IGNORECASE)
_ROUNDED = re.compile(r"≈|round|remain|left over|approx|about|\d ?r ?\d", re.IGNORECASE)
_RECURRING = re.compile(r"\.(?:\d{3,}|33|6[67])$")
_APPLIES = frozenset("twice half double triple than times plus minus root log ln sin cos tan exp".split())
"""Beside a number, these words are part of its calculation."""
_OPERATIONS: dict[type, Callable[..., Any]] = {
    ast.Add: operator.add, ast.Sub: operator.sub, ast.Mult: operator.mul, ast.Div: operator.truediv,
    ast.Pow: operator.pow, ast.USub: operator.neg, ast.UAdd: operator.pos,
}  # fmt: skip
_FACTORS = {"%": Fraction(1, 100), "percent": Fraction(1, 100)} | {word: Fraction(10**n) for word, n in SCALES.items()}

Kind = Literal["unknown", "number", "word", "sign", "open", "close", "equals", "stop"]
_KINDS: tuple[Kind, ...] = ("number", "word", "sign", "open", "close", "equals", "stop")


class _Token(NamedTuple):
    kind: Kind
    text: str
    factor: str = ""
    is_glued: bool = False
    """No space stands before it."""


@dataclass(frozen=True, slots=True)
class Equation:
    text: str
    """In plain signs: "6 * 8 = 54"."""
    is_true: bool
    value: Fraction
    """Of the right side, as it is written."""


def strip_calculator_notes(text: str) -> str:
    return re.sub(CALCULATOR_NOTE, "", text)


def find_equations(text: str) -> list[Equation]:
    """Return the equations that can be worked out, outside code: those of the text in their order, then its calculator
    notes. Of a chain a = b = c each link is one."""
    if not _MAY_CALCULATE.search(text):
        return []
    notes = [note.strip("<>") for note in re.findall(CALCULATOR_NOTE, text)]
    plain = _write_plainly("\n".join([strip_list_marks(CODE.sub(" ", strip_calculator_notes(text))), *notes]))
    lines = (line for line in plain.splitlines() if re.search("[=≈]", line) and not _OTHER_ARITHMETIC.search(line))
    return [equation for line in lines for equation in _read_line(line)]


def find_false_equation(text: str, given: str = "") -> str | None:
    """Return the first false equation. One that `given`, such as the question or the reference, has too is quoted."""
    false = [equation.text for equation in find_equations(text) if not equation.is_true]
    quoted = {equation.text for equation in find_equations(given)} if false else set()
    return next((each for each in false if each not in quoted), None)


def _write_plainly(text: str) -> str:
    text = ungroup_digits(text)
    for _ in range(4 if re.search(r"\{|sqrt|√", text) else 0):
        for pattern, plain in _SPELT_OUT:
            text = re.sub(pattern, plain, text)
    for pattern, plain in _SIGNS:
        text = re.sub(pattern, plain, text)
    text = with_digits(re.sub(r"[ \t]+", " ", text))
    for pattern, sign in _SIGNS_IN_DIGITS:
        text = re.sub(pattern, sign, text)  # type: ignore[call-overload]
    return text


def _read_line(line: str) -> Iterator[Equation]:
    pieces: list[list[_Token]] = [[]]
    for match in _TOKEN.finditer(line):
        kind: Kind = next((kind for kind in _KINDS if match[kind]), "unknown")
        is_glued = match.start() > 0 and line[match.start() - 1] != " "
        if kind == "equals":
            pieces.append([])
        else:
            pieces[-1].append(_Token(kind, match["number"] or match[0], match["factor"] or "", is_glued))
    is_rounded = _ROUNDED.search(line) is not None
    for before, after in pairwise(pieces):
        left, right = _take_left(before[-MAX_TOKENS:]), _take_right(after[:MAX_TOKENS])
        if len(left) < MAX_TOKENS > len(right) and (
            equation := _judge(left, right, len(left) == len(before), is_rounded)
        ):
            yield equation


# ---- the two sides


def _is_unit(tokens: Sequence[_Token], index: int) -> bool:
    """Whether this is a word that a number counts, and no unknown such as the x of 2x."""
    start = index
    while start >= 0 and tokens[start].kind == "word":
        start -= 1
    words = [token.text.lower() for token in tokens[start + 1 : index + 1]]
    if not words or start < 0 or tokens[start].kind not in ("number", "close") or len(words) > UNIT_WORDS:
        return False
    is_symbol = len(words[-1]) == 1 and words[-1] != "a" and (tokens[index].is_glued or words[-1] not in UNITS)
    is_symbol = is_symbol and words[-1] not in "°¢"
    return not (is_symbol or words[-1] in _APPLIES or words == ["a"])


def _take_left(tokens: Sequence[_Token]) -> Sequence[_Token]:
    """Return the calculation that ends the tokens; nothing if it is only a part of one."""
    start, depth = len(tokens), 0
    while start:
        token, following = tokens[start - 1], tokens[start].kind if start < len(tokens) else "sign"
        is_own = token.kind in ("number", "sign", "close") or (token.kind == "open" and depth)
        if not (is_own or (following in ("sign", "close", "word") and _is_unit(tokens, start - 1))):
            break
        depth += (token.kind == "close") - (token.kind == "open")
        start -= 1
    side, before = tokens[start:], tokens[start - 1] if start else _Token("stop", "")
    if not side or before.kind == "unknown":
        return ()
    is_applied = side[0].is_glued or side[0].kind == "sign" or before.text.lower() in _APPLIES
    return () if before.kind == "word" and is_applied else side


def _take_right(tokens: Sequence[_Token]) -> Sequence[_Token]:
    """Return the calculation that opens the tokens, with the words that its last number counts."""
    end, depth = 0, 0
    while end < len(tokens):
        token, is_after_word = tokens[end], end > 0 and tokens[end - 1].kind == "word"
        is_remark = token.kind == "open" and end > 0 and not token.is_glued and tokens[end - 1].kind != "sign"
        is_own = token.kind == "sign" or (token.kind == "close" and depth) or _is_unit(tokens, end)
        if not (is_own or (token.kind in ("number", "open") and not is_after_word and not is_remark)):
            break
        depth += (token.kind == "open") - (token.kind == "close")
        end += 1
    after = tokens[end] if end < len(tokens) else _Token("stop", "")
    is_symbol = after.kind == "word" and (after.is_glued or after.text in _APPLIES or len(after.text) == 1)
    goes_on = after.kind == "unknown" or (is_symbol and after.text not in ("a", "I"))
    return () if end and goes_on and tokens[end - 1].kind != "word" else tokens[:end]


# ---- their values


def _judge(left: Sequence[_Token], right: Sequence[_Token], is_alone: bool, is_rounded: bool) -> Equation | None:
    """`is_alone`: nothing stands before the left side. In "Day 2 = 3 * 4" a number is a name."""
    left_numbers, right_numbers = ([token for token in side if token.kind == "number"] for side in (left, right))
    has_words = any(token.kind == "word" for token in left)
    if len(left_numbers) < 2 and (len(right_numbers) < 2 or has_words or not is_alone):
        return None
    values, results = _list_values(left), _list_values(right)
    if not (values and results):
        return None
    written = _write(left), _write(right)
    goes_on = len(left_numbers) > 1 and right[0].kind == "number"  # as in 3 + 4 = 7 * 2 = 14
    is_inexact = any(_RECURRING.search(token.text) for token in [*left_numbers, *right_numbers[1:]])
    pairs = list(product(values, results + (_list_values(right[:1]) if goes_on else [])))
    is_true = any(_are_near(value, result, right_numbers[0].text, is_rounded) for value, result in pairs)
    is_true |= is_inexact and any(abs(value - result) <= INEXACT * abs(value) for value, result in pairs)
    is_share = len(left_numbers) == 2 and has_words and left[1].text == "/" and left[1].is_glued  # 1/2 cake = 4 slices
    if not is_true and (is_share or _mixes_units([*left, *right])):
        return None
    return Equation(" = ".join(written), is_true, results[0])


def _mixes_units(tokens: Sequence[_Token]) -> bool:
    """A rate converts by itself, so it has to work out: 2 hours * 60 minutes/hour."""
    words = [token.text.lower() for token in tokens if token.kind == "word"]
    is_product = any(token.text in ("*", "÷") for token in tokens) or "per" in words or "/" in "".join(words)
    units = {UNITS[word] for word in words if word in UNITS}
    return bool(units & {"cent", "dozen"}) or (len(units) > 1 and not is_product)


def _are_near(value: Fraction, result: Fraction, digits: str, is_rounded: bool) -> bool:
    """A result may be rounded at its last decimal, and cut at the second. A whole one must say that it is."""
    decimals = len(digits.partition(".")[2])
    place = min(Fraction(1, 10**decimals), abs(result) or 1)
    if is_rounded or decimals > 1:
        return abs(value - result) < place
    return abs(value - result) <= (place / 2 if decimals else abs(value) / 10**12)


def _write(side: Sequence[_Token]) -> str:
    text = " ".join(token.text + token.factor for token in side if token.kind != "word")
    return text.replace("−", "-").replace("( ", "(").replace(" )", ")")


def _list_values(side: Sequence[_Token]) -> list[Fraction]:
    """Return the value under each reading: 25% is also 25, as in 1/4 * 100 = 25%, and 6 / 2/3 is also 9."""
    tokens = [token for token in side if token.kind != "word"]
    has_factor, divides = any(token.factor for token in tokens), sum(token.text in "/÷" for token in tokens) > 1
    readings = product([True, False][: 1 + has_factor], [False, True][: 1 + divides])
    return [value for reading in readings if (value := _evaluate(tokens, *reading)) is not None]


def _evaluate(tokens: Sequence[_Token], with_factors: bool, with_fractions: bool) -> Fraction | None:
    numbers: dict[str, Fraction] = {}
    source = ""
    for index, token in enumerate(tokens):
        if token.kind == "number" and len(token.text) <= MAX_DIGITS:
            factor = _FACTORS.get(token.factor, 1) if with_factors else 1
            numbers[f"n{index}"] = Fraction(token.text.replace(",", "")) * factor
        is_product = token.kind == "open" and index > 0 and tokens[index - 1].kind in ("number", "close")
        text = {"number": f"n{index}", "open": "*(" if is_product else "(", "close": ")"}.get(token.kind, token.text)
        source += text if token.is_glued else f" {text}"
    source = re.sub(r"n\d+/n\d+", r"(\g<0>)", source) if with_fractions else source
    if "**" in source.replace(" ", "") or "//" in source:
        return None
    try:
        tree = ast.parse(source.replace("−", "-").replace("÷", "/").replace("^", "**").strip(), mode="eval")
        return _work_out(tree.body, numbers)
    except SyntaxError, KeyError, ArithmeticError, TypeError:
        return None


def _work_out(node: ast.expr, numbers: dict[str, Fraction]) -> Fraction:
    """Raises KeyError for what is no arithmetic, TypeError for an imaginary root, ArithmeticError for a huge power."""
    match node:
        case ast.Name(id=name):
            return numbers[name]
        case ast.UnaryOp(op=sign, operand=operand):
            return _OPERATIONS[type(sign)](_work_out(operand, numbers))
        case ast.BinOp(left=left, op=sign, right=right):
            first, second = _work_out(left, numbers), _work_out(right, numbers)
            bits = max(first.numerator.bit_length(), first.denominator.bit_length())
            if isinstance(sign, ast.Pow) and bits * abs(second) > MAX_BITS:
                raise OverflowError
            return Fraction(_OPERATIONS[type(sign)](first, second))
    raise KeyError(type(node))
