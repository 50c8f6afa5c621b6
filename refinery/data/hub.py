"""Hugging Face datasets as raw rows: saved on disk, or from the hub."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from refinery.data import Raw
from refinery.errors import UserError
from refinery.versions import needed_by


def _datasets() -> Any:
    with needed_by("a Hugging Face dataset"):
        import datasets
    datasets.disable_progress_bars()
    return datasets


def read_saved(path: Path) -> Iterator[Raw]:
    """Yield the rows of a Dataset saved to disk, or of a DatasetDict's train split."""
    dataset = _datasets().load_from_disk(str(path))
    if isinstance(dataset, dict):
        if "train" not in dataset:
            raise UserError(f"{path}: no split train, only {', '.join(dataset)}: name the folder of one of them")
        dataset = dataset["train"]
    for number, values in enumerate(dataset, 1):
        yield Raw(f"{path}, row {number}", dict(values))


def read_hub(id_: str, config: str | None, split: str, revision: str | None) -> Iterator[Raw]:
    """Yield the rows of a hub dataset, from the local cache if present. Never runs a dataset's own code."""
    datasets = _datasets()
    try:
        dataset = datasets.load_dataset(id_, config, split=split, revision=revision)
    except Exception as error:  # the hub client raises many types; all concern this id, not our code
        first = (str(error).strip().splitlines() or ["no message"])[0]
        raise UserError(f"hub dataset {id_}: {type(error).__name__}: {first}") from None
    for number, values in enumerate(dataset, 1):
        yield Raw(f"{id_}, row {number}", dict(values))
