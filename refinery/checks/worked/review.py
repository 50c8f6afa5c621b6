"""Whether a solution with the right result may take a reference's place. It may take other steps, so its sentences are
not compared. A step that is wrongly reasoned but rightly calculated passes."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from fractions import Fraction
from functools import cached_property

from refinery.checks.language import is_english
from refinery.checks.worked.closing import split_closing
from refinery.checks.worked.equations import Equation, find_equations, find_false_equation, strip_calculator_notes
from refinery.checks.worked.final import find_final, list_marks, read_final_number
from refinery.checks.worked.units import UNITS, find_unit, read_words_after
from refinery.models.replies import may_hold_reasoning
from refinery.text.grammar import FUNCTION_WORDS
from refinery.text.numbers import NUMBER, Number, last_number, places, read_implied, read_stated, ungroup_digits
from refinery.text.stems import stem_word
from refinery.text.words import estimate_words, is_unspaced, words

VERSION = 1
"""Part of the version of the steps that review solutions."""
WORKING_WORDS = 15
"""Without numbers to tell by, a text of this length is working."""
LANGUAGE_WORDS = 20
"""Fewer do not tell a language."""
TAGGED_WORDS = 12
"""Tags around more than this hold a solution, not its result."""

_FRACTION = re.compile(r"\\[dt]?frac\{(\d+)\}\{(\d+)\}")
_AROUND_NUMBER = re.compile(r"\\(?:text|textbf|mathrm|mbox|[()\[\]$%,;! ])|\^\{?\\circ|(?<=[m}])\^\{?[23]")
_FORMULA = re.compile(r"[\\^]|\d[a-z]\b(?<![mgshl])|\b[a-z] ?[-+]|[-+] ?[a-z]\b")
_ALGEBRA = re.compile(r"(?:[-+*/×÷^]|\\(?:cdot|times|div|d?frac|sqrt))[^=\n]{1,80}=|=[^=\n]{0,80}[\w)}] ?[-+*/×÷^\\]")
_OPERATION = re.compile(
    r"\b(?:add|sum|plus|subtract|minus|differen|multipl|times|product|divid|quotient|hal[fv]|twice|doubl|tripl)"
    r"|\d ?[-+*/×÷x] ?\$?\d",
    re.IGNORECASE,
)


@dataclass(frozen=True, slots=True)
class Flaw:
    reason: str
    detail: str = ""


@dataclass(frozen=True)
class Solution:
    text: str
    """Without calculator notes."""
    question: str
    result: Number | None
    """None for a formula."""

    @cached_property
    def working(self) -> str:
        return split_closing(self.text)[0]

    @cached_property
    def equations(self) -> list[Equation]:
        return find_equations(self.working)

    @cached_property
    def calculates(self) -> bool:
        return bool(self.equations or _ALGEBRA.search(self.working))

    @cached_property
    def operands(self) -> set[Fraction]:
        return {abs(value) for value in read_stated(self.working)} - {abs(self.result[0]) if self.result else None}

    @cached_property
    def given(self) -> set[Fraction]:
        return {abs(value) for value in read_implied(self.question)}

    @property
    def has_steps(self) -> bool:
        """Whether it gets a number on the way that the question lacks."""
        return bool(self.operands - self.given)

    @property
    def has_working(self) -> bool:
        return self.calculates or len(self.operands) > 1 or estimate_words(self.working) >= WORKING_WORDS


def has_own_reasoning(reference: str) -> bool:
    """Whether a solution in its place would lose reasoning. Tags around the result alone are only its form."""
    tags = [final for final in list_marks(reference) if final.mark == "tag"]
    if tags and estimate_words(tags[0].text) <= TAGGED_WORDS:
        reference = reference[: tags[0].start] + reference[tags[0].end :]
    return may_hold_reasoning(reference)


def find_flaw(text: str, reference: str, question: str) -> Flaw | None:
    """Return the first of: false_equation, other_marks, other_result, lost_working, unsupported_result, other_unit,
    lost_unit, other_language."""
    if equation := find_false_equation(text, f"{question}\n{reference}"):
        return Flaw("false_equation", equation)
    new, old = (Solution(strip_calculator_notes(each), question, read_result(reference)) for each in (text, reference))
    return next(filter(None, (rule(new, old) for rule in _RULES)), None)


def is_copy(text: str, reference: str) -> bool:
    return words(strip_calculator_notes(text)) == words(strip_calculator_notes(reference))


def read_result(reference: str) -> Number | None:
    """Return the result if it is one number, and None for a formula or a list."""
    final = find_final(reference)
    side = final.text.rpartition("=")[2]
    plain = _AROUND_NUMBER.sub("", _FRACTION.sub(r" \1/\2", ungroup_digits(side)))
    is_formula = _FORMULA.search(plain if final.mark else plain[-12:])
    is_list = final.mark and len(NUMBER.findall(plain)) > 1
    return None if is_formula or is_list else read_final_number(reference)


# ---- the rules: each takes the new solution and the reference


def _find_other_marks(new: Solution, old: Solution) -> Flaw | None:
    return Flaw("other_marks") if has_own_reasoning(new.text) and not has_own_reasoning(old.text) else None


def _find_other_result(new: Solution, old: Solution) -> Flaw | None:
    """A model that is shown the result may come to its own, and still copy the last line."""
    for final in list_marks(new.text) if new.result else ():
        number = last_number(final.text)
        if number and new.result and number[0] != new.result[0] and number[1] == new.result[1]:
            return Flaw("other_result", final.text)
    return None


def _find_lost_working(new: Solution, old: Solution) -> Flaw | None:
    """Working starts from the row's numbers. In words it must name its operation or, of several, their results."""
    if not old.has_working:
        return None
    used = {abs(value) for value in read_implied(new.working)} & (old.operands | old.given)
    is_grounded = len(used - {new.result and new.result[0]}) >= min(2, len(old.operands & old.given))
    if old.calculates or old.has_steps:
        is_shown = new.calculates or new.has_steps or (not old.has_steps and _OPERATION.search(new.working))
    else:
        is_shown = new.has_working or _OPERATION.search(new.working)
    return None if is_grounded and is_shown else Flaw("lost_working")


def _find_unsupported_result(new: Solution, old: Solution) -> Flaw | None:
    is_lost = _leads_to_result(old) and not _leads_to_result(new)
    return Flaw("unsupported_result", new.equations[-1].text) if is_lost else None


def _leads_to_result(solution: Solution) -> bool:
    """Whether the last calculation gives the result, or one more step in words does. What goes on from the result
    and comes back to a number of the question is a check."""
    if solution.result is None:
        return True
    result = solution.result[0]
    steps = solution.equations
    if steps and steps[-1].value in solution.given and result in [each.value for each in steps]:
        return True
    last_side = re.split("[=≈]", solution.working)[-1].partition("\n")[0] if solution.equations else ""
    ends_on_it = any(start < 16 for start, _ in places(last_side, solution.result))
    if not steps or ends_on_it or abs((last := steps[-1].value) - result) < 1:
        return True
    if result in read_stated(steps[-1].text):  # it went on from the result
        return False
    others = (solution.operands | solution.given | {Fraction(100)}) - {0}
    return any(
        abs(result) in (last + other, abs(last - other), last * other, last / other) or result * last == other
        for other in others
    )


def _find_other_unit(new: Solution, old: Solution) -> Flaw | None:
    """Things that the question counts are units too: 12 trays are not 12 rolls."""
    if new.result is None:
        return None
    unit, wanted = find_unit(new.text, new.result), find_unit(old.text, new.result)
    if unit and wanted:
        return Flaw("other_unit", unit.name) if unit.differs_from(wanted) else None
    if unit and unit.name not in _list_units(f"{old.question}\n{old.text}"):
        return Flaw("other_unit", unit.name)
    counted = _list_counted(old.question, [match.span() for match in NUMBER.finditer(old.question)])
    things, old_things = (_list_counted(each.text, places(each.text, new.result)) for each in (new, old))
    if (unit or things & counted) and (wanted or old_things & counted) and things and things.isdisjoint(old_things):
        return Flaw("other_unit", min(things))
    return Flaw("lost_unit", wanted.name) if wanted and wanted.name not in _list_units(new.text) else None


def _list_units(text: str) -> set[str]:
    return {UNITS[each] for each in re.findall(r"[a-z]+|[$£€¥₹¢°]", text.lower()) if each in UNITS}


def _list_counted(text: str, numbers: list[tuple[int, int]]) -> set[str]:
    """Return the stems of the two words after each number, up to a function word."""
    counted = set()
    for _, end in numbers:
        phrase = re.match(r"(?:[a-z]+ ?){0,2}", read_words_after(text, end))
        for word in words(phrase[0] if phrase else ""):
            if word in FUNCTION_WORDS:
                break
            counted.add(UNITS.get(word) or stem_word(word))
    return counted


def _find_other_language(new: Solution, old: Solution) -> Flaw | None:
    """Formulas have no English words either, so a row in ASCII is taken for English."""
    row = f"{old.question}\n{old.text}"
    is_foreign = not re.sub(r"\W", "", row).isascii() and not is_english([old.question, old.text])
    is_changed = is_foreign and estimate_words(new.text) >= LANGUAGE_WORDS and is_english([new.text])
    return Flaw("other_language") if is_changed or (is_unspaced(new.text) and not is_unspaced(row)) else None


_RULES: tuple[Callable[[Solution, Solution], Flaw | None], ...] = (
    _find_other_marks,
    _find_other_result,
    _find_lost_working,
    _find_unsupported_result,
    _find_other_unit,
    _find_other_language,
)
