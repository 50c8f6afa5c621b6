"""How the responses differ from the references: meaning, wording, length, style, naturalness, truth."""

from collections.abc import Mapping
from typing import Any

import numpy as np

from refinery.diagnostics import PACKAGE, REFINED_ONLY, TITLES, describe_scale, meaning, to_read
from refinery.spec.catalog import names
from reports import numbers
from reports.blocks import Block, Cells, Details, Figure, Heading, Mono, Paragraph, Side, Strong, Table, Text, shorten
from reports.charts import diagnostics as pictures
from reports.charts.rows import cosines
from reports.data import RAW, Compared, Gate, ReportData, Swept


def render(data: ReportData) -> list[Block]:
    if data.spec.source is None:
        return []
    blocks: list[Block] = [Heading("References against responses")]
    blocks += [_cosines(gate) for gate in data.gates]
    for swept in data.sweeps:
        blocks += _sweep(swept)
    final = data.final.name if data.final else ""
    main = next((each for each in data.compared if (each.raw, each.refined) == (RAW, final)), None)
    if main is not None:
        opening: Text = ["Measures of ", Mono(final), " against the references."]
        blocks += [Paragraph(opening), *_compared(main)]
    for other in data.compared:
        if other is not main and any(row["family"] == "style" for row in other.rows):
            title: Text = [Strong(f"{other.raw} → {other.refined}"), ": the same measures of these two"]
            blocks.append(Details(title, _compared(other)))
    return blocks


_APART = (
    "Rows that fell back equal their reference by construction and hide what rewriting did, so each measure is also "
    "taken without them, and the pictures leave them out."
)


def _compared(pair: Compared) -> list[Block]:
    rows = {row["name"]: row for row in pair.rows}
    fell_back = any(
        row["n"] != rows[name + REFINED_ONLY]["n"] for name, row in rows.items() if name + REFINED_ONLY in rows
    )
    blocks: list[Block] = [Paragraph(_APART)] if fell_back else []
    blocks += pictures.figures(rows, fell_back)
    rest: list[str] = []
    for family in [name for name in TITLES if name in names(PACKAGE)]:
        known, absent = to_read(rows, family)
        if known:
            blocks.append(_measures(rows, known, TITLES[family]))
        if absent:
            labels = [(meaning(family, name) or (name, ""))[0] for name in absent]
            words = "; ".join(each.removeprefix("answers with ").removesuffix(", change") for each in labels)
            blocks.append(Paragraph(f"On neither side: {words}.", "note"))
        own = [name for name, row in rows.items() if row["family"] == family and not name.endswith(REFINED_ONLY)]
        rest += [name for name in own if name not in (*known, *absent)]
    if rest:
        blocks.append(Details("All other measures", [_measures(rows, rest, "")]))
    note = "Brackets hold 95% intervals over rows, where a measure has one; otherwise a p-value is shown."
    return [*blocks, Paragraph(note, "note")]


def _sweep(swept: Swept) -> list[Block]:
    blocks: list[Block] = []
    for side, rows in (("below", swept.below), ("above", swept.above)):
        for row in rows:
            verdict = {True: "agrees with the reference", False: "does not agree with it", None: ""}[row["agrees"]]
            remark = f"{swept.gate.score} {numbers.decimal(row['score'])}, {side}. {verdict}"
            remarks = {"question": "", "reference": "", "candidate": remark}
            blocks.append(Side([(label, shorten(row[label])[0], said) for label, said in remarks.items()]))
    shown = [Details("The rows nearest to the threshold, on each side", blocks)] if blocks else []
    return [pictures.sweep(swept.gate), *shown]


def _cosines(gate: Gate) -> Figure:
    low = min(0.0 if min(gate.cosines) >= 0 else -1.0, gate.threshold)
    first = np.floor(max(low, min(*gate.cosines, gate.threshold) - 0.02) * 40) / 40
    edges = np.round(np.arange(first, 1.0 + 1e-9, 0.025), 6)
    edges = np.unique(np.append(edges, [gate.threshold, 1.0]))  # an edge at the threshold: no bin straddles it
    counts = np.histogram(np.clip(gate.cosines, edges[0], 1.0), edges)[0].tolist()
    passed, n = sum(cosine >= gate.threshold for cosine in gate.cosines), len(gate.cosines)
    words = f"{numbers.part(passed, n)} of {numbers.count(n)} rows reach the threshold of {gate.threshold:g}."
    chart = cosines(counts, edges.tolist(), gate.threshold)
    bins: list[Cells] = [
        {"Cosine from": numbers.edge(low), "to": numbers.edge(high), "Rows": numbers.count(count)}
        for low, high, count in zip(edges, edges[1:], counts, strict=False)
        if count
    ]
    quantiles = dict(zip(("5th", "50th", "95th"), np.quantile(gate.cosines, [0.05, 0.5, 0.95]), strict=True))
    spread = ", ".join(f"{name} percentile {numbers.decimal(value)}" for name, value in quantiles.items())
    caption = f"{words} {spread}. A cosine does not see a flipped number or a negation."
    return Figure(f"Cosines at the filter {gate.step}", words, chart, Table.of(bins, words=["to"]), caption)


def _measures(rows: Mapping[str, Mapping[str, Any]], shown: list[str], caption: str) -> Table:
    apart = any(name + REFINED_ONLY in rows and rows[name + REFINED_ONLY]["n"] != rows[name]["n"] for name in shown)
    body: list[Cells] = []
    notes = []
    for name in shown:
        row, only = rows[name], rows.get(name + REFINED_ONLY) if apart else None
        label, how = meaning(row["family"], name) or (Mono(name), "")
        if ":" in name and isinstance(label, str):
            label = f"{label}: {name.split(':', 1)[1]}"
        cells: Cells = {"Measure": label, "All rows": _value(row)}
        if apart:
            cells["Without those that fell back"] = _value(only) if only else numbers.ABSENT
        cells["n"] = numbers.count(row["n"]) + (f" / {numbers.count(only['n'])}" if only else "")
        how = f"{how} {describe_scale(only or row)}".strip()
        body.append(cells | ({"How to read it": how} if how else {}))
        for each, which in ((row, ""), (only, " (without those that fell back)")):
            if each is not None and each["value"] is None:
                named = label if isinstance(label, str) else name
                why = each["detail"].get("note", "no rows")
                notes.append(f"{named[:1].upper()}{named[1:]}{which}: {numbers.NOT_ESTIMABLE}, {why}.")
    return Table.of(body, caption, " ".join(notes), words=["How to read it"])


def _value(row: Mapping[str, Any]) -> str:
    """The measure with its interval or its p value; where it has neither, the value alone."""
    if row["value"] is None or row["low"] is not None:
        return numbers.decimal_interval(row["value"], row["low"], row["high"])
    p = row["detail"].get("p")
    return numbers.decimal(row["value"]) + (f" ({numbers.p_said(p)})" if p is not None else "")
