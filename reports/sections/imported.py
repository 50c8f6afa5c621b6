"""Models evaluated by another tool and added by `refinery import`, compared with the base if they were measured
alike."""

from __future__ import annotations

from collections.abc import Iterable
from statistics import fmean
from typing import TYPE_CHECKING

from evals.compare.items import BASE, arm
from evals.compare.metrics import find_unit
from refinery.records import Score
from refinery.store.store import Row
from reports import numbers
from reports.blocks import Block, Bullets, Cells, Heading, Mono, Paragraph, Table, Text
from reports.data import ReportData, benchmarks, is_primary

if TYPE_CHECKING:
    from evals.compare.results import Compared, Line

LEAD = (
    "These scores were made by another tool and imported. A difference to the base is shown only where both were "
    "measured alike; all others are listed below with the reason."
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
        for benchmark in (*scores, *(line.name for line in lines.values() if line.beside)):
            line, own = lines.get(benchmark), scores.get(benchmark, [])
            unit = line.unit if line else find_unit(benchmark, own[0].metric)
            write = numbers.percent if unit == "pp" else numbers.decimal
            rows.append(
                {
                    "Imported model": Mono(name),
                    "Benchmark": Mono(benchmark),
                    "Score": write(line.second if line else fmean(score.value for score in own)),
                    "Base": write(line.first) if line else "",
                    "Change, points": _format_change(line) if line else "not compared",
                    "n": numbers.count(line.n) if line else "",
                }
            )
        remarks += _remarks(name, compared, scores)
    table = Table.of(rows, note=NOTE, words=["Benchmark"])
    blocks: list[Block] = [Heading("Imported models"), Paragraph(LEAD), table, *([Bullets(remarks)] if remarks else [])]
    return blocks if brought else []


def _format_change(line: Line) -> str:
    if line.unit == "pp":
        return numbers.points_interval(line.difference)
    return f"{numbers.units_interval(line.difference)} in {line.unit or line.metric}"


def _compared(data: ReportData, name: str, runs: list[Row]) -> Compared | None:
    from evals.compare.pairs import compare

    if data.base is None:
        return None
    return compare(
        arm(data.store, BASE, [data.base]),
        arm(data.store, f"imported {name}" if name == BASE else name, runs),
        benchmarks(data.spec),
    )


def _scores(data: ReportData, runs: list[Row]) -> dict[str, list[Score]]:
    """Benchmark to its primary score in each run, benchmarks of the spec first."""
    found: dict[str, list[Score]] = {}
    for row in runs:
        newest = {score.benchmark: score for score in data.store.scores(row["fingerprint"]) if is_primary(score)}
        for benchmark, score in newest.items():
            found.setdefault(benchmark, []).append(score)
    first = [name for name in benchmarks(data.spec) if name in found]
    return {name: found[name] for name in (*first, *sorted(set(found) - set(first)))}


def _remarks(name: str, compared: Compared | None, scores: Iterable[str]) -> list[Text]:
    """Return why a benchmark is not compared, and the caveats on those that are."""
    if compared is None:
        return [(Mono(name), ": the base has no scores here")]
    said = {each: compared.refused[each] for each in scores if each in compared.refused}
    said |= {line.name: f"compared, but {'; '.join(line.warnings)}" for line in compared.lines if line.warnings}
    return [(Mono(name), " ", Mono(each), f": {words}") for each, words in said.items()]
