"""Individual benchmark items that were lost or gained, with the answers of the base and the methods side by side."""

from reports.blocks import Block, Heading, Paragraph
from reports.data import ReportData


def render(data: ReportData) -> list[Block]:
    if data.explorer is None:
        return []
    words = (
        "Read what was lost before believing a number: an item may be lost to a changed format as well as to ignorance."
    )
    return [Heading("Lost and gained items"), Paragraph(words), data.explorer]
