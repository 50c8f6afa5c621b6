"""Write a file or a folder whole or not at all. Light: a user's trainer imports this with `AnchorCallback`."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def writing_atomically(path: Path, *, concurrent: bool = False) -> Iterator[Path]:
    """Yield a path to write, which is then renamed to `path`. Unlike outputs.py, it keeps nothing that was there.

    What a kill leaves is removed by the next write. With `concurrent`, several processes may write `path` at once; each
    then has a name of its own, which nothing removes after a kill.
    """
    partial = path.with_name(f".{path.name}.{os.getpid() if concurrent else 'partial'}")
    path.parent.mkdir(parents=True, exist_ok=True)
    _remove(partial)
    try:
        yield partial
        partial.replace(path)
    finally:
        _remove(partial)


def _remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path, ignore_errors=True)
    else:
        path.unlink(missing_ok=True)
