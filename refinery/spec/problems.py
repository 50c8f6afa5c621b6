"""A mistake in a spec and its position, shown as `file:line:column: message`, the line and a caret."""

import re
import unicodedata
from collections.abc import Sequence
from dataclasses import dataclass, field

from refinery.errors import UserError
from refinery.errors.secrets import mask_secrets
from refinery.params import ENV_KEY

_KEY = re.compile(
    rf"""(api_key["']?\s*[:=]\s*)(?!(?P<q>["']?){ENV_KEY}(?P=q)\s*(?:[,}}#]|$))"""
    r"""("[^"]*"?|'[^']*'?|\$\{[^}]*\}?[^\s,}]*|[^\s,}]+)"""
)
_PASSWORD = re.compile(r"(://[^\s:/@]*:)([^\s@]+)(?=@)")
SNIPPET = 110  # characters of the line shown under a message


@dataclass(frozen=True, slots=True)
class Place:
    """Lines and columns count from 1."""

    file: str
    line: int
    column: int
    lines: Sequence[str] = field(default=(), repr=False, compare=False)
    """All lines of the source."""

    @property
    def text(self) -> str:
        """The whole source line."""
        return self.lines[self.line - 1] if self.line <= len(self.lines) else ""

    def find(self, word: str) -> Place:
        """Return the first position of `word` at or after this one; this position if it is not found."""
        for line in range(self.line, len(self.lines) + 1):
            column = self.lines[line - 1].find(word, self.column - 1 if line == self.line else 0)
            if column >= 0:
                return Place(self.file, line, column + 1, self.lines)
        return self

    def moved(self, *, lines: int = 0, columns: int = 0) -> Place:
        return Place(self.file, max(1, self.line + lines), self.column + columns, self.lines)

    def __str__(self) -> str:
        return f"{self.file}:{self.line}:{self.column}"

    def snippet(self) -> str:
        """The line with a caret under the column; a key or token written out in it is masked."""
        text = _KEY.sub(lambda match: match.group(1) + "*" * len(match.group(3)), self.text.rstrip("\n"))
        text = _PASSWORD.sub(lambda match: match.group(1) + "*" * len(match.group(2)), text)
        text = mask_secrets(text)
        start = max(0, self.column - 1 - SNIPPET // 2) if len(text) > SNIPPET else 0
        before = text[start : self.column - 1]
        pad = "".join("\t" if c == "\t" else " " * _width(c) for c in before)
        number = str(self.line)
        return f"  {number} | {text[start : start + SNIPPET]}\n  {' ' * len(number)} | {pad}^"


def _width(character: str) -> int:
    if unicodedata.combining(character):
        return 0
    return 2 if unicodedata.east_asian_width(character) in "WF" else 1


@dataclass(frozen=True, slots=True)
class Problem:
    place: Place
    message: str

    def __str__(self) -> str:
        head = f"{self.place}: {self.message}"
        return f"{head}\n{self.place.snippet()}" if self.place.text.strip() else head

    def plain(self) -> dict[str, str | int]:
        """For editors and CI. Lines and columns count from 1."""
        place = self.place
        return {"file": place.file, "line": place.line, "column": place.column, "message": mask_secrets(self.message)}


class SpecErrors(UserError):
    """Every mistake of a spec at once, in the order of the file: `file:line:column: message`, the line, a caret."""

    def __init__(self, problems: Sequence[Problem]):
        unique = dict.fromkeys(problems)
        self.problems = sorted(unique, key=lambda p: (p.place.file, p.place.line, p.place.column))
        super().__init__("\n".join(str(problem) for problem in self.problems))
