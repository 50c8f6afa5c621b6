"""Write a generated spec once. The same command finds it again and runs it with the user's edits."""

import json
import re
import shlex
import textwrap
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from refinery.errors import UserError
from refinery.spec.load import checked
from refinery.spec.yaml import parse, read_text

WRITTEN_BY = "# Written by: "
WIDTH = 120


def format_value(value: Any) -> str:
    """Return a value in YAML's flow style. A text stays that text, whatever it holds."""
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{key}: {format_value(each)}" for key, each in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(format_value, value)) + "]"
    if isinstance(value, float):
        return f"{value:.0e}".replace("e-0", "e-") if value <= 1e-3 and float(f"{value:.0e}") == value else f"{value:g}"
    if isinstance(value, str) and re.fullmatch(r"[A-Za-z_/][\w./-]*", value) and yaml.safe_load(value) == value:
        return value
    text = json.dumps(value, ensure_ascii=isinstance(value, str) and not value.isprintable())
    return re.sub(r"\$\{[A-Z_]", r"$\g<0>", text)  # else it names an environment variable


def format_comment(text: str, indent: int = 0) -> list[str]:
    lead = " " * indent + "# "
    printable = "".join(char if char.isprintable() else " " for char in text)
    return textwrap.wrap(printable, WIDTH, initial_indent=lead, subsequent_indent=lead, break_on_hyphens=False)


def format_entry(key: str, value: Any, reason: str = "", indent: int = 0) -> list[str]:
    """Return the lines of `key: value`, with the reason behind it or, if that is too long, above it."""
    line = f"{' ' * indent}{key}: {format_value(value)}"
    if reason and (len(line) + len(reason) + 3 > WIDTH or not reason.isprintable()):
        return [*format_comment(reason, indent), line]
    return [f"{line} # {reason}" if reason else line]


def format_command(*words: str, **options: Any) -> str:
    """Return the command line that writes a spec; options that are None are left out."""
    given = [(f"--{name.replace('_', '-')}", str(value)) for name, value in options.items() if value is not None]
    command = shlex.join(["refinery", *words, *(word for pair in given for word in pair)])
    return "".join(char if char.isprintable() else "?" for char in command)


def is_written(path: Path, command: str, cure: str) -> bool:
    """Whether `command` has written this spec before. Raises UserError if the file is another's."""
    if not path.exists():
        return False
    lines = read_text(path).splitlines()
    earlier = next((line.removeprefix(WRITTEN_BY) for line in lines if line.startswith(WRITTEN_BY)), None)
    if earlier != command:
        by = f", written by `{earlier}`" if earlier else ""
        raise UserError(f"{path} exists{by}, and is never overwritten; edit it and run it, or {cure}")
    return True


def write_spec(path: Path, command: str, lines: Sequence[str]) -> None:
    """Check the spec, then write it whole or not at all."""
    head = [f"# Run: {format_command('run', str(path))}", f"{WRITTEN_BY}{command}"]
    text = "\n".join([*head, "# Edit it and run it again: what is finished and unchanged is kept.", *lines, ""])
    checked(parse(text, str(path)), path)
    partial = path.with_name(f".{path.name}.partial")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        partial.write_text(text, "utf-8")
        partial.rename(path)
    except OSError as error:
        raise UserError(f"{path}: cannot be written ({error.strerror}); work in a folder of your own") from error


def name_after(path: str) -> str:
    """Return a run's name for a file, a folder or a hub id: bank for data/bank.jsonl.gz."""
    file = Path(path).expanduser().resolve()
    while re.search(r"[*?]", file.name):
        file = file.parent
    stem = re.sub(r"(?:\.[A-Za-z]+)?(?:\.(?:gz|zst|bz2|xz))?$", "", file.name, count=1) if file.is_file() else file.name
    return re.sub(r"[^A-Za-z0-9_.-]+", "_", stem).strip("_.-")[:60] or "rows"
