"""The file of decisions: JSON lines beside the spec. New lines go to its end, and of a row the last one counts, so a
text that was typed is never overwritten."""

import os
import stat
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, ValidationError, model_validator

from refinery.errors import UserError
from refinery.files.atomic import writing_atomically
from refinery.files.outputs import RECORDS
from refinery.records import DECISIONS_SUFFIX

Kind = Literal["accept", "keep", "edit", "drop"]


class TurnText(BaseModel):
    """A new text for a turn of the prompt."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    turn: int = Field(ge=0)
    reference: str
    text: str


def _lower(value: Any) -> Any:
    return value.strip().lower() if isinstance(value, str) else value


class Decision(BaseModel):
    """One line; docs/review.md explains the keys."""

    model_config = ConfigDict(extra="forbid", frozen=True, coerce_numbers_to_str=True)

    decision: Annotated[Kind, BeforeValidator(_lower)]
    id: str | None = None
    question: str | None = None
    reference: str | None = None
    text: str | None = None
    turns: tuple[TurnText, ...] = ()
    note: str | None = None
    row: str | None = None
    sampled: str | None = None
    at: str | None = None
    line: int = Field(0, exclude=True)

    @model_validator(mode="after")
    def _is_complete(self) -> Decision:
        if self.id is None and self.question is None and self.row is None:
            raise ValueError('it names no row; add "id" or "question"')
        if self.decision in ("accept", "edit") and not (self.text or "").strip():
            raise ValueError(f'"{self.decision}" needs the answer under "text"')
        return self

    @property
    def key(self) -> tuple[str | None, ...]:
        """Equal for two lines on the same row."""
        return self.id, self.row, self.question, self.reference


def name_decisions(spec_file: Path) -> Path:
    return spec_file.with_suffix(DECISIONS_SUFFIX)


def read_decisions(path: Path) -> tuple[Decision, ...]:
    """Return every line in order; none if there is no file. Raises UserError for a line that is no decision."""
    return _parse_lines(path, _read_bytes(path))


def _read_bytes(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
    except OSError as error:
        raise UserError(f"{path}: cannot be read ({error.strerror})") from None


@lru_cache(maxsize=1)
def _parse_lines(path: Path, content: bytes) -> tuple[Decision, ...]:
    try:
        lines = content.decode("utf-8-sig").split("\n")
    except UnicodeDecodeError:
        raise UserError(f"{path}: not UTF-8; save it in that encoding") from None
    decisions = []
    for number, line in enumerate(lines, 1):
        if not line.strip():
            continue
        try:
            decisions.append(Decision.model_validate_json(line).model_copy(update={"line": number}))
        except ValidationError as error:
            raise UserError(f"{path}:{number}: {_describe_mistake(error)}; mend the line, or delete it") from None
    return tuple(decisions)


def _describe_mistake(error: ValidationError) -> str:
    first = error.errors()[0]
    key = ".".join(map(str, first["loc"]))
    if first["type"] == "extra_forbidden":
        return f'a decision has no key "{key}"'
    message = first["msg"].removeprefix("Value error, ").replace("line 1 column", "column")
    return f'"{key}": {message}' if key else message


def add_decisions(path: Path, decisions: Sequence[Decision], store_file: Path) -> None:
    """A new file is no more readable than the store, whose texts it quotes."""
    added = "".join(each.model_dump_json(exclude_defaults=True) + "\n" for each in decisions).encode()
    with _locked(path):
        content = _read_bytes(path)
        if content and not content.endswith(b"\n"):
            content += b"\n"
        _save(path, content + added, like=path if path.exists() else store_file)


def remove_decisions(path: Path, is_meant: Callable[[Decision], bool]) -> list[Decision]:
    """Take lines out of the file, and return them."""
    with _locked(path):
        content = _read_bytes(path)
        removed = [each for each in _parse_lines(path, content) if is_meant(each)]
        numbers = {each.line for each in removed}
        if removed:
            kept = (line for number, line in enumerate(content.split(b"\n"), 1) if number not in numbers)
            _save(path, b"\n".join(kept), like=path)
    return removed


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    """The lock has a file of its own, since each change replaces the file of decisions."""
    from filelock import FileLock  # commands that only read decisions start without it

    try:
        with FileLock(path.parent / RECORDS / f"{path.name}.lock", fallback_to_soft=False):
            yield
    except OSError as error:
        raise UserError(f"{path}: the decision cannot be saved ({error.strerror})") from None


def _save(path: Path, content: bytes, like: Path) -> None:
    with writing_atomically(path.resolve()) as partial, partial.open("wb") as file:  # a link stays one
        os.fchmod(file.fileno(), stat.S_IMODE(like.stat().st_mode) | stat.S_IWUSR)
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
