"""The two kinds of expected failure.

A `UserError` is something the user can fix: one clear line, exit code 2, no traceback. A `RowError` is a row that
could not be processed: it is caught where rows are run and stored as that row's outcome, never raised further.
Everything else is a bug and keeps its traceback.

No message holds a credential (secrets.py) or a control character (terminal.py). disks.py words file system errors.
"""

import difflib
import traceback
import unicodedata
from collections.abc import Collection, Iterable, Sequence

from refinery.errors.disks import describe_disk_error
from refinery.errors.secrets import mask_known, mask_secrets
from refinery.errors.terminal import escape_controls


class UserError(Exception):
    """A mistake the user can fix. The message is one line with the location, the problem and the fix."""

    def __str__(self) -> str:
        return escape_controls(mask_secrets(super().__str__()))


class Bug(str):
    """A one-line message for a part that failed with a bug while the others continued. It keeps the traceback as text,
    because the exception would hold the part's model in memory."""

    traceback: str

    @classmethod
    def of(cls, label: str, error: Exception) -> Bug:
        """The traceback is empty if the cause is no bug after all, but a full disk or the like."""
        disk = describe_disk_error(error)
        line = cls(mask_secrets(f"{label}: " + (disk or f"{type(error).__name__}: {str(error).partition(chr(10))[0]}")))
        line.traceback = "" if disk else mask_secrets("".join(traceback.format_exception(error)))
        return line


class Bugs(Exception):
    """Parts of a run failed, at least one with a bug. Holds their tracebacks and messages; exit code 1."""


def together(head: str, lines: Sequence[str]) -> Exception:
    """Combine the failed parts into one error: Bugs if any is a bug, else UserError."""
    text = "\n".join([head, *lines])
    traces = [line.traceback for line in lines if isinstance(line, Bug) and line.traceback]
    return Bugs(escape_controls(mask_secrets("\n".join([*traces, text])))) if traces else UserError(text)


class RowError(Exception):
    """One row failed. `reason` is a fixed snake_case word that is stored and counted; `detail` is for people.

    `transient` rows (an overloaded server) are retried when the command is run again. The others (a prompt longer than
    the context) would fail the same way and are not retried.
    """

    def __init__(self, reason: str, detail: str = "", *, transient: bool = False):
        detail = mask_known(detail)
        super().__init__(f"{reason}: {detail}" if detail else reason)
        self.reason, self.detail, self.transient = reason, detail, transient


def one_line(error: BaseException, most: int = 300) -> str:
    """Return the error's message on one line, truncated to `most`. Its first line alone often ends in a colon."""
    text = " ".join(mask_known(str(error)).split())
    return text if len(text) <= most else f"{text[: most - 4]} ..."


def list_some(names: Sequence[str], shown: int = 8) -> str:
    return ", ".join(names[:shown]) + f" and {len(names) - shown:,} more" * (len(names) > shown)


def closest(word: str, known: Iterable[str]) -> str:
    """Return the most similar known word, ignoring case and character width; "" if none is close."""
    names = {_folded(each): str(each) for each in known}
    close = difflib.get_close_matches(_folded(word), names, n=1, cutoff=0.6)
    return names[close[0]] if close else ""


def _folded(word: object) -> str:
    return unicodedata.normalize("NFKC", str(word)).casefold()


def check_known(what: str, name: str, known: Collection[str], where: str = "") -> None:
    """Raise UserError if `name` is not in `known`. The message suggests a close match and lists all names."""
    if name not in known:
        there = f"there are: {', '.join(known)}" if known else "there are none"
        raise UserError(f'no {what} "{name}"{where}{did_you_mean(name, known)}; {there}')


def did_you_mean(word: str, known: Iterable[str]) -> str:
    """Return ' (did you mean "x"?)' if a known word is close, else ''."""
    return f' (did you mean "{found}"?)' if (found := closest(word, known)) else ""
