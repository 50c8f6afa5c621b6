"""Rows to read: some of each fate, and those beside a threshold. Read from the store when a section shows them."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from refinery.diagnostics._gates import Gate, examples_near, find_gates, reference_of
from refinery.spec.spec import Spec
from refinery.store.history import way
from refinery.store.store import Row, Store

ROWS_SHOWN = 3
"""Refined rows that the examples section shows; of rows that fell back or were dropped it shows one for each reason."""


@dataclass(frozen=True)
class Swept:
    """A threshold, and the rows that a small change of it would decide otherwise (see `examples_near`)."""

    gate: Gate
    below: list[Row]
    above: list[Row]

    def plain(self) -> dict[str, Any]:
        """For JSON."""
        gate = self.gate
        own = {"step": gate.step, "parameter": gate.param, "threshold": gate.threshold, "rows": len(gate.values)}
        points = [{"threshold": at, "passed": passed} for at, passed in gate.sweep()]
        return {**own, "points": points, "below": self.below, "above": self.above}


@dataclass(frozen=True)
class RowShown:
    """One row, from its question to what the methods learn."""

    id: str
    question: str
    answer: str
    rejected: str
    """The text that a step refused, where one did."""
    response: str
    what: str
    """What became of it, in words: "refined", "fell back at close: below_threshold"."""
    scores: dict[str, Any]
    """Step to the scores by which it decided."""


def beside_thresholds(store: Store, spec: Spec, steps: Sequence[Row]) -> list[Swept]:
    reference = reference_of(steps, spec)
    return [Swept(gate, *examples_near(store, gate, reference)) for gate in find_gates(store, steps) if gate.reads]


def of_each_fate(store: Store, steps: Sequence[Row]) -> list[RowShown]:
    """Rows that the last of `steps` hands on refined, and rows for each reason to give one up on the way to it; the
    digest of their ids chooses them."""
    names = {step["fingerprint"]: step["name"] for step in steps}
    sql = """SELECT example_id, step, action, reason FROM outcomes
             WHERE list_contains(?::VARCHAR[], step) AND reason <> 'fell_back_earlier'
               AND (action IN ('fell_back', 'dropped') OR (step = ? AND NOT fell_back))
             ORDER BY md5(example_id), example_id"""
    chosen: dict[str, list[str]] = {}
    for row in store.query(sql, [list(names), steps[-1]["fingerprint"]]):
        verb = {"dropped": "dropped", "fell_back": "fell back"}.get(row["action"])
        what = f"{verb} at {names[row['step']]}: {row['reason']}" if verb else "refined"
        if len(own := chosen.setdefault(what, [])) < (1 if verb else ROWS_SHOWN):
            own.append(row["example_id"])
    ordered = sorted(chosen.items(), key=lambda pair: (pair[0] != "refined", pair[0]))
    return [shown for what, ids in ordered for i in ids if (shown := _row(store, steps, i, what)) is not None]


def _row(store: Store, steps: Sequence[Row], example_id: str, what: str) -> RowShown | None:
    seen = way(store, steps, example_id)
    known = next((each for each in seen if each.question is not None), None)
    if known is None:
        return None
    answer = known.reference or ""
    given_up = [each.before for each in seen if each.action in ("fell_back", "dropped")]
    rejected = next((text for text in reversed(given_up) if text and text != answer), "")
    scores = {each.step: each.scores for each in seen if each.scores}
    return RowShown(example_id, known.question or "", answer, rejected, seen[-1].response or "", what, scores)
