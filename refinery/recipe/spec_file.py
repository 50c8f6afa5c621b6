"""Write a generated spec once. The same command finds it again and runs it with the user's edits."""

import re
import shlex
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.recipe.outline import Block, render_yaml
from refinery.spec.load import checked
from refinery.spec.yaml import parse, read_text

WRITTEN_BY = "# Written by: "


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


def write_spec(path: Path, command: str, outline: Block) -> None:
    """Check the spec, then write it whole or not at all."""
    head = [f"# Run: {format_command('run', str(path))}", f"{WRITTEN_BY}{command}"]
    text = "\n".join(
        [*head, "# Edit it and run it again: what is finished and unchanged is kept.", render_yaml(outline)]
    )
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
