"""Write a file for the user without destroying one of theirs.

The digest of each output is recorded in the hidden folder RECORDS beside it. So a command can tell its own unchanged
file, which it replaces, from one that was edited or is somebody else's.
"""

import logging
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

from refinery.errors import UserError
from refinery.records import file_digest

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
    with TemporaryDirectory(dir=path.parent, prefix=".writing-") as folder:
        new = Path(folder, path.name)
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
