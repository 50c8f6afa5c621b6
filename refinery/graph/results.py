"""Progress and results that a run reports for its steps."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from refinery.models.cache import Counts

EVERY = 0.1
"""Minimum seconds between calls of the progress callback."""
BEAT = 1.0
"""Seconds after which the callback is called even if no row has finished: requests can take minutes."""


@dataclass(slots=True)
class StepProgress:
    """A running step. One object per step, updated in place: read it in the callback, do not keep it."""

    name: str
    op: str
    total: int
    """Number of input rows."""
    done: int = 0
    """Rows with an outcome, those of earlier runs included."""
    counts: Counter[tuple[str, str]] = field(default_factory=Counter)
    """(action, reason) to row count."""
    usage: Counts = field(default_factory=Counts)
    """Requests sent, cache hits, and tokens of the sent requests, for this step in this run."""


@dataclass(frozen=True, slots=True)
class StepResult:
    """A finished step: rows in = kept + changed + fell_back + dropped; a table step may have created more."""

    name: str
    op: str
    fingerprint: str
    rows: int
    counts: dict[tuple[str, str], int]
    """(action, reason) to row count."""
    transient: int
    """Rows that the next run will retry."""
    ran: int
    """Rows processed by this run; 0 if the step was up to date."""
    usage: Counts
    failed: dict[str, int] = field(default_factory=dict)
    """Rows that failed in this run, by reason."""

    def count(self, action: str) -> int:
        return sum(n for (each, _), n in self.counts.items() if each == action)


Callback = Callable[[StepProgress], None]


def since(before: Counts, after: Counts) -> Counts:
    """Return the usage between two counts."""
    return Counts(*(getattr(after, name) - getattr(before, name) for name in Counts.__slots__))
