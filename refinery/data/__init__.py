"""Rows in and out of files."""

from typing import Any, NamedTuple


class Raw(NamedTuple):
    """One row of a file as it stands there."""

    place: str
    """For people: "data.jsonl:4"."""
    values: dict[str, Any] | None
    """The row, or None where `reason` says why it cannot be read."""
    reason: str = ""
    """Of a row that was read: how, where its text left a choice."""
    detail: str = ""
    note: str = ""
    """On the file's first row: how the file was read, where there was a choice."""
    opened: tuple[str, ...] = ()
    """Columns whose contents stand in columns of their own, too."""
    cause: str = ""
    """Shown in place of `detail`, which is part of a bad row's id and so cannot be reworded."""
