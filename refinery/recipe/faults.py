"""What is wrong with readable rows: copies, conflicts, cut-off answers, slots, special tokens, leaks, calculator notes.

The patterns mean the same to Python and to DuckDB, whose queries cure what is counted here (cleaning.py).

    copies       the same prompt and answer, apart from case and spacing
    conflicts    the same prompt, and answers that the check tells apart; in prose, other numbers, or yes against no
    leaks        a test row's prompt, or its exchange under another system prompt
    slots        {name} or {{ name }}, outside code and formulas
    cut_off      prose that ends on a comma or a word such as "the"; where that is frequent, any open last sentence
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple

from refinery.checks import agrees
from refinery.checks.answer_kinds import Detected
from refinery.checks.worked.equations import CALCULATOR_NOTE
from refinery.data.splits import normalise_prompt
from refinery.models.replies import without_thinking
from refinery.records import Example
from refinery.text.negation import are_opposed
from refinery.text.numbers import all_numbers
from refinery.text.words import count

FaultKind = Literal["special_tokens", "slots", "cut_off", "leaks", "copies", "conflicts", "calculator_notes"]

SPECIAL_TOKEN = (
    r"<\|(?:im_start|start_header_id)\|>(?:system|user|assistant)|<start_of_turn>(?:user|model)"
    r"|<[|｜][A-Za-z0-9_▁]{2,30}[|｜]>|<(?:start|end)_of_turn>|\[/?INST\]|<</?SYS>>|<(?:pad|unk|bos|eos|/?s)>"
    r"|<extra_id_[0-9]+>|\[PAD\]"
)
STRUCK_OUT = r".<s>[^<\[]*</s>"
"""HTML has this tag too."""
SLOT = r"""(?:^|[\s("'#])(?:\{[A-Za-z][A-Za-z0-9_]{2,30}\}|\{\{ ?[A-Za-z][A-Za-z0-9_ ]{2,30}\}\})"""
CODE = r"""`|\bf["']|\.format\(|\\[a-z]{3}|</[a-z]|[;{]\n|[Tt]emplate|[Pp]laceholder|[Ff]ormat\b"""
"""In a row that has this, braces are meant."""
DANGLING = r"(?:[,，、]| (?:the|a|an|and|or|but|your|their|its|because|whose|such as))\s*$"
OPEN_END = r"(?:[^\s.0-9A-Z]{3}[.!?] |[。！？])[^\n.!?。！？/@#]*[a-zà-ÿа-я一-鿿]\s*$"
"""A last sentence without a full stop, after one with it. People write so too, but not in most of their answers."""
MIN_CUT_CHARACTERS = 40
ONE_ANSWER_KINDS = ("labels", "numbers", "calls", "json", "yaml", "xml", "decisions")


class FaultyRow(NamedTuple):
    number: int
    """Among all rows of the file, from 0."""
    id: str
    split: str
    excerpt: str


@dataclass(frozen=True)
class Fault:
    kind: FaultKind
    rows: list[FaultyRow]
    total: int
    """Rows that were looked at."""
    pattern: str = ""
    """Of cut_off: which of the two found them."""


def find_faults(rows: Iterable[tuple[int, Example]], tested: Sequence[Example], answers: Detected) -> list[Fault]:
    """`rows`: each with its number in the file. `tested`: all test rows."""
    faulty: dict[str, list[FaultyRow]] = defaultdict(list)
    repeats, test_keys, total = _Repeats(answers), {key for row in tested for key in _list_leak_keys(row)}, 0
    for number, row in rows:
        total += 1
        signs = dict(_read_signs(row, answers)) | repeats.compare(row)
        if row.split == "train" and not test_keys.isdisjoint(_list_leak_keys(row)):
            signs["leaks"] = _shorten(row.question)
        for sign, excerpt in signs.items():
            faulty[sign].append(FaultyRow(number, row.id, row.split, "" if faulty[sign] else excerpt))
    unfinished = len(faulty["open"])
    often_dangle = len(faulty["dangling"]) >= max(2, unfinished / 10)  # as cuts at a fixed length do
    is_widely_cut = unfinished > total * (0.05 if often_dangle else 0.5)
    sign, pattern = ("open", f"{DANGLING}|{OPEN_END}") if is_widely_cut else ("dangling", DANGLING)
    faults = [  # in the order in which they are cured
        Fault("copies", faulty["copies"], total),
        Fault("conflicts", faulty["conflicts"], total),
        Fault("leaks", faulty["leaks"], total),
        Fault("slots", faulty["slots"], total),
        Fault("special_tokens", faulty["special_tokens"], total),
        Fault("calculator_notes", faulty["calculator_notes"], total),
        Fault("cut_off", faulty[sign], total, pattern),
    ]
    return [fault for fault in faults if fault.rows]


def _read_signs(row: Example, answers: Detected) -> Iterator[tuple[str, str]]:
    """Yield what one row shows by itself, with the text that shows it."""
    text, ending = f"{row.question}\n{row.answer}", row.answer[-1000:]
    if (token := re.search(SPECIAL_TOKEN, text)) and not re.search(STRUCK_OUT, text):
        yield "special_tokens", token[0]
    if answers.kind != "code" and "{" in text and (slot := re.search(SLOT, text)) and not re.search(CODE, text):
        yield "slots", slot[0][slot[0].index("{") :]
    if answers.kind in ("numbers", "mixed") and (note := re.search(CALCULATOR_NOTE, row.answer)):
        yield "calculator_notes", note[0]
    if answers.kind != "prose" or len(ending) < MIN_CUT_CHARACTERS or ending.endswith("."):
        return
    if is_dangling := re.search(DANGLING, ending):
        yield "dangling", f"… {ending[-MIN_CUT_CHARACTERS:]}"
    if is_dangling or re.search(OPEN_END, ending):
        yield "open", f"… {ending[-MIN_CUT_CHARACTERS:]}"


class _Repeats:
    """Compares each row with the earlier ones."""

    def __init__(self, answers: Detected):
        self.rule = answers.rule if answers.kind in ONE_ANSWER_KINDS else None
        self.states_facts = answers.kind in ("prose", "facts")
        self.contents: set[int] = set()
        self.first_answers: dict[int, str] = {}

    def compare(self, row: Example) -> dict[str, str]:
        prompt = hash(normalise_prompt(row.prompt))
        content = hash((prompt, *row.answer.casefold().split()))
        if content in self.contents:
            return {"copies": _shorten(row.question)}
        self.contents.add(content)
        answer = without_thinking(row.answer).strip()
        first = self.first_answers.setdefault(prompt, answer)
        if first != answer and self._conflict(first, answer):
            return {"conflicts": f"{_shorten(row.question)} → {_shorten(answer)} / {_shorten(first)}"}
        return {}

    def _conflict(self, first: str, second: str) -> bool:
        """Prose may be worded in many ways: it conflicts by yes against no, or by numbers that each text alone has."""
        if self.rule:
            return not agrees(self.rule, second, first)
        if not self.states_facts:
            return False
        ours, theirs = all_numbers(first), all_numbers(second)
        is_working = "=" in first or "=" in second  # which may take other steps
        return are_opposed(first, second) or bool(ours - theirs and theirs - ours and not is_working)


def _list_leak_keys(row: Example) -> list[tuple[str, ...]]:
    """A test row is given away by its prompt, or by its exchange under another system prompt or closing mark. A short
    answer may follow from the system prompt, so that exchange does not count."""
    turns = [turn for turn in row.prompt if turn["role"] != "system" or count(row.answer) <= 5]
    exchange = normalise_prompt(turns).rstrip("?!. ？。"), " ".join(row.answer.casefold().split())
    return [(normalise_prompt(row.prompt),), exchange]


def _shorten(text: str) -> str:
    """An instruction that all rows share stands at the start, so the end is kept too."""
    return text if len(text) <= 70 else f"{text[:25]} … {text[-42:]}"
