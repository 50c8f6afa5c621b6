"""Table steps run on the driver and use memory for every row. Refuse one up front if it may not fit.

Most keep about 0.5 kB of a short row, so 64 GiB hold about 130 million rows. `sql` keeps 2.6 kB, and the removal of
near-duplicates 5 kB.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from refinery.errors import UserError
from refinery.graph.steps import Step, handed_on, is_complete
from refinery.store.store import Store

ROW_BYTES = 500
"""Bytes per row for a table step without `row_bytes`: sample, split, mix and join peak at 340 to 460."""


def check_tables(steps: Sequence[Step], store: Store, coming: Mapping[str, int]) -> None:
    """Raise UserError for the first table step that may get more rows than fit in memory. `coming`: row counts of the
    sources not stored yet, by fingerprint. A step that has not run is assumed to pass on all its rows, unless it
    defines `most_rows`."""
    rows, there = dict(coming), memory()
    for step in (each for each in steps if not is_complete(store, each.fingerprint)):
        given = sum(rows[read] if read in rows else handed_on(store, [read]) for read in step.reads)
        row_bytes = step.operation.row_bytes
        most = there // (row_bytes(step.params) if row_bytes else ROW_BYTES)
        if step.is_table and given > most:
            raise UserError(
                f"step {step.name}: {step.op} runs on this machine, whose {there / 2**30:.0f} GiB hold about {most:,} "
                f"rows, and may get {given:,}; use a larger machine, or run the spec without it first where the steps "
                "before it drop enough"
            )
        rows[step.fingerprint] = step.operation.most_rows(step.params, given)


def memory() -> int:
    """Return the RAM of this machine or its container, in bytes."""
    found = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    with suppress(OSError, ValueError):  # no container, or "max"
        return min(found, int(Path("/sys/fs/cgroup/memory.max").read_text("ascii")))
    return found
