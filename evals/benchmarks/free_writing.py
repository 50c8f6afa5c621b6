"""Free writing: obvious defects in an answer, detected by rules and without a judge.

Short prompts of our own (free_writing.yaml): stories, letters, lists, recipes, tables, poems, plans, a fifth of them in
other languages or asking for one. No shots, chat template, greedy, at most 256 tokens. The primary metric `whole` is
the share of answers with none of these defects; each defect's share is reported too (lower is better):

    loops       the same line, sentence or phrase again and again, or a syllable
    length      far shorter than requested, or too long when something short was requested
    format      no list, table, JSON, verse, headings or paragraphs where the prompt wants them; or a function call,
                which no prompt wants
    language    not the requested language, according to py3langid

Every prompt carries its own bounds, so a checkpoint can be scored on its own; a comparison pairs the items and shows
what the base did better. Truncation at the token limit is not a defect: the requested text barely fits, so half of it
is enough.
"""

import json
import math
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import yaml

from evals.benchmarks._tasks import Task, item, written
from refinery.checks import calls, words
from refinery.checks.words import count, repeated
from refinery.errors import UserError
from refinery.ops.language_filter import Params, recognise
from refinery.spec.sections import EvaluateSpec
from refinery.versions import install_command

PROMPTS = Path(__file__).with_suffix(".yaml")
VERSION = 1
MAX_TOKENS = 256
DEFECTS = ("loops", "length", "format", "language")
SPOKEN = ("en", "es", "fr", "de", "it", "pt", "ru", "zh", "hi", "mr")
"""The languages that an answer may be in."""


def task(name: str, *, settings: EvaluateSpec, **_: Any) -> Task:
    if find_spec("py3langid") is None:
        raise UserError(f"benchmark {name} needs py3langid: {install_command('eval')}")
    prompts = yaml.safe_load(PROMPTS.read_text("utf-8"))
    items = [item([{"role": "user", "content": each["ask"]}], "", wants=json.dumps(each)) for each in prompts]
    found = written(name, items, score, ("whole", *DEFECTS), settings, metadata={"version": VERSION})
    found["generation_kwargs"]["max_gen_toks"] = MAX_TOKENS
    for metric in found["metric_list"]:
        metric["higher_is_better"] = metric["metric"] not in DEFECTS
    return found


def score(asked: Mapping[str, Any], text: str) -> dict[str, float]:
    found = defects(json.loads(asked["wants"]), text)
    return {"whole": float(not found)} | {name: float(name in found) for name in DEFECTS}


def defects(wants: Mapping[str, Any], text: str) -> list[str]:
    """Return the DEFECTS that an answer has, given the prompt's requirements."""
    text = "" if text.strip() == wants.get("ask") else text  # echoing the prompt is no answer
    found = {
        "loops": loops(text),
        "length": not wants.get("words", 1) <= count(text) <= wants.get("most", math.inf),
        "format": not _formatted(text, wants) or ("keys" not in wants and calls.read(text) is not None),
        "language": recognise(text, _languages())[0] not in (None, wants.get("language", "en")),
    }
    return [name for name in DEFECTS if found[name]]


@cache
def _languages() -> Params:
    """Built lazily, because py3langid loads its model here. Very short or mixed-language text counts as uncertain, not
    as a defect."""
    return Params(languages=SPOKEN, among=SPOKEN, min_letters=12, min_confidence=0.9)


# ---- loops

_SYLLABLES = re.compile(r"(\S{1,12}?)\1{7,}")


def loops(text: str) -> bool:
    """Whether the text loops: a phrase occurs three or more times in a row with at least 12 repeated words, a line four
    times in a row, a syllable eight times in a row, or over 30% of the 4-grams are repeats. A recurring chorus stays
    below this."""
    lines = [said for line in text.splitlines() if (said := _said(line))]
    said = _said(text)
    return (
        _in_a_row(lines, 1) >= 3
        or any(_in_a_row(said, size) >= max(2 * size, 12) for size in range(1, len(said) // 3 + 1))
        or any(re.search(r"[^\W\d_]", found[1]) for found in _SYLLABLES.finditer(text))
        or repeated(said, 4) > 0.3
    )


def _said(text: str) -> list[str]:
    return [word for word in words(text) if not word.isdecimal()]


def _in_a_row(said: Sequence[Any], size: int) -> int:
    """The longest run of words, or lines, that each equal the one `size` places before."""
    longest = run = 0
    for before, word in zip(said, said[size:], strict=False):
        run = run + 1 if word == before else 0
        longest = max(longest, run)
    return longest


# ---- formats

LINES: dict[str, Callable[[str], Any]] = {
    "items": re.compile(r"\s*(?:[-*+•‣·–]|\(?\d{1,2}[.):]|\(?[a-z][.)])\s*\S").match,
    "lines": bool,
    "rows": re.compile(r"\|[^|\n]*\w|\t\s*\w|<tr").search,
    "paragraphs": lambda line: count(line) >= 10,
    "headings": re.compile(r"\s*#+\s*\S|\s*\*\*|\W*(?:\d+[.)]\W*)?\w[^.!?:|]{1,60}(?::|\W*$)").match,
}
"""Layout elements that a prompt may require a minimum count of, each with a test on a line of text."""


def _formatted(text: str, wants: Mapping[str, Any]) -> bool:
    lines = [line for line in text.splitlines() if re.search(r"\w", line)]
    counts = all(sum(bool(LINES[form](line)) for line in lines) >= wants[form] for form in LINES if form in wants)
    return counts and ("keys" not in wants or _object(text, wants["keys"]))


def _object(text: str, keys: Sequence[str]) -> bool:
    """Is there a JSON object with these keys, alone or inside other text?"""
    for start in re.finditer(r"\{", text):
        with suppress(ValueError, RecursionError):
            value, _ = json.JSONDecoder().raw_decode(text, start.start())
            if {key.casefold() for key in value} >= {key.casefold() for key in keys}:
                return True
    return False
