"""Compares any two checkpoints, from one run or two: the benchmark items that the second lost and gained."""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from evals.compare.changes import ChangedItems, find_changes, read_answers
from evals.compare.items import Arm, Panel, Panels, Run, is_movement, read
from refinery.store.store import Row, Store
from reports.gather.items import strip_chat_template
from reports.view.rows import PAGE, Wanted, whole

FIRST, SECOND = "the first", "the second"
ROLES = ("base", "final", "stage", "imported", "rewriter")
"""The roles of checkpoints that are evaluated."""


@dataclass(frozen=True)
class Checkpoint:
    store: Store
    fingerprint: str
    stamp: str
    """The store's version stamp, which changes on every write."""

    def arm(self, name: str) -> Arm:
        return Arm(name, [Run(self.store, self.fingerprint)])


def checkpoints(store: Store) -> list[Row]:
    """Return the checkpoints that have scores, the base first."""
    sql = """SELECT fingerprint, name, role, seed FROM checkpoints
             WHERE status = 'complete' AND list_contains(?::VARCHAR[], role)
               AND fingerprint IN (SELECT checkpoint FROM samples)
             ORDER BY role <> 'base', started_at, name, seed"""
    return store.query(sql, [list(ROLES)])


@lru_cache(maxsize=4)
def _panels(first: Checkpoint, second: Checkpoint) -> Panels:
    return read([first.arm(FIRST), second.arm(SECOND)], {}, others=True)


def _found(first: Checkpoint, second: Checkpoint) -> dict[str, Panel]:
    """Map benchmark to its panel, for the benchmarks on which both checkpoints can be compared."""
    panels = _panels(first, second).found
    return {p.benchmark: p for p in panels if SECOND in p.values and not is_movement(p.benchmark)}


def _changed(panel: Panel) -> ChangedItems:
    return find_changes(panel, (FIRST, 0), (SECOND, 0))


def changes(first: Checkpoint, second: Checkpoint) -> dict[str, Any]:
    """Return {benchmarks, refused}: both means and the counts of lost and gained items for each benchmark, and why the
    other benchmarks cannot be compared."""
    found = []
    for name, panel in _found(first, second).items():
        changed = _changed(panel)
        means = {"first": float(panel.values[FIRST].mean()), "second": float(panel.values[SECOND].mean())}
        means |= {"cosine": True} if panel.is_cosine else {}
        counts = {"lost": len(changed.lost), "gained": len(changed.gained)}
        found.append({"name": name, "items": len(panel.items), **means, **counts, "notes": list(panel.warnings)})
    panels = _panels(first, second)
    refused = {p.benchmark: p.refused[SECOND] for p in panels.found if SECOND in p.refused} | dict(panels.refused)
    return {"benchmarks": found, "refused": {name: why for name, why in refused.items() if not is_movement(name)}}


def items(first: Checkpoint, second: Checkpoint, asked: Mapping[str, str]) -> dict[str, Any]:
    """Return {total, first, rows}: a page of lost items, then gained ones. Optional filters are `change` (lost or
    gained), `benchmark` and `search` (text). Items are sorted by name digest, so that they are not cherry-picked."""
    kinds = [asked["change"]] if asked.get("change") in ("lost", "gained") else ["lost", "gained"]
    panels = _found(first, second)
    wanted = [panel for name, panel in panels.items() if asked.get("benchmark") in (None, "", name)]
    found: list[tuple[Panel, int]] = []
    for kind, panel in ((kind, panel) for kind in kinds for panel in wanted):
        places = getattr(_changed(panel), kind).tolist()
        if text := asked.get("search", ""):
            names = [panel.items[place] for place in places]
            sides = (first, FIRST), (second, SECOND)
            held = {row["item"] for side in sides for row in _search(*side, panel, names, text)}
            places = [place for place in places if panel.items[place] in held]
        ordered = sorted(places, key=lambda place: hashlib.md5(panel.items[place].encode()).digest())
        found += [(panel, place) for place in ordered]
    start = Wanted.of(asked).first
    page = found[start : start + PAGE]
    texts = {
        (name, row["item"]): row
        for name in dict.fromkeys(panel.benchmark for panel, _ in page)
        for row in _texts(first, second, panels[name], [place for panel, place in page if panel.benchmark == name])
    }
    rows = [texts[panel.benchmark, panel.items[place]] for panel, place in page]
    return {"total": len(found), "first": start, "rows": rows}


def _texts(first: Checkpoint, second: Checkpoint, panel: Panel, places: Sequence[int]) -> Iterator[dict[str, Any]]:
    names = [panel.items[place] for place in places]
    own = read_answers(first.store, first.fingerprint, panel, (FIRST, 0), names)
    prompts = [own[name]["prompt"] if name in own else "" for name in names]
    others = read_answers(second.store, second.fingerprint, panel, (SECOND, 0), names, prompts)
    lost = set(_changed(panel).lost.tolist())
    some = [
        each["prompt"]
        for each in read_answers(first.store, first.fingerprint, panel, (FIRST, 0), panel.items[:8]).values()
    ]
    for name, place in zip(names, places, strict=True):
        row = own.get(name, {"prompt": "", "target": "", "response": ""})
        yield {
            "benchmark": panel.benchmark,
            "item": name,
            "change": "lost" if place in lost else "gained",
            "prompt": whole(strip_chat_template(row["prompt"], some)),
            "target": whole(row["target"]),
            "answers": [whole(row["response"]), whole(others[name]["response"] if name in others else "")],
            "values": [float(panel.values[side][0][place]) for side in (FIRST, SECOND)],
        }


def _search(side: Checkpoint, arm: str, panel: Panel, names: Sequence[str], text: str) -> list[Row]:
    """Return those of the items whose prompt, target or response contains the text."""
    sql = """SELECT item FROM samples
             WHERE checkpoint = $1 AND fingerprint = $2 AND prompt <> '' AND item IN (SELECT unnest($3::VARCHAR[]))
               AND (contains(lower(prompt), lower($4)) OR contains(lower(target), lower($4))
                    OR contains(lower(response), lower($4)))"""
    return side.store.query(sql, [side.fingerprint, panel.evaluations[arm][0], list(names), text])
