"""Make text from rows, files and servers safe to print: a terminal obeys control characters instead of showing them."""

import re
import sys
import textwrap
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from typing import Any, TextIO

from refinery.errors.secrets import mask_known, mask_secrets, remember_environment

_CONTROLS = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
"""Control characters except tab and line feed, marks that reorder the text around them, and lone surrogates."""
PICTURES = 0x2400
"""Unicode's Control Pictures begin here, in the order of ASCII."""


def escape_controls(text: str) -> str:
    """Replace each control character with a visible mark, such as ␛ for an escape."""
    return _CONTROLS.sub(
        lambda match: chr(PICTURES + ord(match[0])) if match[0] < " " else "\ufffd", text.replace("\r\n", "\n")
    )


def printable(text: str) -> str:
    """Return text without control characters and remembered credentials."""
    return escape_controls(mask_known(text))


class _MaskedStream:
    """A text stream that masks remembered credentials. Control characters pass: progress bars are drawn with them."""

    def __init__(self, stream: TextIO):
        self._stream = stream

    def write(self, text: str) -> int:
        masked = mask_known(text) if isinstance(text, str) else text
        try:
            self._stream.write(masked)
        except UnicodeEncodeError:  # a locale that lacks a letter of the user's rows
            self._stream.write(masked.encode(self.encoding, "backslashreplace").decode(self.encoding))
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


@contextmanager
def masked_output() -> Iterator[None]:
    """Mask credentials in all that the block prints, libraries included, and in the traceback of a bug in it."""
    remember_environment()
    streams: list[Any] = [stream and _MaskedStream(stream) for stream in (sys.stdout, sys.stderr)]  # None if closed
    try:
        with redirect_stdout(streams[0]), redirect_stderr(streams[1]):
            yield
    except Exception:
        sys.excepthook = _print_traceback
        raise


def _print_traceback(*exception: Any) -> None:
    sys.stderr.write(escape_controls(mask_secrets("".join(traceback.format_exception(*exception)))))


def wrap_prose(text: str, width: int) -> str:
    """Break lines between words, and never inside an interval. A line with a command stays whole, to be copied."""

    def wrap(line: str) -> str:
        if re.search(r"\b(refinery|pip) [a-z]", line):
            return line
        glued = re.sub(r"\[[^][]{1,30}\]|`[^`]{1,40}`", lambda match: match[0].replace(" ", "\0"), line)
        indent = " " * (len(line) - len(line.lstrip()))
        lines = textwrap.wrap(glued, width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
        return "\n".join(lines).replace("\0", " ")

    return "\n".join(map(wrap, text.split("\n")))
