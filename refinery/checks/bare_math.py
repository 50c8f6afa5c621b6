"""Find the whole of a mathematical answer that has no LaTeX delimiters: math-verify would take one number out of it."""

import re

from refinery.text.numbers import NUMBER, Number, last_number

_JOINING_WORD = r"(?:\b(?:and|or)\b|\\text\{\s*(?:and|or)\s*\}|\\(?:lor|land|vee|wedge)\b|[和或∨∧]|(?<=\s)&(?=\s))"
_JOIN = rf",?(?: |\\q?quad|\\[, ])*+{_JOINING_WORD}(?: |\\q?quad|\\[, ])*+|,? ?\\q?quad ?(?=[-\w])"
_LETTER = r"(?<![A-Za-z'’])(?![aAI] [a-z]{2})[A-Za-z](?![A-Za-z'’])"
_THOUSANDS = r",[0-9]{3}(?![0-9])"
_DIGITS = rf"[0-9]++(?:{_THOUSANDS})*+(?:\.[0-9]++)?"
_TERM = rf"-?(?:{_DIGITS}|\\[A-Za-z]++|(?<![A-Za-z])(?:sqrt|pi)\b|{_LETTER}|[(){{}}\[\]π√%])++"
_FORMULA = re.compile(rf"{_TERM}(?:(?: ?(?:[<>]=|[-+*/^=<>≤≥×÷·±]) ?| (?=(?:pi|sqrt)\b|π)){_TERM})*+")
_LIST = re.compile(rf"{_FORMULA.pattern}(?:(?: ?(?:{_JOIN})|[,;] ?){_FORMULA.pattern})*+")
_ANNOUNCED = re.compile(r"(?:\b(?:is|are)|:)[ *]*$")
_SENTENCE_END = re.compile(r"[ *]*(?:[.!。]|\n|$)")
_AMOUNT = r"-?[0-9]+(?:[./][0-9]+)?"
_QUANTITIES = re.compile(
    rf"(?:(?:between|from) )?{_AMOUNT}(?:(?: [a-z]{{2,}},?){{1,3}} {_AMOUNT})+(?: [a-z]+){{0,2}}\.?", re.IGNORECASE
)
_ARITHMETIC = re.compile(r"\b(?:is|are|was|equals?|makes?|gives?|plus|minus|times|over|by|of|so)\b", re.IGNORECASE)


def join_with_commas(text: str) -> str:
    """ "x = 2 or x = 5" as "x = 2, x = 5", which math-verify reads as a set."""
    return re.sub(rf" ?(?:{_JOIN})", ", ", text)


def find_whole(text: str, part: str) -> str | None:
    """Return the formula or list in the prose `text` from which math-verify took `part`; None if `part` is all."""
    holding = [match for match in _LIST.finditer(text) if part in match[0]]
    if not holding:
        return None
    label = text.lower().rfind("answer")  # the library prefers what follows it to the last number
    run = next((match for match in holding if 0 <= label < match.start() < label + 20), holding[-1])
    whole = run[0]
    if not _is_one_answer(run):
        whole = [formula for formula in _FORMULA.findall(whole) if part in formula or formula in part][-1]
    if not re.search("[A-Za-z,;]", re.sub(_THOUSANDS, "", join_with_commas(whole))):
        whole = whole.rpartition("=")[2].strip()  # a calculation's result
    return whole if whole != part and _is_balanced(whole) else None


def _is_one_answer(run: re.Match[str]) -> bool:
    """Whether the formulas of a run belong together, unlike those of "On day 3, 12 are left"."""
    if _ANNOUNCED.search(run.string[max(run.start() - 10, 0) : run.start()]):
        return True
    if not all(map(_is_balanced, _FORMULA.findall(run[0]))):  # a point or an interval
        return True
    return bool(re.search(_JOINING_WORD, run[0]) and _SENTENCE_END.match(run.string, run.end()))


def _is_balanced(text: str) -> bool:
    return sum(map(text.count, "([{")) == sum(map(text.count, ")]}"))


def is_quantities(text: str) -> bool:
    """Whether a text is only numbers with units, or a range: "3 hours and 20 minutes", "2 to 5"."""
    has_words = re.search("[A-Za-z]", join_with_commas(text))
    return bool(has_words and _QUANTITIES.fullmatch(text.strip()) and not _ARITHMETIC.search(text))


def read_amounts(text: str) -> list[Number | None]:
    return [last_number(match[0]) for match in NUMBER.finditer(text)]
