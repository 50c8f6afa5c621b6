"""How a reference gives its result: a closing "#### 72", tags, a box or "The answer is 72". Rewards and strict scorers
read only that, so a text in its place gets the same form."""

import re
from collections import Counter
from collections.abc import Sequence

from refinery.checks.worked.final import Final, Mark, find_final, list_marks
from refinery.text.sentences import cut_sentences, is_finished

MAX_LINES = 3
"""A closing may give the result several times: "#### 72", then "The answer is: 72"."""
FORMS: dict[Mark, str] = {"hashes": "a closing ####", "tag": "tags", "box": "a box", "named": "a closing sentence"}

_LEAD = re.compile(r"[\s#*$\\\[(]*(?:(?:so|thus|therefore|hence),? )?(?:the )?[ *]*", re.IGNORECASE)
_TRAIL = re.compile(r"[\s.!。*$\\\])]*")
_BOX = re.compile(r"\\boxed\s*\{((?:[^{}]|\{(?:[^{}]|\{[^{}]*+\})*+\})*+)\}")


def split_closing(text: str) -> tuple[str, str]:
    """Return (the working, the lines or the sentence after it that only give the result)."""
    working = text = text.rstrip()
    for _ in range(MAX_LINES):
        starts = [start for final in list_marks(working) if (start := _find_closing(working, final)) is not None]
        working = working[: min(starts, default=len(working))].rstrip()
    return working, text[len(working) :]


def _find_closing(text: str, final: Final) -> int | None:
    if not _TRAIL.fullmatch(text, final.end) or (final.mark == "named" and re.search(r"\d.*=", final.text)):
        return None
    if final.mark in ("hashes", "tag"):
        return final.start
    line = text.rfind("\n", 0, final.start) + 1
    start = line + sum(map(len, cut_sentences(text[line : final.start + 1])[:-1]))
    is_displayed = text[:start].rstrip().endswith(("\\[", "$$"))
    return start if _LEAD.fullmatch(text, start, final.start) and not is_displayed else None


def list_forms(reference: str) -> list[Mark]:
    """A box counts wherever it stands, the others in the closing."""
    marks = {final.mark for final in list_marks(split_closing(reference)[1])}
    marks |= {"box"} if "\\boxed" in reference else set()
    return [mark for mark in FORMS if mark in marks]


def find_common_form(references: Sequence[str]) -> Mark | None:
    """Return the form that over half of them have."""
    counts = Counter(mark for text in references for mark in list_forms(text))
    return next((mark for mark in FORMS if counts[mark] > len(references) / 2), None)


def restore_form(text: str, reference: str) -> str:
    """Return a text that has the reference's result, with the reference's marks in place of its own. What follows its
    own "####" or tags is left out: there a model tends to go on with a question of its own."""
    forms, closing = list_forms(reference), split_closing(reference)[1]
    if not forms:
        return text
    ends = [final.start for final in list_marks(text) if final.mark in ("hashes", "tag")]
    working = text[: min(ends, default=len(text))].rstrip()
    if forms == ["box"]:
        return working if "\\boxed" in working else f"{working}\n\n$\\boxed{{{find_final(reference).text}}}$"
    working = split_closing(working)[0] if "named" in forms else working
    working = _BOX.sub(r"\1", working) if "box" not in forms or "\\boxed" in closing else working
    if "box" in forms and "\\boxed" not in working + closing:
        working += f"\n\n$\\boxed{{{find_final(reference).text}}}$"
    gap = closing[: -len(closing.lstrip())]
    return (working + (gap if "\n" in gap or (gap and is_finished(working)) else "\n") + closing.lstrip()).lstrip()
