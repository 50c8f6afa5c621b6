"""The progress of measures that take long, for whoever listens."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

import numpy as np

type Listener = Callable[[str, int, int], None]
"""Takes what is done, how much of it, and of how much; 0 if that is not counted."""

PART = 250
"""Texts that are encoded between two reports."""
_listener: ContextVar[Listener | None] = ContextVar("listener", default=None)


@contextmanager
def listening(listener: Listener) -> Iterator[None]:
    with _listener.set(listener):
        yield


def tell(what: str, done: int = 0, total: int = 0) -> None:
    if listener := _listener.get():
        listener(what, done, total)


def encode_texts(encoder: Any, texts: Sequence[str], what: str = "embedding answers") -> dict[str, np.ndarray]:
    """Return each text's unit vector in float64; zeros for one that cannot be read."""
    distinct = sorted(set(texts), key=lambda text: (len(text), text))  # a part then needs little padding
    vectors: dict[str, np.ndarray] = {}
    for start in range(0, len(distinct), PART):
        tell(what, start, len(distinct))
        part = distinct[start : start + PART]
        vectors.update(zip(part, np.asarray(encoder.encode(part), dtype=np.float64), strict=True))
    if distinct:
        tell(what, len(distinct), len(distinct))
    return vectors
