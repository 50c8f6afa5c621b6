"""Tell listeners of the tokens that this process generates: a batch of answers may take minutes to end."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

TokenListener = Callable[[int, Sequence[int]], None]
"""Receives (new tokens, the lengths in tokens of the answers that ended with them), in the generating thread."""

_listeners: list[TokenListener] = []


@contextmanager
def listening(listener: TokenListener) -> Iterator[None]:
    _listeners.append(listener)
    try:
        yield
    finally:
        _listeners.remove(listener)


def report_tokens(count: int, ended_lengths: Sequence[int] = ()) -> None:
    for listener in tuple(_listeners):
        listener(count, ended_lengths)
