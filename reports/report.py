"""Builds a report from the store: an HTML page and Markdown for people; LaTeX, CSV and JSON for papers and programs.
This module writes the title and the lines under it; everything else comes from sections.

A section is a file under reports/sections. The same store always gives a byte-identical report. Several specs, or the
points of a matrix, make one report: first the shared part (several_specs.py), then each spec's own.
"""

import json
from collections.abc import Sequence
from pathlib import Path

from evals.compare.comparable import judge
from refinery.outputs import refuse_foreign, write_output
from refinery.records import as_json
from refinery.spec import catalog
from refinery.spec.spec import Spec
from refinery.store.store import Store
from reports import numbers, several_specs
from reports.blocks import Block, Heading
from reports.data import ReportData, is_primary, origin
from reports.formats import html, latex, markdown, tables
from reports.gather.rows import gather

ORDER = (
    "methods", "verdict", "facts", "fields", "summary", "pareto", "forgetting", "answers", "thinking", "recovery",
    "imported", "items", "attribution", "sensitivity", "factorial", "stages", "gate", "rewriters", "training",
    "movement", "tuning", "funnel", "diagnostics", "examples", "cost", "provenance",
)  # fmt: skip
"""The default order; unlisted sections go just before provenance."""

FILES = {"html": "report.html", "markdown": "report.md", "latex": "tables.tex", "csv": "tables", "json": "report.json"}
FORMATS = tuple(FILES)
USUAL = ("markdown", "html")
"""The formats that a run writes."""


def build(store: Store, spec: Spec, out_dir: Path, formats: Sequence[str] = USUAL) -> dict[str, Path]:
    """Write the report into `out_dir`; return each format's path. Raises UserError if no step has run."""
    return write(gather(store, spec), out_dir, formats)


def write(data: ReportData, out_dir: Path, formats: Sequence[str] = USUAL) -> dict[str, Path]:
    """Like `build`, for data that is already gathered."""
    return write_blocks(f"Report of {data.label}", facts(data), render(data), [data], out_dir, formats)


def write_several(reports: Sequence[ReportData], out_dir: Path, formats: Sequence[str] = USUAL) -> dict[str, Path]:
    """Write one report for several specs; a single spec gets its usual report."""
    if len(reports) == 1:
        return write(reports[0], out_dir, formats)
    names = list(dict.fromkeys(data.spec.name for data in reports))
    lines = [f"{data.label}: {line}" for data in reports for line in facts(data)]
    blocks = several_specs.render(reports, render, default_sections())
    return write_blocks(f"Report of {', '.join(names)}", lines, blocks, reports, out_dir, formats)


def write_blocks(
    title: str,
    lines: Sequence[str],
    blocks: Sequence[Block],
    reports: Sequence[ReportData],
    out_dir: Path,
    formats: Sequence[str],
) -> dict[str, Path]:
    """Write each format and return its path: a file, or a folder for CSV."""
    out_dir.mkdir(parents=True, exist_ok=True)
    paths = {each: out_dir / FILES[each] for each in formats}
    for each, path in paths.items():
        match each:
            case "html":
                write_output(path, html.render(title, lines, blocks))
            case "markdown":
                write_output(path, markdown.render(title, lines, blocks))
            case "latex":
                write_output(path, latex.render(title, blocks))
            case "json":
                value = json.loads(as_json(tables.json_of(title, lines, blocks, reports)))
                write_output(path, json.dumps(value, indent=1, ensure_ascii=False) + "\n")
            case "csv":
                path.mkdir(exist_ok=True)
                for name, text in tables.csv_files(blocks, reports).items():
                    write_output(path / name, text)
    return paths


def refuse_foreign_files(out_dir: Path, formats: Sequence[str]) -> None:
    """Raise UserError if a folder that the user named has somebody else's file in the place of a report."""
    for each in formats:
        refuse_foreign(out_dir / FILES[each], "move it away, or name another folder with --out")


def render(data: ReportData, only: Sequence[str] | None = None) -> list[Block]:
    """Every section's blocks, in the spec's order. A section that has only its heading is left out."""
    blocks: list[Block] = []
    wanted = data.spec.report.sections or default_sections()
    for name in wanted if only is None else [name for name in wanted if name in only]:
        section = catalog.section(name).render(data)
        if any(not isinstance(block, Heading) for block in section):
            blocks += section
    return blocks


def default_sections() -> list[str]:
    """Return all available sections in the default order."""
    found = catalog.names(catalog.SECTIONS)
    last = ORDER[-1]
    extra = [name for name in found if name not in ORDER]
    return [name for name in ORDER[:-1] if name in found] + extra + ([last] if last in found else [])


def uncompared(data: ReportData) -> list[str]:
    """If external checkpoints were scored but none is comparable with the base, return a line that says so, with the
    settings that differ and a fix."""
    if data.comparison is not None or data.base is None or not data.checkpoints or data.spec.train is not None:
        return []
    like = {score.benchmark: score for score in data.store.scores(data.base["fingerprint"]) if is_primary(score)}
    refused: dict[str, str] = {}
    for row in (row for rows in data.checkpoints.values() for row in rows):
        for score in data.store.scores(row["fingerprint"]):
            if is_primary(score) and score.benchmark in like:
                refused |= judge(score, like[score.benchmark]).refused
    accepted = " ".join(f"--accept {key}" for key in refused)
    cure = f": `refinery compare {data.store.path} {accepted}` compares anyway" if refused else ""
    lost = "; if its chat template is merely missing, put the base's chat_template.jinja into the checkpoint's folder"
    return [f"nothing could be compared, as the notes say{cure}{lost if 'chat_template' in refused else ''}"]


def facts(data: ReportData) -> list[str]:
    """Return the lines under the title: the models, the source of the rows, and the time of the last run."""
    models = [f"Model{'s' if len(data.models) > 1 else ''} {', '.join(data.models)}."] if data.models else []
    source = data.spec.source
    rows = f"the lab's domain {source.lab}" if source and source.lab else origin(data.spec)
    lines = [" ".join([*models, *([f"Rows from {rows}."] if rows else [])])]
    if data.runs:
        run = data.runs[0]
        ended = "" if run["status"] == "running" else f", {run['status']}"  # a run makes its report before it ends
        lines.append(f"Last run {numbers.moment(run['started_at'])}{ended}. Spec {numbers.short(run['spec_digest'])}.")
    return lines
