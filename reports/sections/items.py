"""Individual benchmark items that were lost or gained, with the answers of the base and the methods side by side."""

from reports.blocks import Block, Heading, Paragraph
from reports.data import ReportData


def render(data: ReportData) -> list[Block]:
    if data.explorer is None:
        return []
    words = (
        "Read the lost items before you trust a score: an item can be lost to a changed format as well as to lost "
        "knowledge."
    )
    return [Heading("Lost and gained items"), Paragraph(words), data.explorer]
