"""Reports on stores: written as files, and shown as a page in a notebook."""

import csv
from collections.abc import Sequence
from dataclasses import dataclass, field
from html import escape
from pathlib import Path
from typing import Any

from refinery.errors import UserError, check_known
from refinery.files.outputs import replacing
from refinery.pipeline.context import RunContext
from refinery.pipeline.diagnose import diagnose_steps
from refinery.pipeline.progress import Progress
from refinery.pipeline.stored_spec import spec_of
from refinery.pipeline.tracking import track_results
from refinery.spec.load import resolve_spec
from refinery.spec.spec import Spec, shown
from refinery.store.store import Row, Store
from reports.data import ReportData, benchmarks
from reports.formats.tables import guarded
from reports.gather.models import read_choice
from reports.gather.rows import gather
from reports.report import FORMATS, compose, refuse_foreign_files, uncompared, write, write_document

SHORT = {"md": "markdown", "tex": "latex"}
MATRIX = "matrix.csv"
"""The file with every score of a matrix, written beside the store."""


@dataclass(frozen=True)
class Report:
    """A written report. A notebook shows its page; `print` lists its files."""

    files: list[tuple[str, Path]]
    """(format, file), for each that was written."""
    data: list[ReportData]
    """The report's data; with a matrix, one entry per point."""
    missing: list[str] = field(default_factory=list)
    """A line for each spec or point that has not run."""

    def __str__(self) -> str:
        return "\n".join(f"{kind}: {path}" for kind, path in self.files)

    def _repr_html_(self) -> str:
        pages = [path.read_text("utf-8") for kind, path in self.files if kind == "html"]
        frame = '<iframe srcdoc="{}" title="report" style="width: 100%; height: 40em; border: 0"></iframe>'
        return "".join(frame.format(escape(page)) for page in pages) or f"<pre>{escape(str(self))}</pre>"


def report(
    specs: Spec | Path | str | Sequence[Spec | Path | str],
    out: Path | str | None = None,
    formats: Sequence[str] = (),
    *,
    long: bool = False,
    measuring: Progress | None = None,
) -> Report:
    """Write a report on the stores of one or several specs into the folder `out` (default: beside the first store), in
    the given formats (default: all). Calls no model and trains nothing; works during a run. `long`: the Markdown has
    every section, not only the first page. See `gathered` for `measuring`."""
    given: Sequence[Any] = specs if isinstance(specs, Sequence) and not isinstance(specs, str) else [specs]
    several = [spec_of(Path(each)) if isinstance(each, str | Path) else resolve_spec(each) for each in given]
    kinds = known_formats(formats)
    if out:
        refuse_foreign_files(Path(out), kinds)
    found, missing = gathered(several, measuring)
    folder = several[0].store_path.parent
    if len(several) > 1:
        folder = folder.parent / f"report-{'-'.join(dict.fromkeys(spec.name for spec in several))}"[:100]
    files = write_document(compose(found), Path(out or folder), kinds, long=long)
    return Report(list(files.items()), found, missing)


def known_formats(asked: Sequence[str]) -> list[str]:
    """Return the requested formats, or all if none is requested. Raises UserError for an unknown format."""
    for each in asked:
        check_known("format", SHORT.get(each, each), FORMATS)
    return list(dict.fromkeys(SHORT.get(each, each) for each in asked)) or list(FORMATS)


def gathered(specs: Sequence[Spec], measuring: Progress | None = None) -> tuple[list[ReportData], list[str]]:
    """The data of every point that has run, and a line for each that has not. Raises UserError if none has. With
    `measuring`, missing diagnostics are measured first."""
    found, missing = [], []
    for spec in specs:
        store = Store(spec.store_path, read_only=measuring is None)
        for point in spec.points:
            if measuring:
                with measuring.during("report"):
                    diagnose_steps(point.spec, RunContext(store, "", measuring))
            try:
                found.append(gather(store, point.spec))
            except UserError as error:
                missing.append(str(error))
    if not found:
        raise UserError("\n".join(missing))
    return found, missing


def report_run(spec: Spec, run: RunContext) -> list[str]:
    """Run the last stage: write one report or, with a matrix, one per point and a table of all scores. Returns a line
    for each point that failed, and one if no scores could be compared."""
    failed: list[str] = []
    data: list[ReportData] = []
    files: list[tuple[str, Path]] = []
    folder = spec.store_path.parent
    for point in spec.points:
        with run.apart(point, "report", failed):
            diagnose_steps(point.spec, run)
            run.progress.doing = "gathering what the report shows"
            data.append(gather(run.store, point.spec))
            written = write(data[-1], point.spec.point_folder)
            files += written.items()
            track_results(data[-1], written, run.note_once)
    if spec.matrix:
        _write_scores(folder / MATRIX, spec, cell_scores(spec, run.store))
    run.progress.report(spec, data, files)
    return failed if spec.matrix else [*failed, *uncompared(data[0]), *_without_verdict(data[0])]


def _without_verdict(data: ReportData) -> list[str]:
    """A run that chooses weights promises a verdict, once it has come as far as evaluating."""
    spec, choice = data.spec, read_choice(data.store, data.spec)
    is_evaluated = any(benchmark in benchmarks(spec) for _, benchmark in data.scores)
    if not (spec.train and spec.train.select.among and is_evaluated):
        return []
    candidates = data.store.choices(spec.point.id)
    if candidates and not any(row["chosen"] for row in candidates):
        return []  # none may be delivered, and the run says why
    if choice is None:
        return [f"there is no verdict, since no weights were chosen; `{spec.command('run')}` trains and chooses them"]
    if data.comparison is None or choice.method not in data.comparison.methods:
        return [f"there is no verdict, since no score of {choice.method} is comparable with the base's; see the notes"]
    return []


def cell_scores(spec: Spec, store: Store) -> list[Row]:
    """The newest primary score of every benchmark, seed, method and point of a matrix, in the order of the spec."""
    points = [point.id for point in spec.points]
    methods = list(spec.train.methods) if spec.train else []
    found: dict[tuple[Any, ...], Row] = {}
    for row in store.cell_scores():
        primary = row["metric"] == row["settings"].get("primary_metric", row["metric"])
        if primary and row["point"] in points and row["method"] in methods:
            found[row["point"], row["method"], row["seed"], row["benchmark"]] = row
    return sorted(found.values(), key=lambda row: (points.index(row["point"]), methods.index(row["method"])))


def _write_scores(path: Path, spec: Spec, rows: Sequence[Row]) -> None:
    """Write the scores as CSV, with a column for each key of the matrix."""
    columns = ("method", "seed", "benchmark", "metric", "value", "low", "high", "n", "checkpoint")
    with replacing(path) as new, new.open("w", newline="", encoding="utf-8") as file:
        writer = csv.writer(file)
        writer.writerow([*spec.matrix, *columns])
        for row in rows:
            cells = [*(shown(row["keys"].get(key, "")) for key in spec.matrix), *(row[c] for c in columns)]
            writer.writerow(map(guarded, cells))
