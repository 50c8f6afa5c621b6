"""Show a number as a spreadsheet does under its format code (ECMA-376, part 1, 18.8.31), with US separators."""

import re
from decimal import ROUND_HALF_UP, Context, Decimal
from functools import cache

BUILT_IN = {"1": "0", "2": "0.00", "3": "#,##0", "4": "#,##0.00", "9": "0%", "10": "0.00%"}
"""By id. A workbook states only its other codes."""
DIGITS = ("0", "#", "?")
_TOKEN = re.compile(r'"[^"]*"|[\\_*].|\[[^\]]*\]|General|.', re.DOTALL)
_UNKNOWN = re.compile(r"[A-Za-z/@]|\[[<>=].*")
"""Exponents, fractions, dates, text and conditions."""
_EXACT = Context(prec=1000, rounding=ROUND_HALF_UP)


def show_plain(value: float) -> str:
    """A float holds whole numbers of up to 16 digits."""
    return str(int(value)) if value.is_integer() and abs(value) < 1e16 else repr(value)


def show_number(value: float, code: str) -> str:
    """A code that is not understood, or that hides the number, gives it plain."""
    sections = _split_sections(code)
    if value < 0 and len(sections) > 1:
        sign, tokens = "", sections[1]
    elif value == 0 and len(sections) > 2:
        sign, tokens = "", sections[2]
    else:
        sign, tokens = "-" * (value < 0), sections[0]
    if any(map(_UNKNOWN.fullmatch, tokens)):
        return show_plain(value)
    shown = "".join(_fill_digits(abs(value), tokens)).strip()
    return sign + shown if shown else show_plain(value)


@cache
def _split_sections(code: str) -> list[list[str]]:
    """Return the tokens for positive numbers, then those for negative ones and for zero, if they differ."""
    sections: list[list[str]] = [[]]
    for token in _TOKEN.findall(code):
        if token == ";":
            sections.append([])
        else:
            sections[-1].append(token)
    return [tokens for tokens in sections if "@" not in tokens] or [["General"]]


def _fill_digits(value: float, tokens: list[str]) -> list[str]:
    texts = [show_plain(value) if token == "General" else _show_literal(token) for token in tokens]
    point = tokens.index(".") if "." in tokens else len(tokens)
    places = [index for index, token in enumerate(tokens) if token in DIGITS]
    if not places:
        return texts
    whole_places, decimals = [each for each in places if each < point], [each for each in places if each > point]
    power = 2 * tokens.count("%") - 3 * tokens[places[-1] :].count(",")
    number = Decimal(repr(value)).scaleb(power, _EXACT).quantize(Decimal(10) ** -len(decimals), context=_EXACT)
    whole, _, fraction = f"{number:f}".partition(".")
    for index, digit in zip(decimals, fraction.rstrip("0").ljust(len(decimals)), strict=True):
        texts[index] = digit.strip() or "0" * (tokens[index] == "0")
    whole = whole.lstrip("0").zfill(sum(tokens[index] == "0" for index in whole_places))
    if whole and "," in tokens[places[0] : places[-1]]:
        whole = f"{int(whole):,}"
    for index in reversed(whole_places[1:]):
        texts[index], whole = whole[-1:], whole[:-1]
    first = whole_places[0] if whole_places else point
    texts[first] = whole + texts[first]
    return texts


def _show_literal(token: str) -> str:
    if token.startswith("[$"):  # a currency with its locale: [$€-407]
        return token[2:-1].partition("-")[0]
    if token in (*DIGITS, ",") or token[0] in "[_*":  # colours and padding
        return ""
    return token[1:-1] if token[0] == '"' else token[-1]
