"""What table operations share: the tables they see, and the outcomes they may give.

A table operation sees all rows of one or several steps. Every distinct id among them gets exactly one outcome; new rows
are `created`, have their own ids and name their parents.
"""

import itertools
from collections.abc import Container, Iterator
from dataclasses import replace
from typing import Any, Protocol

from refinery.params import OpParams
from refinery.records import Example, Outcome, digest


class TableParams(OpParams):
    """Parameters of every table operation."""


class Table(Protocol):
    """A step's output rows, in order. Each iteration streams them anew."""

    name: str
    """The step's name in the spec."""

    @property
    def ids(self) -> list[str]: ...

    def __len__(self) -> int: ...

    def __iter__(self) -> Iterator[Example]: ...


def kept(example: Example, reason: str = "ok", scores: dict[str, Any] | None = None) -> Outcome:
    """Return the outcome of a row that a table operation keeps."""
    return Outcome(example.id, "kept", reason, example, scores or {})


def changed(example: Example, reason: str = "ok", scores: dict[str, Any] | None = None) -> Outcome:
    """Return the outcome of a changed row; `example` is the row after the step."""
    return Outcome(example.id, "changed", reason, example, scores or {})


def dropped(
    example: Example | str,
    reason: str,
    scores: dict[str, Any] | None = None,
    detail: str = "",
    transient: bool = False,
) -> Outcome:
    """Return the outcome of a dropped row. `transient`: the next run repeats the whole step."""
    example_id = example if isinstance(example, str) else example.id
    return Outcome(example_id, "dropped", reason, None, scores or {}, detail, transient)


def created(example: Example, reason: str = "ok", scores: dict[str, Any] | None = None) -> Outcome:
    """Return the outcome of a new row, such as `derived` makes: it has its own id, and `parents`."""
    return Outcome(example.id, "created", reason, example, scores or {})


def derived_id(*parts: Any) -> str:
    """Return the id of a created row: the same parts give the same id in every run."""
    return digest(["made", *parts], 20)


def share_order(seed: int, example_id: str) -> str:
    """A random rank of a row that depends on no other row: the rows with the smallest ranks are a random sample, and
    it changes little as rows are added."""
    return digest([seed, example_id], 16)


def derived(example: Example, *parts: Any, taken: Container[str] = ()) -> Example:
    """Copy the example as a created row, with a new id from `parts` and the original as its parent. `taken`: existing
    ids to avoid, since an earlier step may have made the same copy."""
    made, numbers = derived_id(*parts, example.id), itertools.count(1)
    while made in taken:
        made = derived_id(*parts, example.id, next(numbers))
    return replace(example, id=made, parents=(example.id,))
