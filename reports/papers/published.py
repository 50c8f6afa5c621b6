"""The papers' published tables (published.yaml), shown beside our results."""

from collections.abc import Mapping
from importlib.resources import files
from typing import Any, NamedTuple

import yaml


class Published(NamedTuple):
    """One printed table."""

    title: str
    cite: str
    columns: tuple[str, ...]
    rows: Mapping[tuple[str, str], Mapping[str, float | None]]
    """(group, arm) to column to figure; a group is a backbone or a task."""
    note: str = ""
    places: int = 1
    """Decimals, as printed."""
    general: bool = True
    """Whether the table is about retention, so that our general mean is meaningful beside it."""

    @property
    def name(self) -> str:
        """For example "raft-table-1"."""
        return self.title.partition(":")[0].replace(", ", "-").replace(" ", "-").lower()


def _table(columns: list[str], rows: dict[str, dict[str, list[float | None]]], **about: Any) -> Published:
    figures = {
        (group, arm): dict(zip(columns, own, strict=True)) for group, arms in rows.items() for arm, own in arms.items()
    }
    return Published(columns=tuple(columns), rows=figures, **about)


PAPERS = {
    paper: tuple(_table(**table) for table in tables)
    for paper, tables in yaml.safe_load(files("reports.papers").joinpath("published.yaml").read_text("utf-8")).items()
}
RAFT_1, RAFT_2 = PAPERS["raft"]

RAFT_HEADLINE = {"D-Acc": 23.2, "MS-Bench": 18.2, "IFEval": 10.2}
"""The abstract's "relative improvements"; they are means over backbones of (RAFT - SFT) / SFT."""
