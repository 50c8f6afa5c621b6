"""Tell listeners of the tokens that this process generates: a batch of answers may take minutes to end."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

TokenListener = Callable[[int, int], None]
"""Receives (new tokens, the answers that ended with them), in the generating thread."""

_listeners: list[TokenListener] = []


@contextmanager
def listening(listener: TokenListener) -> Iterator[None]:
    _listeners.append(listener)
    try:
        yield
    finally:
        _listeners.remove(listener)


def report_tokens(count: int, ended: int = 0) -> None:
    for listener in tuple(_listeners):
        listener(count, ended)
