"""How often and how long the base and each method reason before they answer."""

from reports import numbers
from reports.blocks import Block, Cells, Heading, Paragraph, Table, Text
from reports.data import ReportData, benchmarks
from reports.sections.answers import _rows, _Shown

METRICS = {"reasoned": "Answers with reasoning", "reasoning_tokens": "Reasoning tokens"}

_LEAD = (
    "Fine-tuning on answers without reasoning can teach a thinking model to skip it, on every kind of question. If a "
    "method reasons less than the base, train on rows that include reasoning, or lower the learning rate."
)
_NOTE = (
    "An empty think block does not count. Reasoning tokens: the mean over the answers that have reasoning, counted up "
    "to the length limit. Brackets hold 95% intervals, parentheses the lowest and highest of several training runs."
)


def render(data: ReportData) -> list[Block]:
    measured = [row for benchmark in benchmarks(data.spec) for row in _rows(data, benchmark, METRICS)]
    if not any(values["reasoned"].value for *_, values in measured):
        return []
    rows: list[Cells] = [
        {
            "Benchmark and model": name,
            "Score": score,
            METRICS["reasoned"]: _format_share(values["reasoned"]),
            METRICS["reasoning_tokens"]: _format_length(values.get("reasoning_tokens")),
        }
        for name, score, values in measured
    ]
    return [Heading("Thinking"), Paragraph(_LEAD), Table.of(rows, note=_NOTE)]


def _format_share(share: _Shown) -> Text:
    if not share.several:
        return numbers.score_interval(share)
    mean, low, high = map(numbers.percent, share[:3])
    return mean if low == high else f"{mean} ({low} to {high})"


def _format_length(length: _Shown | None) -> Text:
    if length is None:
        return "n/a"
    if length.several:
        return f"{length.value:,.0f} ({length.low:,.0f} to {length.high:,.0f})"
    return f"{length.value:,.0f}" + (f" [{length.low:,.0f}, {length.high:,.0f}]" if length.high >= length.low else "")
