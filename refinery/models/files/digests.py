"""Content digests of files. Digests of large files are cached in the user's cache folder by path, size and modification
time, so each is read once."""

import json
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from refinery.files.atomic import writing_atomically
from refinery.files.outputs import cache_folder
from refinery.records import file_digest

SMALL = 1 << 20
"""Bytes up to which a file is simply hashed again."""


def file_digests(files: Iterable[Path]) -> dict[str, str]:
    """Return each file's SHA-256, by file name."""
    memory = _remembered()
    before = dict(memory)
    found = {file.name: _digest(file, memory) for file in files}
    if memory != before:
        _remember(memory)
    return found


def _digest(file: Path, memory: dict[str, Any]) -> str:
    status = file.stat()
    stamp = [status.st_size, status.st_mtime_ns]
    key = str(file.resolve())
    if status.st_size > SMALL and (known := memory.get(key)) and known[:2] == stamp:
        return str(known[2])
    value = file_digest(file)
    if status.st_size > SMALL:
        memory[key] = [*stamp, value]
    return value


def _remembered() -> dict[str, Any]:
    try:
        found = json.loads((cache_folder() / "weights.json").read_text("utf-8"))
    except OSError, ValueError:
        return {}
    return found if isinstance(found, dict) else {}


def _remember(memory: dict[str, Any]) -> None:
    """Best effort: without a cache folder the files are hashed again."""
    with suppress(OSError), writing_atomically(cache_folder() / "weights.json", concurrent=True) as partial:
        partial.write_text(json.dumps(memory), "utf-8")
