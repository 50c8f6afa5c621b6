"""Free writing: obvious defects in an answer, detected by rules and without a judge.

Short prompts of our own (free_writing.yaml): stories, letters, lists, recipes, tables, poems, plans, a fifth of them in
other languages or asking for one. No shots, chat template, greedy, at most 256 tokens after any reasoning. The
primary metric `whole` is the share of answers with none of these defects; each defect's share is reported too (lower is
better):

    loops       the same line, sentence or phrase again and again, or a syllable
    length      far shorter than requested, or too long when something short was requested
    format      no list, table, JSON, verse, headings or paragraphs where the prompt wants them; or a function call,
                a query, a label or the like, which no prompt wants
    language    not the requested language, according to py3langid; or in no language
    subject     none of the words that an answer on the prompt's subject has
    stock       much the same as the answers to three other prompts or more

Every prompt carries its own bounds, so a checkpoint can be scored on its own; a comparison pairs the items and shows
what the base did better. Truncation at the token limit is not a defect: the requested text barely fits, so half of it
is enough. The rules do not see whether a text is true, or good.
"""

import json
import math
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, get_args

import yaml

from evals.benchmarks._tasks import Task, item, written
from evals.skills.task_forms import find_task_form
from evals.skills.wording import StockReply, is_gibberish, loops, mark_stock_replies, mentions, without_echo
from refinery.checks import calls
from refinery.ops.language_filter import Params, recognise
from refinery.spec.sections import EvaluateSpec
from refinery.text.markdown import ListStyle, find_list_marks, strip_list_marks, strip_markdown
from refinery.text.words import count

PROMPTS = Path(__file__).with_suffix(".yaml")
VERSION = 4
MAX_TOKENS = 256
DEFECTS = ("loops", "length", "format", "language", "subject", "stock")
SPOKEN = ("en", "es", "fr", "de", "it", "pt", "ru", "zh", "hi", "mr")
"""The languages that an answer may be in."""
STOCK_FILTER = [{"name": "none", "filter": [{"function": "custom", "filter_fn": mark_stock_replies}]}]


def task(name: str, *, settings: EvaluateSpec, **_: Any) -> Task:
    prompts = read_prompts()
    items = [item([{"role": "user", "content": each["ask"]}], "", wants=json.dumps(each)) for each in prompts]
    found = written(name, items, score, ("whole", *DEFECTS), settings, metadata={"version": VERSION})
    found["generation_kwargs"]["max_gen_toks"] = MAX_TOKENS
    for metric in found["metric_list"]:
        metric["higher_is_better"] = metric["metric"] not in DEFECTS
    return found | {"filter_list": STOCK_FILTER, "reasoning": "allowed"}


def read_prompts() -> list[dict[str, Any]]:
    return yaml.safe_load(PROMPTS.read_text("utf-8"))


def score(asked: Mapping[str, Any], text: str) -> dict[str, float]:
    found = defects(json.loads(asked["wants"]), text)
    return {"whole": float(not found)} | {name: float(name in found) for name in DEFECTS}


def defects(wants: Mapping[str, Any], text: str) -> list[str]:
    """Return the DEFECTS that an answer has, given the prompt's requirements."""
    is_stock = isinstance(text, StockReply)
    marked = without_echo(text, wants["ask"]) if "ask" in wants else text
    text = strip_markdown(marked)
    has_layout = _formatted(text, wants) or ("headings" in wants and _formatted(marked, wants))
    has_other_form = "keys" not in wants and bool(find_task_form(text) or calls.read(text))
    found = {
        "loops": loops(text),
        "length": not wants.get("words", 1) <= count(strip_list_marks(text)) <= wants.get("most", math.inf),
        "format": not has_layout or has_other_form,
        "language": recognise_language(text) not in (None, wants.get("language", "en")) or is_gibberish(text),
        "subject": "about" in wants and not mentions(text, wants["about"]),
        "stock": is_stock,
    }
    return [name for name in DEFECTS if found[name]]


def recognise_language(text: str) -> str | None:
    """Return one of SPOKEN, or None if it is uncertain."""
    return recognise(text, _languages())[0]


@cache
def _languages() -> Params:
    """Built lazily, because py3langid loads its model here. Very short or mixed-language text counts as uncertain, not
    as a defect."""
    return Params(languages=SPOKEN, among=SPOKEN, min_letters=12, min_confidence=0.9)


# ---- formats

_TITLE = re.compile(r"\s*#+\s*\S|\s*\*\*|\W*\w[^.!?:|]{1,60}(?::|\W*$)")
"""A prompt that asks for headings does not ask for Markdown's."""
LINES: dict[str, Callable[[str], Any]] = {
    "items": lambda line: find_list_marks(line, get_args(ListStyle)),
    "lines": bool,
    "rows": re.compile(r"\|[^|\n]*\w|\t\s*\w|<tr").search,
    "paragraphs": lambda line: count(line) >= 10,
    "headings": lambda line: _TITLE.match(strip_list_marks(line)),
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
