"""Each trained method as a set of settings, so that a report can detect sweeps and factorial designs."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from evals.compare.items import Panel
from evals.compare.results import Compared
from refinery.records import SOURCE
from reports import numbers
from reports.data import ReportData, behind, called, leaves, origin

IGNORED = ("save_every", "report_to", "probe_every", "probe_prompts", "probe_rows", "micro_batch_size")
"""Parameters that do not affect the weights."""

ABSENT = "–"
"""The value of a key that a method does not have."""


@dataclass(frozen=True)
class Cell:
    """One method of one spec, with everything that affected its weights except the seed."""

    name: str
    """The method's name, prefixed with the spec's if several specs are shown."""
    method: str
    spec: str
    series: int
    settings: Mapping[str, Any]
    """Maps setting to value: method, data and every training parameter; with several specs also model, source and the
    parameters of the steps that produce the data. Nested parameters use dotted paths."""
    result: Compared | None
    panels: Sequence[Panel]

    def value(self, key: str) -> Any:
        return self.settings.get(key, ABSENT)


def cells(reports: Sequence[ReportData]) -> list[Cell]:
    """Every trained method of every spec, in their order."""
    several = len(reports) > 1
    found: list[Cell] = []
    for data in reports:
        if data.spec.train is None or data.spec.train.stages:
            continue
        for name, rows in data.trained.items():
            settings = _settings(data, name, rows[0]["params"], several)
            result = data.comparison.methods.get(name) if data.comparison else None
            label = f"{called(data, reports)}/{name}" if several else name
            series = len(found) if several else data.series(name)
            found.append(Cell(label, name, data.label, series, settings, result, data.panels))
    return found


def _settings(data: ReportData, name: str, params: Mapping[str, Any], several: bool) -> dict[str, Any]:
    assert data.spec.train is not None
    described = data.spec.train.methods[name]
    source = described.data or data.spec.train.data or SOURCE
    found: dict[str, Any] = {"method": described.method, "data": source}
    if several:
        found |= {"model": data.spec.model, "source": origin(data.spec)}
        for step in sorted(behind(data.spec, source)):
            found |= _flat(data.spec.graph[step].params.model_dump(), step)
    left_out = (*IGNORED, *data.spec.train.tune)
    return found | _flat({key: value for key, value in params.items() if key not in left_out})


def _flat(params: Mapping[str, Any], path: str = "") -> dict[str, Any]:
    """Flatten nested parameters to dotted paths; a list stays one value."""
    found = leaves(params, path, into=dict)
    return {at: tuple(map(str, value)) if isinstance(value, list | tuple | set) else value for at, value in found}


def shown(value: Any) -> str:
    """Format a setting as a chart or table label. A long text keeps its end, which is where prompts differ."""
    if isinstance(value, tuple):
        text = ", ".join(value) or "none"
    elif isinstance(value, bool) or value is None or isinstance(value, int | float):
        text = numbers.plain_number(value)
    else:
        text = " ".join(str(value).split())
    return text if len(text) <= 40 else f"…{text[-39:]}"


def numeric(values: Sequence[Any]) -> bool:
    return all(isinstance(value, int | float) and not isinstance(value, bool) for value in values)
