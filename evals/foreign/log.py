"""An evaluation read from another tool's log, and helpers to open such files."""

import json
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from refinery.data import limits
from refinery.data.content import look, readable, text_of, unchanged
from refinery.errors import UserError
from refinery.records import Sample, Score

ROLE = "imported"
"""The role of the checkpoints under which other tools' evaluations are stored."""


@dataclass(frozen=True)
class Evaluation:
    """One model on one benchmark, from one file. Its rows have the checkpoint ""."""

    model: str
    about: dict[str, Any]
    """What is known of the model: arguments, revision, digest."""
    benchmark: str
    when: str
    """Sorts chronologically; the latest evaluation of a model and benchmark wins."""
    file: str
    scores: list[Score]
    samples: list[Sample]
    notes: list[str] = field(default_factory=list)
    """About this benchmark, without its name."""


def beginning(path: Path, size: int = 400) -> str:
    """The beginning of a text file, without white space."""
    return "".join(look(path).beginning()[: 2 * size].split())[:size]


def json_of(path: Path) -> Any:
    """Parse a JSON file, or raise UserError. Uses Python's parser, which accepts the NaN that other tools write."""
    return parse_json(text_of(path), str(path))


def parse_json(text: str | bytes, place: str) -> Any:
    try:
        return json.loads(text)
    except ValueError as error:
        raise UserError(f"{place}: no JSON ({error})") from error
    except RecursionError:
        raise UserError(f"{place}: {limits.too_deep(place).cause}") from None


def rows_of(path: Path) -> Iterator[dict[str, Any]]:
    """The objects of JSON lines, or of one array. As in a source, blank lines are skipped."""
    content = look(path)
    if content.beginning().startswith("["):
        yield from json_of(path)
        return
    with unchanged([path]), readable(path), content.text() as file:
        for number, line in enumerate(limits.bounded_lines(file), 1):
            if line is None:
                raise UserError(f"{path}:{number}: {limits.too_long('').detail}")
            if line := line.lstrip("\ufeff").strip():
                if not isinstance(row := parse_json(line, f"{path}:{number}"), dict):
                    raise UserError(f"{path}:{number}: a row is an object, this is {type(row).__name__}")
                yield row


def members(path: Path) -> zipfile.ZipFile:
    try:
        archive = zipfile.ZipFile(path)
    except zipfile.BadZipFile as error:
        raise UserError(f"{path}: no inspect_ai log ({error})") from error
    unpacked = sum(member.file_size for member in archive.infolist())
    limits.check_unpacked(unpacked, path.stat().st_size, str(path), "convert it to JSON with `inspect log convert`")
    return archive
