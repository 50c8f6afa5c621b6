"""A document's blocks: from the cache, or from its converter.

The converters of PDFs and office files are compiled code. They run in a process of their own, so that a file
on which one crashes or hangs costs no other file.
"""

import faulthandler
import json
import os
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

from refinery.data import limits
from refinery.data.content import readable
from refinery.data.formats.documents import markup, office, pdf
from refinery.data.formats.documents.blocks import read_blocks
from refinery.data.formats.documents.passages import Block, Unreadable
from refinery.errors import UserError, one_line
from refinery.files.outputs import cache_folder
from refinery.versions import NotInstalled

VERSION = 2
"""Raise it when the same file gives other passages."""
MARKDOWN, TEXT = (".md", ".markdown", ".mdx"), (".txt", ".text")
COMPILED: dict[str, Callable[[Path], str]] = {
    ".pdf": pdf.convert_pdf,
    **dict.fromkeys(office.MEDIA_TYPES, office.convert_office),
}
CONVERTERS: dict[str, Callable[[Path], str]] = {
    **dict.fromkeys(MARKDOWN, markup.convert_markdown),
    **dict.fromkeys(TEXT, markup.convert_text),
    **dict.fromkeys((".html", ".htm", ".xhtml"), markup.read_html),
    **COMPILED,
}

_failures: dict[str, str] = {}
"""By a file's stamp. A command reads its source several times, and should wait for a hanging converter once."""


class Reader:
    """Close it after the last file."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[str] | None = None
        self._has_saved = False

    def read(self, file: Path) -> list[Block] | str:
        """Return the blocks, or why there are none."""
        with readable(file):
            status = file.stat()
        if file.suffix.lower() not in CONVERTERS:
            return f"{file.suffix} files are not read; save it as .docx, PDF, HTML, Markdown or text"
        if status.st_size > limits.PROSE_FILE_BYTES:
            return f"too large: more than the limit of {limits.megabytes(limits.PROSE_FILE_BYTES)}; split it"
        file = file.absolute()
        stamp = json.dumps([str(file), VERSION, status.st_size, status.st_mtime_ns, status.st_ctime_ns])
        found = _failures.get(stamp) or _load(file, stamp)
        if found is not None:
            return found
        found = self._convert_apart(file) if file.suffix.lower() in COMPILED else _convert(file)
        if isinstance(found, str):
            _failures[stamp] = found
        else:
            _save(file, stamp, found)
            self._has_saved = True
        return found

    def close(self) -> None:
        self._stop()
        if self._has_saved:
            _forget_deleted()

    def _stop(self) -> None:
        if self._process:
            self._process.kill()
            self._process.communicate()
            self._process = None

    def _convert_apart(self, file: Path) -> list[Block] | str:
        if self._process is None:
            command = [sys.executable, "-P", "-c", f"import {__name__} as it; it.serve()"]  # -P: not from this folder
            pipe = subprocess.PIPE
            self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL, text=True)
        assert self._process.stdin and self._process.stdout
        request = json.dumps([str(file), limits.PROSE_BYTES, limits.PROSE_SECONDS])
        with suppress(BrokenPipeError):  # then no reply comes
            print(request, file=self._process.stdin, flush=True)
        reply = self._process.stdout.readline()
        if not reply.endswith("\n"):
            self._stop()
            return f"its reader crashed, or took more than {limits.PROSE_SECONDS} seconds; split it, or save it again"
        found = json.loads(reply)
        return found if isinstance(found, str) else [Block(*each) for each in found]


def _convert(file: Path) -> list[Block] | str:
    try:
        return read_blocks(CONVERTERS[file.suffix.lower()](file))
    except (Unreadable, NotInstalled) as error:
        return str(error)
    except UserError as error:
        return str(error).removeprefix(str(file)).lstrip(": ")
    except Exception as error:  # the parsers raise errors of any type on a damaged file
        return f"it is broken ({one_line(error, 80)}); save it again"


def serve() -> None:
    replies = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # what a library prints is no reply
    for request in sys.stdin:
        name, limits.PROSE_BYTES, seconds = json.loads(request)
        faulthandler.dump_traceback_later(seconds, exit=True)  # a signal's handler would wait for the compiled code
        found = _convert(Path(name))
        faulthandler.cancel_dump_traceback_later()
        print(json.dumps(found), file=replies, flush=True)


# ---- the cache: an entry for each path, with its stamp in the first line


def _find_entry(file: Path) -> Path:
    return cache_folder() / "documents" / sha256(os.fsencode(file)).hexdigest()


def _load(file: Path, stamp: str) -> list[Block] | None:
    with suppress(OSError, ValueError), _find_entry(file).open() as entry:  # a torn entry is no JSON
        if entry.readline() == f"{stamp}\n":
            return [Block(*each) for each in json.load(entry)]
    return None


def _save(file: Path, stamp: str, blocks: list[Block]) -> None:
    entry = _find_entry(file)
    with suppress(OSError):
        entry.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        entry.write_text(f"{stamp}\n{json.dumps(blocks)}")


def _forget_deleted() -> None:
    """No text should outlive its document in a folder that its owner does not think of."""
    for entry in (cache_folder() / "documents").glob("*"):
        with suppress(OSError, ValueError):
            with entry.open() as lines:
                name = json.loads(lines.readline())[0]
            if not Path(name).exists():
                entry.unlink()
