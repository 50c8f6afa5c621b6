"""Answers in JSON, field by field: which field makes an answer wrong."""

from collections import Counter

from refinery.checks.structures import compare_fields
from refinery.diagnostics import wilson
from refinery.models.replies import without_thinking
from reports.blocks import Block, Cells, Heading, Mono, Table
from reports.data import ReportData
from reports.gather.answers import read_all_answers

LISTED = 40
_NOTE = (
    "Right answers among those whose reference has the field, with 95% intervals; the first seed. An answer that is "
    "not JSON has no field right. A field of free text may have any text."
)


def render(data: ReportData) -> list[Block]:
    if (evaluate := data.spec.evaluate) is None:
        return []
    checks = {"heldout": evaluate.check} | {name: own.check for name, own in evaluate.own.items()}
    names = [name for name in evaluate.domain if checks.get(name) in ("json", "json_fields")]
    tables = [table for name in names if (table := _tabulate_fields(data, name))]
    return [Heading("Fields"), *tables] if tables else []


def _tabulate_fields(data: ReportData, benchmark: str) -> Table | None:
    totals, right = Counter[str](), dict[str, Counter[str]]()
    for arm in data.arms:
        if answers := read_all_answers(data, arm, benchmark):
            totals = Counter(field for each in answers for field in compare_fields("", each.reference))
            results = (compare_fields(without_thinking(each.text), each.reference) for each in answers)
            right[arm] = Counter(field for each in results for field, is_right in each.items() if is_right)
    rows: list[Cells] = [
        {
            "Field": Mono(field or "(empty)"),
            "n": f"{n:,}",
            **{arm: _format_share(right[arm][field], n) for arm in right},
        }
        for field, n in totals.most_common(LISTED)
    ]
    left_out = f" The {len(totals) - LISTED:,} rarest fields are not shown." * (len(totals) > LISTED)
    return Table.of(rows, benchmark, _NOTE + left_out, f"fields_{benchmark}") if rows else None


def _format_share(right: int, total: int) -> str:
    low, high = wilson(right, total)
    return f"{right / total:.0%} [{100 * low:.0f}, {100 * high:.0f}]"
