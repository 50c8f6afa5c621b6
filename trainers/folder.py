"""A checkpoint's folder is named by its fingerprint and holds

configuration.json   all that determines the weights; written first, and compared when a run resumes
state/               the trainer's own checkpoints during training; removed afterwards
model.safetensors …  the weights, loadable like any model; `adapter/` beside them if LoRA was trained
manifest.json        what was done, and with what; written last
"""

import json
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.files.atomic import writing_atomically

MANIFEST, CONFIGURATION, STATE = "manifest.json", "configuration.json", "state"
OUT_OF_MEMORY = "out_of_memory.json"
"""In state/: the memory estimate of settings that ran out of memory, so that a resumed run takes smaller ones."""
MARKER = "refinery.json"
"""The last file written into a checkpoint; a checkpoint without it is incomplete."""


def stands(folder: Path) -> bool:
    """Whether the folder's weights are complete."""
    return read_json(folder / MANIFEST) is not None


def claim(folder: Path, wanted: dict[str, Any]) -> None:
    """Claim the folder for this configuration. Raises UserError, naming the keys that differ, if it holds another."""
    folder.mkdir(parents=True, exist_ok=True)
    found = read_json(folder / CONFIGURATION)
    if found is None:
        write_json(folder / CONFIGURATION, wanted)
    elif found != wanted:
        differ = sorted(key for key in {*found, *wanted} if found.get(key) != wanted.get(key))
        raise UserError(
            f"{folder}: holds a training run with another {', '.join(differ)}; remove it or train elsewhere"
        )


def step_of(checkpoint: Path) -> int:
    return int(checkpoint.name.rpartition("-")[2])


def last_whole(state: Path) -> Path | None:
    """Return the newest complete checkpoint, and remove the incomplete ones."""
    found = sorted(state.glob("checkpoint-*"), key=step_of)
    for path in found:
        if read_json(path / MARKER) is None:
            shutil.rmtree(path, ignore_errors=True)
    return next((path for path in reversed(found) if path.exists()), None)


def read_json(path: Path) -> dict[str, Any] | None:
    """Read a JSON file; return None if it is missing or truncated."""
    try:
        return json.loads(path.read_text(encoding="utf-8"))
    except FileNotFoundError, json.JSONDecodeError:
        return None


def write_json(path: Path, value: dict[str, Any]) -> None:
    """Write a JSON file atomically."""
    with writing_atomically(path) as partial:
        partial.write_text(json.dumps(value, indent=2, ensure_ascii=False), encoding="utf-8")


def open_to_readers(folder: Path) -> None:
    """safetensors writes with mode 600 whatever the umask, which a server under another user cannot read."""
    for file in folder.rglob("*.safetensors"):
        if settings := next(file.parent.glob("*config.json"), None):
            with suppress(OSError):  # not every file system has modes
                shutil.copymode(settings, file)
