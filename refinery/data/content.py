"""Decompress and decode a file based on its bytes, regardless of its name."""

import bz2
import gzip
import io
import json
import lzma
import re
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import Any, BinaryIO, TextIO

from refinery.data import limits
from refinery.errors import UserError

HEAD = 1 << 20
"""Bytes read to detect a file's type."""
READ_AHEAD = 1 << 18
"""Bytes that a decompressor may have taken from its file without having unpacked them."""
MAX_STRAY = 1
NOT_UTF8 = "not UTF-8; save the file again in that encoding (Excel calls it CSV UTF-8)"
NO_DATA = {
    b"version https://git-lfs.github.com/spec/": "a Git LFS pointer, not the data itself: fetch it with `git lfs pull`",
    b"<!doctype html": "a web page, not data: download the file itself (on Hugging Face the address has /resolve/)",
    b"<html": "a web page, not data: download the file itself (on Hugging Face the address has /resolve/)",
    b"%pdf-": "a PDF, not a file of rows",
}


def open_zstd(file: BinaryIO | Path, mode: str = "rb") -> Any:
    from compression import zstd  # a Python built without libzstd lacks it, and still reads all other files

    return zstd.open(file, mode)  # type: ignore[call-overload]


PACKED = {b"\x1f\x8b": gzip.open, b"\x28\xb5\x2f\xfd": open_zstd, b"BZh": bz2.open, b"\xfd7zXZ\0": lzma.open}
"""For reading, by a file's first bytes."""
PACKERS: dict[str, Callable[..., Any]] = {".gz": gzip.open, ".zst": open_zstd, ".bz2": bz2.open, ".xz": lzma.open}
"""For writing, by a file's name."""


def without_packing(path: Path) -> Path:
    return path.with_suffix("") if path.suffix.lower() in PACKERS else path


def find_suffix(path: Path) -> str:
    """Return the file extension in lower case, ignoring a compression suffix."""
    return without_packing(path).suffix.lower()


class _Unpacking(io.RawIOBase):
    """The content of a compressed file. Reading raises UserError once it grows out of all proportion to the file."""

    def __init__(self, path: Path, opener: Any):
        self._path, self._packed = path, path.open("rb")
        self._file = opener(self._packed)
        self._size, self._line = 0, 1

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        try:
            data = self._file.read(min(len(buffer), limits.CHUNK))
        except Exception as error:
            if type(error).__name__ == "ZstdError":  # no OSError, unlike gzip's and bzip2's
                raise OSError(str(error)) from None
            raise
        buffer[: len(data)] = data
        self._size += len(data)
        self._line += data.count(b"\n")
        cure = "unpack it first if it really holds rows"
        limits.check_unpacked(self._size, self._packed.tell(), f"{self._path}:{self._line}", cure)
        return len(data)

    def probe(self) -> None:
        """Read on for as long as the ratio may be over the limit, which is much faster than parsing up to there."""
        while self._size > limits.UNPACKED_RATIO * (self._packed.tell() - READ_AHEAD) and self.read(limits.CHUNK):
            pass

    def close(self) -> None:
        with self._packed:
            self._file.close()
        super().close()


class Content:
    """A decompressed file. Its encoding is read lazily, since not every file is text."""

    def __init__(self, path: Path, head: bytes):
        self.path, self.head = path, head
        """The first HEAD bytes."""

    @cached_property
    def encoding(self) -> str:
        """UTF-8, -16 or -32. Raises UserError for a code page, since a guess at which one may give wrong letters."""
        encoding = json.detect_encoding(self.head)
        if encoding == "utf-8" and not self.head.isascii():
            _refuse_code_page(self.path, self.head)
        return encoding

    def is_plain(self) -> bool:
        """Whether the file is uncompressed UTF-8 without a BOM."""
        with self.path.open("rb") as file:
            return self.encoding == "utf-8" and file.read(100) == self.head[:100]

    def beginning(self) -> str:
        """Return the decoded head, without the BOM and leading whitespace."""
        return self.head.decode(self.encoding, "ignore").lstrip("\ufeff \t\r\n")

    def bytes(self) -> BinaryIO:
        return _unpacked(self.path)

    def is_larger_than(self, size: int) -> bool:
        """Whether the decompressed file has more than `size` bytes. Holds none of them."""
        with self.bytes() as file:
            if file.seekable():
                return file.seek(0, io.SEEK_END) > size
            while size >= 0 and (chunk := file.read(limits.CHUNK)):
                size -= len(chunk)
        return size < 0

    def text(self) -> TextIO:
        """Open as text, with line endings unchanged. An undecodable byte becomes a lone surrogate."""
        return io.TextIOWrapper(self.bytes(), self.encoding, "surrogateescape", newline="")


@contextmanager
def readable(path: Path) -> Iterator[None]:
    """Raise UserError if the file cannot be read or is truncated."""
    try:
        yield
    except (UnicodeError, OSError, EOFError, lzma.LZMAError, zlib.error) as error:
        raise UserError(f"{path}: cannot be read: {error}") from None


@contextmanager
def unchanged(paths: Iterable[Path]) -> Iterator[None]:
    """Raise UserError if one of these files is written while the block reads it. That error replaces one that the block
    raises, as half a file has faults that the whole has not."""
    before = {path: _stamp(path) for path in paths}

    def check() -> None:
        for path, stamp in before.items():
            if _stamp(path) != stamp:
                raise changed_meanwhile(path) from None

    try:
        yield
    except UserError, OSError:
        check()
        raise
    check()


def changed_meanwhile(path: Path | str) -> UserError:
    return UserError(f"{path}: changed while it was read; run the same command again when it is written to its end")


def _stamp(path: Path) -> tuple[int, ...]:
    """Includes the change time, which a program that restores the modification time cannot set."""
    try:
        status = path.stat()
    except OSError:
        return ()
    return status.st_size, status.st_mtime_ns, status.st_ctime_ns


def look(path: Path) -> Content:
    """Read a file's head. Raises UserError if the file is unreadable or is not data."""
    with readable(path), _unpacked(path) as file:
        head = file.read(HEAD)
        if isinstance(raw := getattr(file, "raw", None), _Unpacking):
            with suppress(OSError, EOFError, lzma.LZMAError, zlib.error):  # reported when the rows are read
                raw.probe()
    start = head[:100].lstrip().lower()
    if message := next((message for mark, message in NO_DATA.items() if start.startswith(mark)), None):
        raise UserError(f"{path} is {message}")
    return Content(path, head)


def text_of(path: Path, max_bytes: int = limits.DOCUMENT_BYTES) -> str:
    """Return the text of a file, with \\n line endings. Raises UserError if it is not valid text, or too large."""
    content = look(path)
    with unchanged([path]), readable(path), content.text() as file:
        if content.is_larger_than(max_bytes):
            limit = f"more than the limit of {limits.megabytes(max_bytes)} for such a file"
            raise UserError(f"{path}: too large: {limit}; save its rows as JSON lines")
        text = file.read()
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    try:
        text.encode("utf-8")
    except UnicodeEncodeError as error:
        line = text.count("\n", 0, error.start) + 1
        raise UserError(f"{path}:{line}: {NOT_UTF8}") from None
    return text


def _unpacked(path: Path) -> BinaryIO:
    with path.open("rb") as file:
        start = file.read(6)
    opened = next((opened for mark, opened in PACKED.items() if start.startswith(mark)), None)
    return io.BufferedReader(_Unpacking(path, opened), 1 << 16) if opened else path.open("rb")


def _refuse_code_page(path: Path, head: bytes) -> None:
    """A stray byte in UTF-8 spoils only its own row."""
    text = head.decode("utf-8", "surrogateescape")
    stray = len(re.findall("[\udc80-\udcff]", text))
    letters = len(text) - len(text.encode("ascii", "ignore")) - stray
    if stray > max(letters, MAX_STRAY):
        line = re.split("[\udc80-\udcff]", text, maxsplit=1)[0].count("\n") + 1
        raise UserError(f"{path}:{line}: {NOT_UTF8}")
