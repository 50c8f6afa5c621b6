"""The facts that the delivered model did not learn, and what it says where the rows have no answer."""

from collections.abc import Sequence

from reports import numbers
from reports.blocks import Block, Cells, Heading, Mono, Paragraph, Table, abridge
from reports.data import ReportData
from reports.gather.answers import Answer, find_score, read_all_answers
from reports.gather.models import read_choice

LISTED, SHOWN = 100, 300
"""Answers to a benchmark, and characters of each."""
ASKED = {"recall": "asked as in the rows", "reworded": "asked in other words"}


def render(data: ReportData) -> list[Block]:
    choice, evaluate = read_choice(data.store, data.spec), data.spec.evaluate
    if evaluate is None:
        return []
    blocks: list[Block] = []
    for name, own in evaluate.own.items():
        if choice and own.check == "admits":
            blocks += _list_unanswered(choice.method, read_all_answers(data, choice.method, name))
        elif choice and name in evaluate.domain and (own.check == "key_facts" or name in ASKED):
            blocks += _list_missed(choice.method, name, read_all_answers(data, choice.method, name))
    if data.removing:
        blocks = [block for block in blocks if not isinstance(block, Table)]  # they quote the rows
    return [*([Heading("Facts"), *blocks] if blocks else []), *_tabulate_others(data, evaluate.other)]


def _list_missed(method: str, benchmark: str, answers: Sequence[Answer]) -> list[Block]:
    missed, asked = [each for each in answers if each.value < 1], ASKED.get(benchmark, f"of {benchmark}")
    rows: list[Cells] = [
        {"Question": _cut(each.question), "The rows say": _cut(each.reference), "It says": _cut(each.text)}
        for each in missed[:LISTED]
    ]
    note = f"The first {LISTED}; `refinery view` has all." if len(missed) > LISTED else ""
    lead = Paragraph(f"{method} misses {len(missed):,} of {len(answers):,} facts {asked}.")
    table = [Table.of(rows, note=note, name=f"missed_{benchmark}", words=list(rows[0]))] if rows else []
    return [lead, *table] if answers else []


def _list_unanswered(method: str, answers: Sequence[Answer]) -> list[Block]:
    admitted = sum(each.value >= 1 for each in answers)
    rows: list[Cells] = [{"Question": _cut(each.question), "It says": _cut(each.text)} for each in answers[:LISTED]]
    lead = f"{method} admits that it does not know on {admitted:,} of {len(answers):,} such questions."
    heading = Heading("Questions that the rows do not answer", 3)
    return [heading, Paragraph(lead), Table.of(rows, name="unanswered", words=["It says"])] if answers else []


def _tabulate_others(data: ReportData, benchmarks: Sequence[str]) -> list[Block]:
    rows: list[Cells] = [
        {
            "Benchmark and model": [Mono(name), " ", Mono(arm)],
            "Metric": score.metric,
            "Score": numbers.decimal_interval(score.value, score.low, score.high),
            "n": numbers.count(score.n),
        }
        for name in benchmarks
        for arm in data.arms
        if (score := find_score(data, arm, name))
    ]
    note = "The first seed, with 95% intervals. These belong to no mean and no verdict."
    return [Heading("Other scores"), Table.of(rows, note=note, words=["Metric"])] if rows else []


def _cut(text: str) -> str:
    return abridge(" ".join(text.split()), SHOWN) or "(nothing)"
