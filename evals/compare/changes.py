"""Which items changed between two runs, and their texts. `compare`, `attribute`, `view` and the report all ask here.

The scores come from a `Panel`, which holds one evaluation per run, so no item is counted once for each evaluation.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from evals.compare.items import Panel
from refinery.store.store import Row, Store

Side = tuple[str, int]
"""An arm's name, and the index of one of its runs in the panel's values."""


@dataclass(frozen=True, slots=True)
class ChangedItems:
    """Indices of the items on which the second of two runs is worse, and better."""

    lost: np.ndarray
    gained: np.ndarray
    n: int

    @property
    def counts(self) -> tuple[int, int, int]:
        """(lost, gained, all), as `evals.stats.Changes` takes them."""
        return len(self.lost), len(self.gained), self.n


def changed_items(first: np.ndarray, second: np.ndarray, higher_is_better: bool = True) -> ChangedItems:
    """The one definition of lost and gained items, given two runs' scores on the same items, (n,) each."""
    fell, rose = np.flatnonzero(first > second), np.flatnonzero(second > first)
    return ChangedItems(fell, rose, len(first)) if higher_is_better else ChangedItems(rose, fell, len(first))


def find_changes(panel: Panel, first: Side, second: Side) -> ChangedItems:
    """Return the indices into `panel.items` of the items that the second run lost and gained against the first."""
    before, after = (panel.values[name][run] for name, run in (first, second))
    return changed_items(before, after, panel.higher_is_better)


def read_answers(
    store: Store, checkpoint: str, panel: Panel, side: Side, items: Sequence[str], prompts: Sequence[str] = ()
) -> dict[str, Row]:
    """Map each of these items to its prompt, target and response in the evaluation that the panel holds of a run. Items
    without stored texts are absent. `prompts`: one per item, to find those that another tool gave other ids."""
    if not items or side[0] not in panel.evaluations:
        return {}
    sql = """SELECT item, prompt, target, response FROM samples
             WHERE checkpoint = $1 AND fingerprint = $2 AND prompt <> ''
               AND (item IN (SELECT unnest($3::VARCHAR[])) OR prompt IN (SELECT unnest($4::VARCHAR[])))
             ORDER BY benchmark = $5"""
    rows = store.query(sql, [checkpoint, panel.evaluations[side[0]][side[1]], [*items], [*prompts], panel.benchmark])
    by_item, by_prompt = ({row[key]: row for row in rows} for key in ("item", "prompt"))
    asked = dict(zip(items, prompts, strict=False))
    return {item: row for item in items if (row := by_item.get(item) or by_prompt.get(asked.get(item)))}
