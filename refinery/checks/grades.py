"""Parse a judge's reply: a number for each criterion, one number, or yes or no.

Judges often add to the requested format: a preamble, a reason, a table, quotes around numbers. Unambiguous grades are
still parsed, from JSON, a table or "name: number". Nothing is guessed: two different numbers for one criterion, a
number off the scale, the scale or the options repeated, a word or a boolean give no grade.
"""

import json
import re
import unicodedata
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any

from refinery.models.replies import without_thinking

Found = Mapping[str, list[float]]
"""Maps each criterion, normalised by `_plain`, to all numbers given for it."""

_LABELS = ("score", "grade", "rating", "value")
_NUMBER = r"(?P<number>[0-9]+(?:\.[0-9]+)?|\.[0-9]+)(?:\s*(?:/|out of)\s*(?P<top>[0-9]+))?"
_MARKS = r"[\"'*_`\s]*"
_END = r"(?=[\"'*_`)\]}]*\s*(?:$|[\n;|)}(]|[.:,](?![0-9])|[-–—](?!\s*[0-9])|(?:because|since|as|points?|stars?)\b))"
_OBJECTS = 50
"""Maximum number of positions in a reply at which JSON parsing is tried."""


def parse_rubric(text: str, criteria: Iterable[str], scale: tuple[int, int]) -> dict[str, float | None]:
    """Return each criterion's score. All are None unless the reply clearly gives every one."""
    names = {_plain(name): name for name in criteria}
    said = unicodedata.normalize("NFKC", without_thinking(text))
    for read in (_in_json, _in_tables, _in_lines):
        found = read(said, list(names), scale)
        if all(found.get(name) for name in names):
            scores = {name: set(found[plain]) for plain, name in names.items()}
            if all(len(each) == 1 and scale[0] <= min(each) <= scale[1] for each in scores.values()):
                return {name: each.pop() for name, each in scores.items()}
            break
    return dict.fromkeys(names.values())


def parse(text: str) -> float | None:
    """The one number from 0 to 1 that the reply gives: alone, on a line of its own, as "Score: 0.8" or in JSON. 8/10,
    85%, 1.2, 0,8 and numbers in prose would need a guess and are None."""
    said = without_thinking(text)
    alone = re.compile(rf"{_MARKS}(0(?:\.[0-9]+)?|1(?:\.0+)?|\.[0-9]+)\.?{_MARKS}")
    found = [float(match[1]) for line in said.splitlines() if (match := alone.fullmatch(line))]
    for read in (_in_json, _in_lines):
        found += [number for numbers in read(said, _LABELS, (0, 1)).values() for number in numbers]
    return found[0] if len(set(found)) == 1 and 0 <= found[0] <= 1 else None


_VERDICT = re.compile(
    r"^[^\w\n]*(?:_+[^\w\n]*)?(?:(?:final\s+)?(?:answer|verdict)[\W_]*)?(?<![^\W_])(yes|no)"
    r"(?![ \t]*[^\W_]|[ \t,(:*]*(?:but|however|if|unless)\b|[.)][ \t]*[0-9]|\**\?|-\w|[ \t]*="
    r"|[\"'”’*_`]+[ \t]+(?-i:[a-z]))",
    re.IGNORECASE | re.MULTILINE,
)
_OPTIONS = re.compile(
    r"\b(?:yes|no)[\"'*`]{0,2} ?(?:(?:[/|]|or\b) ?[\"'*`]{0,2}(?:yes|no)\b|[,;.] ?(?:yes|no)\b(?! *\w))", re.IGNORECASE
)
"""The two options side by side, as a judge repeats them from its prompt."""
_SIDE = r"(?:reference|other|candidate|expected|given|gold|first|second)(?: answer)?|answer [12ab]"
_QUOTED_SIDE = re.compile(rf"^[^\w\n]*(?:{_SIDE})[*_ ]*:[*_ \n]*[^\n.]*|^[ \t]*>.*", re.IGNORECASE | re.MULTILINE)
_QUOTED_ANSWER = re.compile(r"^[^\w\n]*answer[*_ ]*:[*_ \n]*[^\n.]*", re.IGNORECASE | re.MULTILINE)
"""Beside "Reference: ...", this label quotes the other answer."""
_CONCLUSION = re.compile(
    r"(?:\b(?:so|thus|hence|therefore|overall|actually|verdict(?: is)?|answer is|I say)\b|[:→—]|->)[ ,:*_\"'`]*+"
    r"(yes|no)[*_\"'`]*+(?=[ \t]*(?:[.!,;]|$))|\b((?-i:YES|NO))\b(?![\"'”’]|[*_`]*[ \t]+\w)",
    re.IGNORECASE | re.MULTILINE,
)
"""A verdict further on in a line: too uncertain to count, but enough to put another in doubt."""


def parse_verdict(text: str) -> bool | None:
    """Return True for YES or False for NO at the start of a line, with or without a label ("Verdict: YES"). Return None
    if neither or both occur. "YES/NO" and "YES if ..." are options, and quoted answers are not verdicts."""
    said, quotes = _QUOTED_SIDE.subn("", _OPTIONS.sub("", without_thinking(text)))
    said = _QUOTED_ANSWER.sub("", said, count=1) if quotes == 1 else said
    found = {word.lower() for word in _VERDICT.findall(said)}
    concluded = {"".join(words).lower() for words in _CONCLUSION.findall(said)}
    return found.pop() == "yes" if len(found) == 1 and concluded <= found else None


def _plain(name: str) -> str:
    return " ".join(unicodedata.normalize("NFKC", name).casefold().strip("\"'*_` \t").split())


def _in_json(text: str, names: Iterable[str], scale: tuple[int, int]) -> Found:
    """Find scores in the reply's JSON objects, including nested ones: {"style": 4}, {"style": {"score": "4/5", "why":
    ...}} and [{"criterion": "style", "score": 4}]."""
    found: dict[str, list[float]] = defaultdict(list)
    top = scale[1]

    def look(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        for key, value in pairs:
            inner = next((value[label] for label in _LABELS if label in value), None) if type(value) is dict else value
            if _plain(key) in names and (number := _value(inner, top)) is not None:
                found[_plain(key)].append(number)
        named = [_plain(value) for _, value in pairs if isinstance(value, str) and _plain(value) in names]
        scores = [number for key, value in pairs if key in _LABELS and (number := _value(value, top)) is not None]
        if len(named) == 1 and _LABELS[0] not in names:
            found[named[0]] += scores
        return dict(pairs)

    decoder, at = json.JSONDecoder(object_pairs_hook=look), 0
    for _ in range(_OBJECTS):
        if (start := text.find("{", at)) < 0:
            break
        before = {name: list(numbers) for name, numbers in found.items()}
        try:
            _, at = decoder.raw_decode(text, start)
        except ValueError, RecursionError:
            found.clear()
            found.update(before)
            at = start + 1
    return found


def _value(value: Any, top: int) -> float | None:
    """Parse a number, or a text that contains only a number."""
    match = re.fullmatch(_NUMBER, value.strip()) if isinstance(value, str) else None
    if match:
        return float(match["number"]) if match["top"] in (None, str(top)) else None
    return float(value) if isinstance(value, int | float) and not isinstance(value, bool) else None


def _in_tables(text: str, names: Iterable[str], scale: tuple[int, int]) -> Found:
    """Find scores in a Markdown table with one criterion per row or per column."""
    found: dict[str, list[float]] = defaultdict(list)
    heads: dict[int, str] = {}
    top = scale[1]
    for line in text.splitlines():
        if line.count("|") < 2:
            heads = {}
            continue
        cells = [_plain(cell) for cell in line.strip().strip("|").split("|")]
        numbers = {place: number for place, cell in enumerate(cells) if (number := _value(cell, top)) is not None}
        named = {place: cell for place, cell in enumerate(cells) if cell in names}
        if len(named) == 1 and numbers:
            found[next(iter(named.values()))] += numbers.values()
        elif named:
            heads = named
        else:
            for place in heads.keys() & numbers.keys():
                found[heads[place]].append(numbers[place])
    return found


def _in_lines(text: str, names: Iterable[str], scale: tuple[int, int]) -> Found:
    """Find scores that follow a name: "style: 4", "**Style** (tone): 4/5 - fluent", "Style (4)"."""
    found: dict[str, list[float]] = defaultdict(list)
    for name in names:
        words = r"\s+".join(map(re.escape, name.split()))
        label = rf"(?<!\w){words}{_MARKS}(?:(?:score|rating)\b{_MARKS})?"
        given = rf"(?:\([^()\n]*\){_MARKS})?(?:[:=]|->|[→–—-]\s|\bis\b){_MARKS}(?:\(|\[\[)?{_NUMBER}{_END}"
        for pattern in (label + given, rf"{label}\(\s*{_NUMBER}\s*\)"):
            for match in re.finditer(pattern, text, re.IGNORECASE):
                on_scale = "\n" not in match[0].strip() and match["top"] in (None, str(scale[1]))
                if on_scale and not _is_scale(match, names, scale):
                    found[name].append(float(match["number"]))
    return found


_RANGE = re.compile(r"(?:\bout of|/)\s*(?P<top>[0-9]+)|[0-9]+\s*(?:to|[-–])\s*(?P<end>[0-9]+)")
_ALTERNATIVE = re.compile(r"\W*?(?:\([^()]*\)\s*(?:to|or|through|[-–—,])|[(,]\s*(?:to|or|maybe|perhaps))\s*[0-9]")
_LEGEND = re.compile(r"\n[ \t*•-]*([0-9]+)\s*[(=:–-]")


def _is_scale(grade: re.Match[str], names: Iterable[str], scale: tuple[int, int]) -> bool:
    """Whether the number only begins a scale or a list of options, as in "1 (poor) to 5 (best)" or "1 - poor, 5 -
    best", or is a grade on another scale, as in "4 (out of 10)"."""
    following = grade.string[grade.end() : grade.end() + 200].casefold()
    following = following[: min((following.find(name) for name in names if name in following), default=None)]
    line = following.partition("\n")[0]
    stated = _RANGE.search(line) if line.lstrip().startswith("(") else None
    if _ALTERNATIVE.match(line) or (stated and (stated["top"] or stated["end"]) != str(scale[1])):
        return True
    number = float(grade["number"])
    if grade["top"] or number not in scale:
        return False
    other_end = scale[0] if number == scale[1] else scale[1]
    labelled = re.findall(
        r"(?<![\w.])([0-9]+(?:\.0)?)\s*(?:[(=:–—-]|(?:is|for|means|being|if)\b)", _RANGE.sub("", line)
    )
    return other_end in map(float, labelled) or (
        bool(line.strip()) and other_end in map(float, _LEGEND.findall(following))
    )
