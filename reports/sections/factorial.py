"""What each factor contributes: crossed settings, their main effects and their interactions."""

from collections.abc import Sequence

from evals.compare.results import Estimate
from reports import numbers
from reports.blocks import Block, Bullets, Cells, Column, Figure, Heading, Mono, Paragraph, Table, Text
from reports.charts import designs as plots
from reports.charts.models import span as span_of
from reports.data import ReportData
from reports.designs.contrasts import Design, Effect, designs, effects, missing
from reports.designs.settings import cells
from reports.sections.sensitivity import KINDS, adjusted, retitle, score_of

SHOWN = 4
"""Maximum number of designs shown, largest first."""


def render(data: ReportData) -> list[Block]:
    return factorial([data])


def factorial(reports: Sequence[ReportData]) -> list[Block]:
    """Return a figure and a table of effects for each full crossing; if there is none, list the missing runs."""
    known = [cell for cell in cells(reports) if score_of(cell, "general") or score_of(cell, "domain")]
    found = designs(known)
    gaps = [] if found else missing(known)[:3]
    if not found and not gaps:
        return []
    blocks: list[Block] = [Heading("Ablation")]
    if gaps:
        items: list[Text] = [
            ["The crossing of data with ", both, " lacks ", Mono(cell.name), f" on {data}: with it, what the data and "
             "what the method contribute could be told apart."]
            for data, both, cell in gaps
        ]  # fmt: skip
        blocks.append(Bullets(items))
    for number, design in enumerate(found[:SHOWN]):
        notes: list[str] = []
        table = _effects(number, design, effects(design, notes))
        blocks += [Heading(f"Crossing {' × '.join(design.factors)}", 3), _figure(number, design), table]
        blocks += [Paragraph(note, "warning") for note in dict.fromkeys(notes)]
    if len(found) > SHOWN:
        blocks.append(Paragraph(f"{len(found) - SHOWN} smaller crossings are left out.", "note"))
    return blocks


def _figure(number: int, design: Design) -> Figure:
    """The first factor along the axis, a curve for each combination of the others."""
    first, *others = design.factors
    along = design.factors[first]
    curves = list(dict.fromkeys(key[1:] for key in design.cells))
    panels = []
    for kind, title in KINDS:
        spans = [[span_of(score_of(design.cells[level, *curve], kind)) for level in along] for curve in curves]
        lines = [plots.Line(i, range(len(along)), own) for i, own in enumerate(spans) if any(s.known for s in own)]
        like = _find_score(design, kind)
        panels += [plots.Panel(retitle(title, like), lines, None, numbers.is_cosine(like))] if lines else []
    title = f"Every combination of {' and '.join(design.factors)}"
    description = f"Domain accuracy and general mean over {first}, a curve for each level of {', '.join(others)}."
    series = {", ".join(curve): place for place, curve in enumerate(curves)}
    ticks = [(float(i), level) for i, level in enumerate(along)]
    rows: list[Cells] = [
        {
            "Method": Mono(cell.name),
            **dict(zip(design.factors, key, strict=True)),
            **{
                retitle(title, _find_score(design, kind)).capitalize(): numbers.score_interval(score_of(cell, kind))
                for kind, title in KINDS
            },
        }
        for key, cell in design.cells.items()
    ]
    data = Table.of(rows, name=f"crossing-{number + 1}", words=list(design.factors))
    caption = "Parallel curves: the factors act independently. Otherwise they interact."
    return Figure(title, description, plots.curves(panels, series, first, ticks), data, caption)


def _find_score(design: Design, kind: str) -> Estimate | None:
    """Return any cell's score, for its unit."""
    return next(filter(None, (score_of(cell, kind) for cell in design.cells.values())), None)


def _effects(number: int, design: Design, found: Sequence[Effect]) -> Table:
    holm = adjusted([getattr(effect, kind) for effect in found for kind, _ in KINDS])
    columns = [Column("Effect")]
    for kind, title in KINDS:
        like = _find_score(design, kind)
        columns += [
            Column(f"{retitle(title, like).capitalize()}, {numbers.name_unit(like)}", "right"),
            Column("Holm p", "right"),
        ]
    rows: list[list[Text]] = []
    for effect in found:
        rows.append([_name(design, effect)])
        for kind, _ in KINDS:
            estimate = getattr(effect, kind)
            change = numbers.in_unit_of(estimate, _find_score(design, kind))
            rows[-1] += [numbers.points_interval(change), numbers.p_value(holm[id(estimate)]) if estimate else ""]
    note = (
        "A main effect is the mean change over the other factors’ levels; an interaction is how much larger one’s "
        "effect is at the other’s level than at its first. Paired by item and seed; p adjusted by Holm over the table."
    )
    return Table(columns, rows, note=note, name=f"effects-{number + 1}")


def _name(design: Design, effect: Effect) -> str:
    parts = [f"{name} {level} against {design.factors[name][0]}" for name, level in effect.levels.items()]
    return parts[0] if len(parts) == 1 else "Interaction: " + "; ".join(parts)
