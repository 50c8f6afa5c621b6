"""A checkpoint's folder is named by its fingerprint and holds

configuration.json   what shapes the weights; written first, and compared when a training resumes
state/               the trainer's own checkpoints while it works; gone when it is done
model.safetensors …  the weights, loadable like any model; `adapter/` beside them where LoRA was trained
manifest.json        what was done, and with what; last
"""

import json
import shutil
from pathlib import Path
from typing import Any

from refinery.errors import UserError

MANIFEST, CONFIGURATION, STATE = "manifest.json", "configuration.json", "state"
MARKER = "refinery.json"
"""The last file written into a checkpoint: one without it was cut off while being written."""


def stands(folder: Path) -> bool:
    """Whether the folder's weights are done."""
    return read_json(folder / MANIFEST) is not None


def claim(folder: Path, wanted: dict[str, Any]) -> None:
    """The folder is this configuration's: UserError names the keys in which what it holds differs."""
    folder.mkdir(parents=True, exist_ok=True)
    found = read_json(folder / CONFIGURATION)
    if found is None:
        write_json(folder / CONFIGURATION, wanted)
    elif found != wanted:
        differ = sorted(key for key in {*found, *wanted} if found.get(key) != wanted.get(key))
        raise UserError(f"{folder}: holds a training with another {', '.join(differ)}; remove it or train elsewhere")


def step_of(checkpoint: Path) -> int:
    return int(checkpoint.name.rpartition("-")[2])


def last_whole(state: Path) -> Path | None:
    """The newest checkpoint that was written to its end; the others are removed."""
    found = sorted(state.glob("checkpoint-*"), key=step_of)
    for path in found:
        if read_json(path / MARKER) is None:
            shutil.rmtree(path, ignore_errors=True)
    return next((path for path in reversed(found) if path.exists()), None)


def read_json(path: Path) -> dict[str, Any] | None:
    """A JSON file, or None where there is none or it was cut off."""
    try:
        return json.loads(path.read_text(encoding="utf-8"))
    except (FileNotFoundError, json.JSONDecodeError):
        return None


def write_json(path: Path, value: dict[str, Any]) -> None:
    """Whole or not at all."""
    scratch = path.with_suffix(".tmp")
    scratch.write_text(json.dumps(value, indent=2, ensure_ascii=False), encoding="utf-8")
    scratch.replace(path)
