"""Public data for the second tier, from the folder in REFINERY_DATA. A test skips rather than downloads."""

import os
from pathlib import Path

import pytest

from refinery.data.public.publishers import DATA_VARIABLE, LOCATIONS, find_local_copy
from refinery.data.public.samples import SAMPLES
from tests.cli_tools import call
from tests.skips import NO_DATA


def is_public(spec: Path) -> bool:
    """Whether a ready spec names a sample of public data."""
    text = spec.read_text("utf-8")
    return any(f"specs/{name}" in text for name in SAMPLES)


def find_public_folder() -> Path:
    return Path(os.environ.get(DATA_VARIABLE) or pytest.skip(NO_DATA)).expanduser()


def find_public_file(name: str) -> Path:
    """`name` needs its entry in tests/fetch_data.py, which fills the folder of the hosted workflow."""
    folder = find_public_folder()
    return find_local_copy(name) or pytest.skip(f"{folder} has no {name}; `make data` downloads it")


def require_public_files() -> None:
    for name in LOCATIONS:
        find_public_file(name)


def init_public_spec(name: str, folder: Path) -> Path:
    """Write a ready spec with its samples into `folder`, so that none is drawn into the clone."""
    require_public_files()
    done = call("init", name, "--to", str(folder))
    assert done.code == 0, done.err
    return folder / f"{name}.yaml"
