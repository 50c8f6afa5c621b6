"""When an unfinished answer has the score that every continuation of it would get, so that generation can stop.

Each rule is given the answer so far without its last word, which may still grow.
"""

import math
import re
from collections.abc import Callable, Mapping
from typing import Any

from evals.skills import WRITING, instructions, programs
from evals.skills.wording import loops_in_a_row, without_echo
from refinery.text.markdown import strip_list_marks
from refinery.text.words import count

Item = Mapping[str, Any]
ECHO = 20
"""Characters by which the beginning of a repeated question is known."""
WHOLE_ANSWER = ("skills_everyday", "skills_dialogues", "skills_knowledge", "skills_languages", "skills_harmless")
"""A right word does not decide these: the answer may still begin to loop."""

RULES: dict[str, Callable[[Item, str], bool]] = {
    **dict.fromkeys(WHOLE_ANSWER, lambda _, said: loops_in_a_row(said)),
    WRITING: lambda wants, said: loops_in_a_row(said) or _is_too_long(wants, said),
    "skills_instructions": lambda item, said: loops_in_a_row(said) or instructions.is_broken(item, said),
    "skills_code": programs.has_ended_function,
}
"""In the other skills the last number or call counts, an invention may still follow, or the answer is short anyway."""


def _is_too_long(wants: Item, said: str) -> bool:
    """A last "-" or "1." may yet turn out to be a list's mark, which is no word."""
    return count(strip_list_marks(said.rstrip("-*+•.)0123456789"))) > wants.get("most", math.inf)


def is_decided(skill: str, item: Item, text: str) -> bool:
    if skill not in RULES:
        return False
    said = without_echo(re.sub(r"\b\w++$", "", text), item["question"])
    may_be_echo = item["question"][:ECHO].casefold() in said.casefold()  # which would be left out once it is whole
    return bool(said) and not may_be_echo and RULES[skill](item, said)
