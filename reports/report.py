"""Builds a report from the store: an HTML page and Markdown for people; LaTeX, CSV and JSON for papers and programs.

A report is one page and its details. The HTML has the details folded below the page, and Markdown has them on request.
Both come from sections, which are the files under reports/sections. The same store always gives a byte-identical
report. Several specs, or the points of a matrix, make one report, whose page is their shared part (several_specs.py).
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from evals.compare.comparable import judge
from refinery.files.outputs import refuse_foreign, write_output
from refinery.records import as_json
from refinery.spec import catalog
from refinery.spec.spec import Spec
from refinery.store.store import Store
from reports import numbers, several_specs
from reports.blocks import Block, Figure, Heading, Mono, Paragraph
from reports.data import ReportData, is_primary, origin
from reports.formats import html, latex, markdown, tables
from reports.gather.rows import gather
from reports.sections.verdict import CHART

ORDER = (
    "verdict", "methods", "facts", "fields", "summary", "pareto", "forgetting", "answers", "thinking", "recovery",
    "imported", "items", "attribution", "sensitivity", "factorial", "stages", "gate", "rewriters", "training",
    "movement", "tuning", "funnel", "diagnostics", "examples", "cost", "provenance",
)  # fmt: skip
"""The default order; the sections of plug-ins go just before provenance, and stand on the page."""

FILES = {"html": "report.html", "markdown": "report.md", "latex": "tables.tex", "csv": "tables", "json": "report.json"}
FORMATS = tuple(FILES)
USUAL = ("markdown", "html")
"""The formats that a run writes."""
WITH_MODELS, WITHOUT_MODELS = ("verdict", "imported"), ("summary", "imported", "funnel")
"""The sections on the page, if the spec's models were compared and if not."""
MORE = Paragraph(["The details are in report.html; ", Mono("refinery report --long"), " adds them here."])


@dataclass(frozen=True)
class Document:
    title: str
    lines: Sequence[str]
    """Facts under the title."""
    page: Sequence[Block]
    details: Sequence[Block] = ()
    reports: Sequence[ReportData] = ()
    """Whose numbers go into the CSV and JSON."""


def build(store: Store, spec: Spec, out_dir: Path, formats: Sequence[str] = USUAL) -> dict[str, Path]:
    """Write the report into `out_dir`; return each format's path. Raises UserError if no step has run."""
    return write(gather(store, spec), out_dir, formats)


def write(data: ReportData, out_dir: Path, formats: Sequence[str] = USUAL) -> dict[str, Path]:
    """Like `build`, for data that is already gathered."""
    return write_document(compose([data]), out_dir, formats)


def compose(reports: Sequence[ReportData]) -> Document:
    """Sections that a spec or a plug-in names are on the page."""
    names = default_sections()
    shown = [name for name in names if name not in ORDER or any(data.spec.report.sections for data in reports)]
    if len(reports) == 1:
        data = reports[0]
        shown += WITH_MODELS if data.comparison else WITHOUT_MODELS
        page, details = render(data, shown), render(data, [name for name in names if name not in shown])
        return Document(f"Report of {data.label}", facts(data), page, details, reports)
    title = f"Report of {', '.join(dict.fromkeys(data.spec.name for data in reports))}"
    lines = [f"{data.label}: {line}" for data in reports for line in facts(data)]
    shared, each = several_specs.render_shared(reports), several_specs.render_each(reports, render, names)
    if shown:
        return Document(title, lines, [*shared, *each], [], reports)
    return Document(title, lines, shared, each, reports)


def write_document(document: Document, out_dir: Path, formats: Sequence[str], *, long: bool = False) -> dict[str, Path]:
    """Write each format and return its path: a file, or a folder for CSV. `long`: Markdown has the details too."""
    out_dir.mkdir(parents=True, exist_ok=True)
    title, lines, blocks = document.title, document.lines, [*document.page, *document.details]
    paths = {each: out_dir / FILES[each] for each in formats}
    for each, path in paths.items():
        match each:
            case "html":
                write_output(path, html.render(title, lines, document.page, document.details))
            case "markdown":
                shown = blocks if long or not document.details else [*document.page, MORE]
                write_output(path, markdown.render(title, lines, shown))
                for block in document.page:
                    if isinstance(block, Figure) and block.file and block.chart:
                        write_output(out_dir / block.file, html.render_chart(block))
            case "latex":
                write_output(path, latex.render(title, blocks))
            case "json":
                value = json.loads(as_json(tables.json_of(title, lines, blocks, document.reports)))
                write_output(path, json.dumps(value, indent=1, ensure_ascii=False) + "\n")
            case "csv":
                path.mkdir(exist_ok=True)
                for name, text in tables.csv_files(blocks, document.reports).items():
                    write_output(path / name, text)
    return paths


def refuse_foreign_files(out_dir: Path, formats: Sequence[str]) -> None:
    """Raise UserError if a folder that the user named has somebody else's file in the place of a report."""
    names = [FILES[each] for each in formats]
    if "markdown" in formats:
        names.append(CHART)
    for name in names:
        refuse_foreign(out_dir / name, "move it away, or name another folder with --out")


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
