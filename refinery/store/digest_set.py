"""Large sets of 32-digit hexadecimal names, at 16 bytes per name."""

from collections.abc import Sequence

import numpy as np


class Names:
    """A grow-only set, stored as sorted arrays that are each more than twice as long as the next. Adding a batch then
    moves little data, and a lookup needs few searches."""

    def __init__(self) -> None:
        self._sorted: list[np.ndarray] = []

    def __len__(self) -> int:
        return sum(map(len, self._sorted))

    def add(self, names: Sequence[str]) -> list[bool]:
        """Add the names and return whether each was new. Raises ValueError for a malformed name."""
        if not names:
            return []
        if any(len(name) != 32 for name in names):
            raise ValueError("a name has 32 hexadecimal digits")
        given = np.frombuffer(bytes.fromhex("".join(names)), dtype="S16")
        found, first = np.unique(given, return_index=True)
        fresh = np.ones(len(found), dtype=bool)
        for known in self._sorted:
            fresh &= ~among(found, known)
        is_new = np.zeros(len(names), dtype=bool)
        is_new[first[fresh]] = True
        self._merge(found[fresh])
        return is_new.tolist()  # type: ignore[no-any-return]

    def _merge(self, found: np.ndarray) -> None:
        rest = self._sorted
        while rest and len(rest[-1]) <= 2 * len(found):
            found, rest = np.concatenate([rest[-1], found]), rest[:-1]
            found.sort(kind="stable")  # merges two sorted runs in one pass
        self._sorted = [*rest, found] if len(found) else rest


def among(found: np.ndarray, known: np.ndarray) -> np.ndarray:
    """Which of `found` are in `known`, which is sorted."""
    if not len(known):
        return np.zeros(len(found), dtype=bool)
    at = np.minimum(np.searchsorted(known, found), len(known) - 1)
    return np.asarray(known[at] == found)
