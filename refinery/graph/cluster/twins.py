"""Rows that ask what a row of another part asks: they wait for the next round, which knows the answer."""

from collections.abc import Iterator
from typing import Any

from refinery.graph.rows import Row
from refinery.records import Example, Spool, digest
from refinery.store.digest_set import Names
from refinery.store.outcomes import next_page

ROUNDS = 3
"""In the last one all answers are known."""


class Twins:
    """The rows of one round, without those whose question (in the second round: whose question and answers) another
    part has had. One process needs none of this: there two equal requests are sent once."""

    def __init__(self, rows: Iterator[Row], number: int, *, apart: bool):
        """`apart`: whether twins are to be held back at all."""
        self._rows, self._number, self._apart = rows, number, apart and number < ROUNDS - 1
        self._seen = Names()
        self.later = Spool()
        self.waiting = 0
        """Rows of the next round."""

    def take(self, most: int) -> list[Row]:
        """Rows of one part, some at least while there are any."""
        while rows := next_page(self._rows, most):
            if found := self._first(rows) if self._apart else rows:
                return found
        return []

    def _first(self, rows: list[Row]) -> list[Row]:
        """Without twins of earlier parts; those within this part stay together."""
        names = [digest(self._asked(example)) for _, example in rows]
        new = {name for name, is_new in zip(names, self._seen.add(names), strict=True) if is_new}
        found = []
        for name, row in zip(names, rows, strict=True):
            if name in new or row[1].fell_back:  # who fell back asks nothing
                found.append(row)
            else:
                self.later.add(row)
                self.waiting += 1
        return found

    def _asked(self, example: Example) -> Any:
        return example.prompt if self._number == 0 else [example.prompt, example.answer, example.response]
