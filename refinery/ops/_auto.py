"""What the keys that several operations and methods share become, if they are left at `auto`."""

from typing import TYPE_CHECKING

from refinery.checks.answer_kinds import FEW
from refinery.errors import RowError
from refinery.params import Keys

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey


def find_rule(rows: Survey, of: str, key: str = "check") -> str | None:
    """Return the rule that compares an answer with the template `of`, or None for prose. `key` is for the message."""
    try:
        return rows.find_rule(of)
    except RowError:
        raise ValueError(f"`of` cannot be read from the source's rows, so they tell no rule; set `{key}`") from None


def require_rule(rows: Survey, of: str, cure: str, key: str = "check") -> str:
    """Raises ValueError for prose, with `cure` as the first way out."""
    rule = find_rule(rows, of, key)
    if rule is None:
        raise ValueError(f"the answers are prose, which no rule can check; {cure}, or name a rule with `{key}`")
    return rule


def choose_check(params: Keys, rows: Survey, of: str = "{{ answer }}") -> dict[str, str]:
    """For a method whose reward needs a rule. It is not looked for if the spec names one."""
    if "check" not in params.list_open_keys():
        return {}
    if rows.kind == "facts" and find_rule(rows, of) is None:
        return {"check": "contains"}
    return {"check": require_rule(rows, of, "train on rows with a bare answer")}


def are_calculations(rows: Survey) -> bool:
    return rows.kind == "numbers"


def choose_result_rule(rows: Survey) -> str:
    """For calculations. A solution that lacks the box is right all the same, and gets one."""
    rule = rows.answers.rule
    if rule is None or (rule == "boxed" and rows.evidence.formulas < FEW):
        return "number"
    return rule
