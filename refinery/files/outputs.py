"""Write a file for the user without destroying one of theirs.

The digest of each output is recorded in the hidden folder RECORDS beside it. So a command can tell its own unchanged
file, which it replaces, from one that was edited or is somebody else's.
"""

import logging
import os
import shutil
import stat
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile

from refinery.errors import UserError
from refinery.records import digest, file_digest

RECORDS = ".refinery"


def refuse_foreign(path: Path, cure: str) -> None:
    """Raise UserError if the user named a file that no command has written. Call it before the work begins."""
    if _has_content(path) and not _read_digests(path):
        raise UserError(f"{path} exists, and Refinery has no record of writing it; {cure}")


@contextmanager
def replacing(path: Path, *, force: bool = False, keep_in: Path | None = None) -> Iterator[Path]:
    """Yield a path to write, which then takes the place of `path`, whole or not at all. Raises OSError.

    Anything there but our own unchanged output is kept under another name, unless `force`: beside it, or in the folder
    `keep_in` where a tool would read it as one more file of rows.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    with _working_beside(path) as folder:
        new = folder / path.name
        yield new
        digests = [file_digest(new)]
        if path.is_file():
            new.chmod(stat.S_IMODE(new.stat().st_mode & (path.stat().st_mode | stat.S_IRWXU)))  # stays as private
            old_digest = file_digest(path)
            if old_digest in _read_digests(path):
                digests.append(old_digest)  # in case of a kill before the file is replaced
            elif old_digest != digests[0] and _has_content(path) and not force:
                _set_aside(path, keep_in)
        record = _find_record(path)
        record.parent.mkdir(exist_ok=True)
        record.write_text("\n".join(digests), "ascii")
        new.replace(path)


@contextmanager
def _working_beside(path: Path) -> Iterator[Path]:
    """Yield an empty folder, which is locked while it is in use. So those that a kill has left can be removed."""
    prefix = f".writing-{digest(path.name, 8)}-"
    for left in path.parent.glob(f"{prefix}*"):
        with suppress(OSError), _lock_folder(left):
            shutil.rmtree(left)
    # another writer of this path may find the folder unlocked at the end, and remove it too
    with TemporaryDirectory(dir=path.parent, prefix=prefix, ignore_cleanup_errors=True) as folder, ExitStack() as stack:
        with suppress(OSError):  # a file system without locks, where nothing is removed either
            stack.enter_context(_lock_folder(Path(folder)))
        yield Path(folder)


def _lock_folder(folder: Path) -> AbstractContextManager[object]:
    from filelock import FileLock  # commands that write nothing start without it

    return FileLock(folder / ".lock", blocking=False, fallback_to_soft=False)


def refuse_unwritable(path: Path, cure: str) -> None:
    """Raise UserError if no file can be made there. Call it before the work begins."""
    folder = next(each for each in path.absolute().parents if each.exists())
    try:
        TemporaryFile(dir=folder).close()
    except OSError as error:
        raise UserError(f"{path}: cannot be written ({error.strerror}); {cure}") from None


def write_output(path: Path, text: str, *, force: bool = False, keep_in: Path | None = None) -> None:
    """`replacing`, for a text."""
    with replacing(path, force=force, keep_in=keep_in) as new:
        new.write_text(text, "utf-8", newline="")


def remove_output(path: Path, *, keep_in: Path | None = None) -> None:
    """Delete an output that is no longer made, or keep it as `replacing` would."""
    if path.is_file() and file_digest(path) not in _read_digests(path):
        _set_aside(path, keep_in)
    path.unlink(missing_ok=True)
    _find_record(path).unlink(missing_ok=True)


def _set_aside(path: Path, folder: Path | None) -> None:
    stem, dot, suffixes = path.name.partition(".")
    names = ((folder or path.parent) / f"{stem}.kept-{number}{dot}{suffixes}" for number in count(1))
    kept = path.rename(next(name for name in names if not name.exists()))
    logging.getLogger("refinery").warning(f"{path} may have been edited since it was written, and is kept as {kept}")


def _has_content(path: Path) -> bool:
    return path.is_file() and path.stat().st_size > 0


def _find_record(path: Path) -> Path:
    return path.parent / RECORDS / f"{path.name}.sha256"


def _read_digests(path: Path) -> list[str]:
    record = _find_record(path)
    return record.read_text("ascii", "replace").split() if record.is_file() else []


def cache_folder() -> Path:
    """The user's folder for what Refinery can make again."""
    base = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(base) / "refinery"
