"""Find a text's final answer: what it marks as such, and else the whole text, of which a rule reads the end."""

import re
from dataclasses import dataclass
from typing import Literal

from refinery.checks.texts import last_box
from refinery.models.replies import ANSWER_TAG, split_reasoning
from refinery.text.markdown import find_list_marks
from refinery.text.numbers import NUMBER, Number, last_number

Mark = Literal["tag", "hashes", "box", "named", "bold"]
MAX_CHARACTERS = 300
"""Of an answer that is named in a sentence."""

_HASHES = re.compile(r"(?<!#)####(?!#)\s{0,4}(?P<answer>[^\n]*\S)")
_SECTION = re.compile(r"\W*(?:step|part|case|method)\b", re.IGNORECASE)
_NAME = re.compile(
    r"(?:\b(?:final[ *]+(?:answer|result)(?:[ *]+is)?|answer[ *]+is)[ *]*:?|(?P<label>\banswer[ *]*:)"
    r"|答案[是为：:]+|答えは)[\s*]{0,20}(?:(?:about|approximately|roughly|exactly) [ *]*)?",
    re.IGNORECASE,
)
_VALUE = re.compile(r"(?:[A-Za-z] ?= ?)?(?:[-−+(]?[$€£¥]?\.?\d|\$|\\[(\[$a-z])")
_AFTERWORD = (
    r"[.!?;](?:[\s*]|$)|[\n。，]|, (?!and |or )[A-Za-z]{2}|(?<=[\w*%]) \((?![^()]*\)\s*[-+*/=^])| [-–—] [A-Za-z]{2}"
    r"| (?:in|for|after|over|per|on|at|out|from|with|because|since|as|which|when|if|so|that) (?=[^=\n]*(?:\n|$))"
)
_CLAUSE = re.compile(rf"(?:\$\$.+?\$\$|\$[^$\n]*[^$\s]\$(?!\d)|\\\(.+?\\\)|\\\[.+?\\\]|(?!{_AFTERWORD}).)+", re.DOTALL)
_BOLD = re.compile(r"\*\*(?P<answer>[^*\n]{1,80})(?<!:)\*\*(?![:\w])")


@dataclass(frozen=True, slots=True)
class Final:
    text: str
    mark: Mark | None = None
    start: int = 0
    end: int = 0
    """Offsets of the answer with its mark."""


def find_final(text: str) -> Final:
    """Tags, "####" and a box go before "the answer is", and that before bold type. Among the first three the last
    counts, and a mark within another is read too. What the reasoning marks is no answer."""
    said = split_reasoning(text)[1]
    marks = list_marks(said)
    strong = [each for each in marks if each.mark != "named"]
    final = max(strong or marks, key=lambda each: each.end, default=None) or _find_bold(said)
    if final is None:
        return Final(said)
    inner = list_marks(final.text)
    offset = len(text) - len(said)
    return Final(inner[0].text if inner else final.text, final.mark, offset + final.start, offset + final.end)


def list_marks(text: str) -> list[Final]:
    """Return the last answer under each mark."""
    return [final for find in (_find_box, _find_hashes, _find_tag, _find_named) if (final := find(text))]


def read_final_number(text: str) -> Number | None:
    """A mark around words alone, such as an option's letter, leaves it to the last number."""
    final = find_final(text)
    return last_number(final.text if NUMBER.search(final.text) else text)


def _is_heading(line: str) -> bool:
    return bool(_SECTION.match(line) or find_list_marks(line, ["number"]))


def _find_tag(text: str) -> Final | None:
    tags = list(ANSWER_TAG.finditer(text))
    return Final(tags[-1]["answer"].strip(), "tag", *tags[-1].span()) if tags else None


def _find_box(text: str) -> Final | None:
    if (content := last_box(text)) is None:
        return None
    start = text.rindex("\\boxed")
    return Final(content, "box", start, min(len(text), text.index("{", start) + len(content) + 2))


def _find_hashes(text: str) -> Final | None:
    """Four hashes also open a heading in Markdown, but no text ends with one."""
    for match in reversed(list(_HASHES.finditer(text))):
        answer, is_last = match["answer"], match.end() >= len(text.rstrip())
        clause = _CLAUSE.match(answer) if _VALUE.match(answer.lstrip("*")) and not _is_heading(answer) else None
        if clause and (is_last or len(clause[0].split()) <= 3):
            return Final(clause[0], "hashes", *match.span())
        if is_last:
            return Final(answer, "hashes", *match.span())
    return None


def _find_named(text: str) -> Final | None:
    """The value must follow at once. A whole solution may stand after a bare "Answer:", so there it must be brief."""
    for name in reversed(list(_NAME.finditer(text))):
        rest = text[name.end() : name.end() + MAX_CHARACTERS]
        clause = _CLAUSE.match(rest) if _VALUE.match(rest) else None
        if clause is None or ("\n" in name[0] and any(mark.start == 0 for mark in find_list_marks(rest))):
            continue
        if not name["label"] or not re.search(r"=|\d [a-z]+ .*\d", rest.partition("\n")[0].partition(" (")[0]):
            return Final(clause[0].strip(" *"), "named", name.start(), name.end() + clause.end())
    return None


def _find_bold(text: str) -> Final | None:
    """The one value in bold type on the last line, unless a calculation follows it."""
    start = text.rstrip().rfind("\n") + 1
    values = [match for match in _BOLD.finditer(text, start) if NUMBER.search(match["answer"])]
    if len(values) != 1 or _is_heading(values[0]["answer"]) or "=" in text[values[0].end() :]:
        return None
    return Final(values[0]["answer"], "bold", *values[0].span())
