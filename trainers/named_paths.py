"""Readable paths to checkpoints, whose own folders are named by fingerprint. Beside `checkpoints/` lie

models/METHOD-seedN   a relative link to each final checkpoint
model/                the weights that `train.select.among` chose: a folder of its own, which can be moved or uploaded
"""

import itertools
import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.models.files.asking import ASKING_FILE
from refinery.models.files.modelfile import is_generated_modelfile, write_modelfile
from refinery.models.files.reference import ModelRef
from refinery.models.weights import is_adapter
from trainers.folder import CONFIGURATION, MANIFEST, STATE, open_to_readers, read_json, write_json
from trainers.weights.tokenizer_files import pin_template_for_converter
from trainers.weights.unmerged import merge_in_place

LINKS, CHOSEN = "models", "model"
FILES = "delivered_files"
"""In the manifest of weights that were merged on delivery, and so have files that their checkpoint lacks."""


def link_checkpoints(run_folder: Path, checkpoints: Mapping[str, Path]) -> None:
    """Make the links, by name, and remove those of earlier runs. Raises OSError on a file system without links."""
    folder = run_folder / LINKS
    folder.mkdir(exist_ok=True)
    for link in folder.iterdir():
        if link.is_symlink() and link.readlink().parent.name == "checkpoints":
            link.unlink()
    for name, checkpoint in checkpoints.items():
        (folder / name).symlink_to(os.path.relpath(checkpoint, folder), target_is_directory=True)


def deliver_checkpoint(checkpoint: Path, folder: Path, system: str = "", base: ModelRef | None = None) -> None:
    """Make `folder` a copy of the checkpoint, in which the weights are hard links where possible, and add a
    Modelfile with the system prompt `system`. An adapter alone is merged into `base`. Raises UserError if the folder
    holds something that was not delivered here."""
    earlier = read_delivered(folder)
    if earlier and earlier["fingerprint"] == checkpoint.name:
        return write_modelfile(folder, system)
    if folder.exists() and not earlier:
        raise UserError(f"{folder}: the chosen weights go here, but it holds something else; move that away")
    partial, replaced = (folder.with_name(f".{folder.name}.{word}") for word in ("partial", "replaced"))
    for left_over in (partial, replaced):
        shutil.rmtree(left_over, ignore_errors=True)
    shutil.copytree(
        checkpoint, partial, ignore=shutil.ignore_patterns(STATE, CONFIGURATION), copy_function=_link_or_copy
    )
    if base is not None and is_adapter(partial):
        kept = merge_in_place(partial, base, folder)
        files = [each.name for each in partial.iterdir()]
        write_json(partial / MANIFEST, {**(read_json(partial / MANIFEST) or {}), **kept, FILES: files})
    pin_template_for_converter(partial)
    open_to_readers(partial)  # a checkpoint of an earlier version is not
    if earlier:
        origin = checkpoint.with_name(earlier["fingerprint"])
        origin = origin if origin.is_dir() else checkpoint  # if it was deleted, go by the new one's file names
        for added in folder.iterdir():  # a converted file of the earlier weights would pass for one of these
            delivered = (origin / added.name).exists()
            delivered |= added.name in earlier.get(FILES, ())
            if not delivered and not is_generated_modelfile(added) and added.name != ASKING_FILE:
                shutil.rmtree(partial)
                raise UserError(f"{folder}: other weights are chosen now, but {added.name} was added; move it away")
        folder.rename(replaced)
    partial.rename(folder)
    shutil.rmtree(replaced, ignore_errors=True)
    write_modelfile(folder, system)


def withdraw_delivered(folder: Path) -> Path | None:
    """Move delivered weights out of `folder`, and return their new place; None if it holds none. They are not deleted,
    since their checkpoint may be gone, and files may have been added."""
    if read_delivered(folder) is None:
        return None
    places = (folder.with_name(f"{folder.name}.withdrawn-{number}") for number in itertools.count(1))
    return folder.rename(next(place for place in places if not place.exists()))


def read_delivered(folder: Path) -> dict[str, Any] | None:
    """Return the manifest of the checkpoint in `folder`, or None if there is none."""
    manifest = read_json(folder / MANIFEST) if folder.is_dir() else None
    return manifest if isinstance(manifest, dict) and "fingerprint" in manifest else None


def _link_or_copy(source: str, target: str) -> None:
    """Small files are copied: an edit of a config must not reach the checkpoint."""
    if source.endswith(".safetensors"):
        with suppress(OSError):
            return os.link(source, target)
    shutil.copy2(source, target)
