"""Defer rows that duplicate a request from another part to the next round, when the answer is cached."""

from collections.abc import Iterator
from typing import Any

from refinery.graph.rows import Row
from refinery.records import Example, Spool, digest
from refinery.store.digest_set import Names
from refinery.store.outcomes import next_page

ROUNDS = 3
"""By the last round all answers are cached."""


class Twins:
    """The rows of one round, minus those whose prompt (in the second round: prompt, answer and response) occurred in an
    earlier part. A single process does not need this, since it sends identical requests only once."""

    def __init__(self, rows: Iterator[Row], number: int, *, apart: bool):
        """`apart`: whether twins are to be held back at all."""
        self._rows, self._number, self._apart = rows, number, apart and number < ROUNDS - 1
        self._seen = Names()
        self.later = Spool()
        self.waiting = 0
        """Number of rows deferred to the next round."""

    def take(self, most: int) -> list[Row]:
        """Return the rows of the next part; empty only if no rows are left."""
        while rows := next_page(self._rows, most):
            if found := self._first(rows) if self._apart else rows:
                return found
        return []

    def _first(self, rows: list[Row]) -> list[Row]:
        """Defer the twins of rows in earlier parts and return the rest; twins within this part stay together."""
        names = [digest(self._asked(example)) for _, example in rows]
        new = {name for name, is_new in zip(names, self._seen.add(names), strict=True) if is_new}
        found = []
        for name, row in zip(names, rows, strict=True):
            if name in new or row[1].fell_back:  # rows that fell back send no requests
                found.append(row)
            else:
                self.later.add(row)
                self.waiting += 1
        return found

    def _asked(self, example: Example) -> Any:
        return example.prompt if self._number == 0 else [example.prompt, example.answer, example.response]
