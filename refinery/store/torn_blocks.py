"""Mend a DuckDB file whose writer was killed during a checkpoint.

DuckDB writes data to unused blocks, but rewrites its metadata blocks in place, and the kernel abandons a write halfway
when the process is killed. Such a torn block has lost nothing: a checkpoint fills only its unused parts, and the file's
header still points to the others. Only its checksum is wrong, for which DuckDB refuses the whole file.
"""

import fcntl
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

import duckdb
import numpy as np

HEADERS, BLOCK, CHECKSUM = 3 * 4096, 262_144, 8
"""Bytes: the file's headers, each block after them, and the checksum with which a block begins."""

WRONG_CHECKSUM = re.compile(r"does not match stored checksum \d+ in block at location (\d+)")


def has_write_ahead_log(path: Path) -> bool:
    """Whether a writer is at work or was killed: DuckDB removes the log when a checkpoint is complete."""
    return path.with_name(f"{path.name}.wal").exists()


def mend_torn_blocks(path: Path, list_metadata_blocks: Callable[[], list[int]]) -> None:
    """Correct the checksums of the metadata blocks. Any other damage is left as it is, for DuckDB to refuse.

    `list_metadata_blocks` opens the file with DuckDB, whose errors pass through.
    """
    try:
        blocks = list_metadata_blocks()
    except duckdb.Error as error:
        if not (named := WRONG_CHECKSUM.search(str(error))):
            raise
        blocks = _list_past_torn_block(path, int(named[1]), list_metadata_blocks)
    with _without_writers(path) as file:  # DuckDB reads some of them only when a query needs them
        for block in blocks:
            _correct_checksum(file, HEADERS + block * BLOCK)


def _list_past_torn_block(path: Path, offset: int, list_metadata_blocks: Callable[[], list[int]]) -> list[int]:
    """Whether a block holds metadata is known only once the file opens, so its checksum is corrected on trial."""
    with _without_writers(path) as file:
        stored = _correct_checksum(file, offset)
    blocks: list[int] = []
    try:
        blocks = list_metadata_blocks()
    finally:
        if offset not in (HEADERS + block * BLOCK for block in blocks):
            with _without_writers(path) as file:
                file.seek(offset)
                file.write(stored)
    return blocks


@contextmanager
def _without_writers(path: Path) -> Iterator[BinaryIO]:
    """Open the file under the lock that DuckDB's readers take. Raises OSError if a writer holds it."""
    with path.open("r+b") as file:
        fcntl.lockf(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        yield file


def _correct_checksum(file: BinaryIO, offset: int) -> bytes:
    """Return the checksum that was stored."""
    file.seek(offset)
    block = file.read(BLOCK)
    if len(block) == BLOCK and (checksum := compute_checksum(block)) != block[:CHECKSUM]:
        file.seek(offset)
        file.write(checksum)
    return block[:CHECKSUM]


def compute_checksum(block: bytes) -> bytes:
    """DuckDB's checksum of a block's content."""
    words = np.frombuffer(block, dtype="<u8", offset=CHECKSUM)
    return (5381 ^ int(np.bitwise_xor.reduce(words * np.uint64(0xBF58476D1CE4E5B9)))).to_bytes(CHECKSUM, "little")
