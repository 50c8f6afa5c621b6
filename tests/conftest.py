"""Ctrl-C reaches the programs that tests start, however the tests themselves were started; what collecting the tests
has imported is looked through for garbage once and not after every training; and new stores are copies of an empty one.
"""

import functools
import gc
import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from refinery.store.database import Database

if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:  # as a shell starts what runs in the background
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """A million objects that stay: one look at all of them takes longer than training the tiny model does."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.fixture(scope="module", autouse=True)
def _what_stays_is_frozen() -> None:
    """Libraries that earlier tests loaded: accelerate collects garbage several times a training."""
    gc.collect()
    gc.freeze()


def pytest_unconfigure() -> None:
    gc.unfreeze()  # else DuckDB's bindings report all of their types as leaked when the process ends


@pytest.fixture(scope="session", autouse=True)
def _new_stores_are_copies(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Making the tables takes 90 ms, copying them 2. Tests of the store itself make theirs as the product does."""
    folder = tmp_path_factory.mktemp("empty")
    Database(folder / "store.duckdb")
    empty, begin = (folder / "store.duckdb").read_bytes(), Database.__init__

    @functools.wraps(begin)
    def begin_as_copy(self: Database, path: Path | str, **options: Any) -> None:
        if not options.get("read_only") and not Path(path).exists() and Path(path).parent.is_dir():
            copy = folder / f"{id(self)}"
            copy.write_bytes(empty)
            with suppress(OSError):  # another thread was first, or it is another disk
                os.link(copy, path)
            copy.unlink()
        begin(self, path, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Database, "__init__", begin_as_copy)
        yield
