"""Models evaluated by another tool and added by `refinery import`, compared with the base if they were measured
alike."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from evals.compare.items import BASE, arm
from refinery.store.store import Row
from reports import numbers
from reports.blocks import Block, Bullets, Cells, Heading, Mono, Paragraph, Table, Text
from reports.data import ReportData, benchmarks, is_primary

if TYPE_CHECKING:
    from evals.compare.pairs import Compared

LEAD = (
    "These scores were made by another tool and imported. A difference to the base is shown only where both were "
    "measured alike, item by item; all others are listed below with the reason."
)
NOTE = "Change: the imported model minus the base, on the same items; brackets hold 95% intervals."


def render(data: ReportData) -> list[Block]:
    if data.spec.evaluate is None:
        return []
    from evals.foreign.log import ROLE

    brought: dict[str, list[Row]] = {}
    for row in data.store.checkpoints():
        if row["role"] == ROLE and row["status"] == "complete":
            brought.setdefault(row["name"], []).append(row)
    rows: list[Cells] = []
    remarks: list[Text] = []
    for name, runs in brought.items():
        compared = _compared(data, name, runs)
        lines = {line.name: line for line in compared.lines} if compared else {}
        scores = _scores(data, runs)
        for benchmark, values in scores.items():
            line = lines.get(benchmark)
            rows.append(
                {
                    "Imported model": Mono(name),
                    "Benchmark": Mono(benchmark),
                    "Score": numbers.percent(line.second if line else sum(values) / len(values)),
                    "Base": numbers.percent(line.first) if line else "",
                    "Change, points": numbers.points_interval(line.difference) if line else "not compared",
                    "n": numbers.count(line.n) if line else "",
                }
            )
        remarks += _remarks(name, compared, scores)
    table = Table.of(rows, note=NOTE, words=["Benchmark"])
    blocks: list[Block] = [Heading("Imported models"), Paragraph(LEAD), table, *([Bullets(remarks)] if remarks else [])]
    return blocks if brought else []


def _compared(data: ReportData, name: str, runs: list[Row]) -> Compared | None:
    from evals.compare.pairs import compare

    if data.base is None:
        return None
    return compare(arm(data.store, BASE, [data.base]), arm(data.store, name, runs), benchmarks(data.spec))


def _scores(data: ReportData, runs: list[Row]) -> dict[str, list[float]]:
    """Benchmark to its primary score in each run, benchmarks of the spec first."""
    found: dict[str, list[float]] = {}
    for row in runs:
        newest = {score.benchmark: score for score in data.store.scores(row["fingerprint"]) if is_primary(score)}
        for benchmark, score in newest.items():
            found.setdefault(benchmark, []).append(score.value)
    first = [name for name in benchmarks(data.spec) if name in found]
    return {name: found[name] for name in (*first, *sorted(set(found) - set(first)))}


def _remarks(name: str, compared: Compared | None, scores: Iterable[str]) -> list[Text]:
    """Return why a benchmark is not compared, and the caveats on those that are."""
    if compared is None:
        return [(Mono(name), ": the base has no scores here")]
    said = {each: compared.refused[each] for each in scores if each in compared.refused}
    said |= {line.name: f"compared, but {'; '.join(line.warnings)}" for line in compared.lines if line.warnings}
    return [(Mono(name), " ", Mono(each), f": {words}") for each, words in said.items()]
