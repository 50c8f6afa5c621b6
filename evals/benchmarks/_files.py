"""Read a benchmark's local files from `evaluate.data`, in their released format. Nothing is downloaded."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from refinery.data.files import read_path
from refinery.errors import UserError
from refinery.spec.sections import EvaluateSpec

Rows = list[dict[str, Any]]
ENDINGS = (".jsonl", ".json", ".jsonl.gz", ".parquet")


def splits(
    settings: EvaluateSpec,
    dataset: str,
    patterns: Mapping[str, str],
    optional: tuple[str, ...] = (),
    endings: tuple[str, ...] = ENDINGS,
) -> dict[str, Rows]:
    """Return the rows of each split, or {} if the data set comes from the hub.

    `evaluate.data` is a folder with one subfolder per data set, or maps some data sets to a folder or file. `patterns`
    has a glob per split; a single file is the only split. Raises UserError if a split that is not `optional` has no
    file, or if a split has several that are not numbered shards (…-00000-of-00002…).
    """
    place = root(settings, dataset)
    if place is None:
        return {}
    if place.is_file():
        return {next(iter(patterns)): read(place)}
    found = {}
    for split, pattern in patterns.items():
        files = sorted(path for path in place.rglob(pattern) if path.name.endswith(endings) and path.is_file())
        if len(files) > 1 and not all("-of-" in path.name for path in files):
            raise UserError(
                f"evaluate.data: {place} has several files for the {split} split of {dataset} "
                f"({', '.join(path.name for path in files[:3])}); name the one meant: data: {{{dataset}: FILE}}"
            )
        if files:
            found[split] = [row for path in files for row in read(path)]
        elif split not in optional:
            raise UserError(f"evaluate.data: {place} has no {pattern} ({' '.join(endings)}), the {split} of {dataset}")
    return found


def root(settings: EvaluateSpec, dataset: str) -> Path | None:
    """Return a data set's folder or file, or None if it comes from the hub. Raises UserError if the path is missing:
    there is no fallback to the hub."""
    data = settings.data
    if isinstance(data, str):
        place = Path(data).expanduser() / dataset
        cure = "to take others from the hub, name those that are here: data: {DATA SET: FOLDER}"
    elif data and dataset in data:
        place, cure = Path(data[dataset]).expanduser(), "a folder, or one file"
    else:
        return None
    if not place.exists():
        raise UserError(f"evaluate.data: there is no {place} ({cure})")
    return place


def read(path: Path) -> Rows:
    """Return a file's rows unchanged. Raises UserError if a row is unreadable or there are none."""
    rows = []
    for raw in read_path(path):
        if raw.values is None:
            raise UserError(f"{raw.place}: {raw.reason} {raw.detail}".rstrip())
        rows.append(dict(raw.values))
    if not rows:
        raise UserError(f"{path} holds no rows")
    return rows
