"""Example rows side by side, and examples of forgotten benchmark items."""

import json
from collections.abc import Mapping

from evals.compare.items import BASE
from reports import numbers
from reports.blocks import Block, Code, Details, Heading, Mono, Paragraph, Side, shorten
from reports.data import ItemShown, ReportData, RowShown


def render(data: ReportData) -> list[Block]:
    if not (data.rows or data.items or data.removing):
        return []
    blocks: list[Block] = [Heading("Examples")]
    if data.removing:
        text = f"Text was removed by {', '.join(data.removing)}, so this report quotes no row as it was before, and no "
        blocks.append(Paragraph(f"{text}held-out row. `refinery view` has them all.", "note"))
    if not data.rows and not data.items:
        return blocks
    blocks.append(Paragraph("These are picked by a hash of their ids, not by hand.", "note"))
    if data.rows:
        blocks += [Heading("Rows, from reference to response", 3), *(b for row in data.rows for b in _row(row))]
    return [*blocks, *(_forgotten(data.items) if data.items else [])]


def _row(row: RowShown) -> list[Block]:
    title = Paragraph([Mono(row.id[:12]), " ", row.what])
    texts = {"Question": row.question, "Reference": row.answer, "Refused": row.rejected, "Response": row.response}
    texts = {label: text for label, text in texts.items() if text}
    if not texts:
        return [title, Paragraph("A dropped or edited row is not quoted; `refinery show --row` has it.", "note")]
    blocks: list[Block] = [title, _side(texts)]
    if row.scores:
        text = "\n".join(f"{step}: {json.dumps(scores, ensure_ascii=False)}" for step, scores in row.scores.items())
        blocks.append(Details("The scores that decided", [Code(shorten(text)[0], "json")]))
    return blocks


def _forgotten(items: list[ItemShown]) -> list[Block]:
    first = items[0]
    others = [name for name in first.answers if name not in (BASE, first.baseline)]
    words = f"Items of {first.benchmark} that the base answered right and {first.baseline} (first seed) answered wrong"
    words += f", with the answers of {others[0]}, which lost least of the other methods." if others else "."
    shown = [_side({"Prompt": item.prompt, "Expected": item.target, **item.answers}) for item in items]
    return [Heading("What was forgotten", 3), Paragraph(words), *shown]


def _side(texts: Mapping[str, str]) -> Side:
    """Show the texts side by side, truncated if very long, each with a remark on its length."""
    columns = []
    for label, text in texts.items():
        short, left = shorten(text)
        remark = numbers.counted(len(text.split()), "word")
        remark += f"; the last {numbers.count(left)} characters are not shown" if left else ""
        columns.append((label, f"{short} […]" if left else text, remark))
    return Side(columns)
