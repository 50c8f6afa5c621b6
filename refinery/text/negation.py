"""Whether an English text denies something."""

import re

_NEGATION = re.compile(
    r"\b(?:no|not|never|none|nothing|nobody|nowhere|neither|nor|cannot|unable)\b|n['’]t\b", re.IGNORECASE
)
_YES_OR_NO = re.compile(r"\W*(?:(?P<yes>yes\b(?!-)|true{0})|(?:no|false){0})".format(r"(?= ?[^\w -]| -| ?$)"), re.I)


def is_negated(text: str) -> bool:
    return _NEGATION.search(text) is not None


def read_yes_or_no(text: str) -> bool | None:
    """Return True for an opening yes or true, and False for no or false. "No dogs" and "No-shows" open with neither."""
    return bool(opening["yes"]) if (opening := _YES_OR_NO.match(text)) else None


def are_opposed(first: str, second: str) -> bool:
    """Whether one opens with yes and the other with no."""
    return {read_yes_or_no(first), read_yes_or_no(second)} == {True, False}


def changes_negation(text: str, reference: str, question: str = "") -> bool:
    """Whether an opening yes or no is lost, or only one of the texts denies anything. A question's may be repeated."""
    keeps_opening = read_yes_or_no(reference) in (None, read_yes_or_no(text))
    is_due = is_negated(reference)
    return not (keeps_opening and ((is_due or is_negated(question)) if is_negated(text) else not is_due))
