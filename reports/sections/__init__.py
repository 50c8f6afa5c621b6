"""Sections of the report. Each public file here is one, with `render(data: ReportData) -> list[Block]`.

This package exports what a section needs; docs/extending.md shows how to write one. In tests/reports/, the fixture
`data` holds a small finished run.
"""

from reports.blocks import Block, Bullets, Code, Details, Heading, Mono, Paragraph, Strong, Table
from reports.data import ReportData
from reports.numbers import count as format_count
from reports.numbers import percent as format_percent
from reports.numbers import score_interval as format_score

__all__ = [
    "Block",
    "Bullets",
    "Code",
    "Details",
    "Heading",
    "Mono",
    "Paragraph",
    "ReportData",
    "Strong",
    "Table",
    "format_count",
    "format_percent",
    "format_score",
]
