"""The verdict on the chosen weights, and answers before and after (reports/verdict.py)."""

from reports.blocks import Block, Heading, Mono, Paragraph, Side, Strong, shorten
from reports.data import ReportData
from reports.verdict import judge_chosen

SHOWN = 400
"""Characters of an answer."""


def render(data: ReportData) -> list[Block]:
    verdict = judge_chosen(data)
    if verdict is None:
        return []
    blocks: list[Block] = [Heading("Verdict"), Paragraph(f"{verdict.domain} {verdict.general}", "lead")]
    blocks += [Paragraph(advice, "warning") for advice in verdict.advice]
    blocks.append(Paragraph(["The weights of ", Strong(verdict.method), " are in ", Mono(str(verdict.folder)), "."]))
    for item in verdict.items:
        columns = [(name, *shorten(text, SHOWN)) for name, text in item.answers.items()]
        blocks.append(Paragraph(Strong(shorten(item.prompt, SHOWN)[0])))
        blocks.append(Side([(name, f"{text} […]" if left else text, "") for name, text, left in columns]))
    return blocks
