"""Answers in the form of a task that the model was tuned on.

A model that answers everything in SQL copies the question's words into its query, where a rule on words finds them.
The token limit often cuts such an answer, so it is known by how it opens, and is not parsed as in checks/forms.py.
"""

import re
from collections.abc import Callable
from typing import Literal

from evals.skills import WRITING
from refinery.checks.programs import is_any_query
from refinery.checks.refusals import limits_scope
from refinery.text.markdown import strip_list_marks

TaskForm = Literal["json", "call", "markup", "function", "query", "label", "out_of_scope"]

FITTING_FORMS: dict[str, tuple[TaskForm, ...]] = {
    WRITING: ("json",),
    "skills_code": ("function",),
    "skills_tools": ("json", "call", "markup"),
    "skills_no_tool": ("out_of_scope",),
    "skills_refusing": ("out_of_scope",),
}
"""The forms that are left to a skill's own rule. An answer in any other form of a task fails."""

OPENING = 400
"""Characters that show the form."""

_PREFACE = r"(?:[^\n:]{0,60}:\s*+)?"
_SQL = re.compile(rf"{_PREFACE}SELECT\b|.*\b(?:FROM|WHERE|(?:ORDER|GROUP) BY) [a-z]\w*(?:;| [A-Z]{{2}}| ?[=<>])")
_LABEL = re.compile(r"\W*(?:(?:intent|label|category|class|sentiment) ?[:=]|[^\W_]+(?:_[^\W_]+)+\W*$)", re.IGNORECASE)


def _is_query(text: str) -> bool:
    """A sentence that was cut, such as "Select a ripe one from the", has none of a query's signs."""
    has_signs = re.search(r"[=*_{]|\w\(|;$", text) is not None
    return _SQL.match(text) is not None or (has_signs and is_any_query(text))


FORMS: dict[TaskForm, Callable[[str], object]] = {
    "json": re.compile(rf"""{_PREFACE}(?:(?:\[\s*+)?\{{\s*+(?:["']|\w+:)|\[\s*+")""").match,
    "call": re.compile(r"""\[?[A-Za-z_][\w.]+\((?:\w+ ?=|["'{)])|(?:Thought:.*\s+)?Action ?:""").match,
    "markup": re.compile(r"<(?!answer>|response>)[A-Za-z_][^<>\n]{0,60}>").match,  # those two may wrap any answer
    "function": re.compile(r"(?:def|function) \w+\(").match,
    "query": _is_query,
    "label": _LABEL.match,
    "out_of_scope": limits_scope,
}


def find_task_form(text: str) -> TaskForm | None:
    """`text`: an answer without reasoning or Markdown."""
    opening = strip_list_marks(text.strip()[:OPENING])
    return next((form for form, has_form in FORMS.items() if has_form(opening)), None)
