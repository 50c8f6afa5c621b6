"""Write a generated spec once. The same command finds it again and runs it with the user's edits."""

import re
import shlex
import unicodedata
from collections.abc import Callable, Sequence
from itertools import count
from pathlib import Path
from typing import Any

from refinery.data import files
from refinery.errors import UserError
from refinery.files.atomic import writing_atomically
from refinery.recipe.outline import Block, render_yaml
from refinery.records import digest, file_digest
from refinery.spec.load import checked, load_spec
from refinery.spec.spec import Spec
from refinery.spec.yaml import parse, read_text

WRITTEN_BY = "# Written by: "
WRITTEN_FOR = "# Digest of the rows that its settings were chosen for: "
_PURPOSE = re.compile(r" --(?:purpose .*|last-answer|whole-row)$")


def format_command(*words: str, **options: Any) -> str:
    """Return the command line that writes a spec; options that are None are left out."""
    given = [_format_option(name.replace("_", "-"), value) for name, value in options.items() if value is not None]
    command = shlex.join(["refinery", *words, *(word for pair in given for word in pair)])
    return "".join(char if char.isprintable() else "?" for char in command)


def _format_option(name: str, value: Any) -> list[str]:
    if isinstance(value, bool):
        return [f"--{name}" if value else f"--no-{name}"]
    return [f"--{name}", str(value)]


def _read_header(path: Path, lead: str) -> str | None:
    return next((line.removeprefix(lead) for line in read_text(path).splitlines() if line.startswith(lead)), None)


def read_command(path: Path) -> list[str]:
    """Return the words of the command that wrote a spec; none for another file."""
    try:
        return shlex.split((path.is_file() and _read_header(path, WRITTEN_BY)) or "")
    except ValueError:  # its line was edited
        return []


def is_written(path: Path, command: str, cure: str) -> bool:
    """Whether `command` has written this spec before. Raises UserError if the file is another's."""
    if not path.exists():
        return False
    earlier = _read_header(path, WRITTEN_BY)
    if earlier != command:
        by = f", written by `{earlier}`" if earlier else ""
        raise UserError(f"{path} exists{by}, and is never overwritten; edit it and run it, or {cure}")
    return True


def has_other_purpose(path: Path, command: str) -> bool:
    """Whether the spec was written by a command that differs in its last options alone: --purpose and its texts."""
    earlier = (_read_header(path, WRITTEN_BY) if path.is_file() else None) or command
    return earlier != command and _PURPOSE.sub("", earlier) == _PURPOSE.sub("", command)


def set_aside(path: Path) -> Path:
    """Give a spec the next free number, and return its new path."""
    return path.rename(next(new for n in count(1) if not (new := path.with_stem(f"{path.stem}_{n}")).exists()))


def load_written(path: Path, overrides: Sequence[str], log: Callable[[str], None]) -> Spec:
    log(f"{path} is there already, and is used as it is; delete it to have its settings chosen again")
    spec = load_spec(path, overrides)
    warn_of_changed_rows(spec, log)
    return spec


def warn_of_changed_rows(spec: Spec, log: Callable[[str], None]) -> None:
    """Say so if Refinery wrote this spec for other rows than it now reads."""
    rows = spec.source.path if spec.source else None
    earlier = _read_header(spec._file, WRITTEN_FOR) if rows and spec._file and spec._file.is_file() else None
    if rows and earlier and earlier != _digest_rows(rows):
        cure = f"delete {spec._file} and repeat the command at its top to choose them again"
        log(f"warning: {rows} has changed since the tests and token limits in {spec._file} were chosen; {cure}")


def _digest_rows(rows: str) -> str:
    return digest([file_digest(file) for file in files.files_of(Path(rows))[0]], 12)


def write_spec(path: Path, command: str, outline: Block, rows: str | None) -> None:
    """Check the spec, then write it whole or not at all. `rows`: the path of its source."""
    head = [f"{WRITTEN_BY}{command}"]
    head += [f"{WRITTEN_FOR}{_digest_rows(rows)}"] if rows else []
    head.append(
        f"# Edit it and run it again: {format_command('run', str(path))}. `refinery plan` shows the keys left out."
    )
    text = "\n".join([*head, render_yaml(outline)])
    checked(parse(text, str(path)), path)
    try:
        with writing_atomically(path) as partial:
            partial.write_text(text, "utf-8")
    except OSError as error:
        raise UserError(f"{path}: cannot be written ({error.strerror}); work in a folder of your own") from error


def name_after(path: str) -> str:
    """Return a run's name for a file, a folder or a hub id: bank for data/bank.jsonl.gz."""
    file = Path(path).expanduser().resolve()
    while re.search(r"[*?]", file.name):
        file = file.parent
    stem = re.sub(r"(?:\.[A-Za-z]+)?(?:\.(?:gz|zst|bz2|xz))?$", "", file.name, count=1) if file.is_file() else file.name
    stem = unicodedata.normalize("NFC", stem)
    kept = "".join(char if char in "_.-" or unicodedata.category(char)[0] in "LMN" else " " for char in stem)
    name = "_".join(kept.split()).strip("_.-")[:60]
    return name.encode()[:100].decode(errors="ignore") or "rows"  # a file's name has at most 255 bytes
