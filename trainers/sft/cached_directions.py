"""The projection's directions in the user's cache. They depend on the base and the anchors, not on the rows."""

import pickle
from collections.abc import Callable
from contextlib import suppress

import torch
from torch import Tensor

from refinery.files.atomic import writing_atomically
from refinery.files.outputs import cache_folder

MOST_ENTRIES = 4
"""One takes 50 MB for a model of 135M, and about 400 MB for one of 7B."""

type Reading = tuple[dict[str, Tensor], list[Tensor]]
"""The directions by layer, and the hidden states that the same passes give."""


def recall_directions(name: str, measure: Callable[[], Reading]) -> Reading:
    """`name`: a digest of all that they depend on."""
    entry = cache_folder() / "directions" / f"{name}.pt"
    with suppress(OSError, EOFError, RuntimeError, pickle.UnpicklingError):  # none, or a damaged one
        reading: Reading = torch.load(entry, "cpu", weights_only=True)
        entry.touch()
        return reading
    reading = measure()
    with suppress(OSError, RuntimeError):  # torch reports a full disk as the latter
        entry.parent.mkdir(mode=0o700, parents=True, exist_ok=True)  # the anchors may be the user's own
        with writing_atomically(entry, concurrent=True) as partial:
            torch.save(reading, partial)
        newest_first = sorted(entry.parent.glob("*.pt"), key=lambda each: -each.stat().st_mtime_ns)
        for unused in newest_first[MOST_ENTRIES:]:
            unused.unlink()
    return reading
