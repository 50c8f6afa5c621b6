"""Read rows from files and write them to files."""

from typing import Any, NamedTuple


class Raw(NamedTuple):
    """One row as read from a file, before conversion."""

    place: str
    """The location, for messages: "data.jsonl:4"."""
    values: dict[str, Any] | None
    """The row, or None if it cannot be read; `reason` then says why."""
    reason: str = ""
    """For a readable row: how its text was interpreted, if it was ambiguous."""
    detail: str = ""
    note: str = ""
    """Set on the file's first row: how the file was interpreted, if it was ambiguous."""
    opened: tuple[str, ...] = ()
    """Columns whose contents were also unpacked into separate columns."""
    cause: str = ""
    """Shown in place of `detail`, which is part of a bad row's id and so cannot be reworded."""
