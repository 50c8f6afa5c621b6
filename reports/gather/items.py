"""Reads the items for the page's item browser: those that any method lost or gained against the base, with answers."""

import hashlib
import math
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from evals.compare.changes import find_changes, read_answers
from evals.compare.items import BASE, Panel, seed_of
from evals.compare.results import Comparison
from refinery.store.store import Row, Store
from reports import numbers
from reports.blocks import Column, Explorer, Item, ItemSet, Mono, Table, Text, clean, shorten
from reports.data import ItemShown

PER_BENCHMARK = 40
"""Maximum items per benchmark on the page."""
TEXT = 1500
"""Maximum characters of one prompt or answer."""
BUDGET = 2_400_000
"""Maximum characters of all texts together; above it, fewer items per benchmark are shown."""


class Shown(NamedTuple):
    """The run of a method, or of the base, whose answers are shown."""

    checkpoint: str
    row: int
    """The run's row index in the panels' values."""


def explorer(
    store: Store, panels: Sequence[Panel], base: Row | None, finals: Mapping[str, Sequence[Row]]
) -> Explorer | None:
    """Pick changed items from each benchmark in order of id digest, alternating between every method's lost and gained
    items. Uses the first seed that all methods share, else each method's first. Returns None if nothing changed."""
    seeds = {name: list(map(seed_of, rows)) for name, rows in finals.items()}
    shared = [seed for own in seeds.values() for seed in own if all(seed in each for each in seeds.values())]
    shown = {BASE: Shown(base["fingerprint"], 0)} if base else {}
    for name, rows in finals.items():
        place = seeds[name].index(shared[0]) if shared else 0
        shown[name] = Shown(rows[place]["fingerprint"], place)
    shown = {name: run for name, run in shown.items() if name == BASE or any(name in p.values for p in panels)}
    if len(shown) < 2 or BASE not in shown:
        return None
    changes = {panel.benchmark: _differences(panel, shown) for panel in panels}
    found = {p.benchmark: _items(store, p, shown, list(_chosen(p, changes[p.benchmark]))) for p in panels}
    keep = _fitting(found)
    sets = [
        ItemSet(p.benchmark, p.kind, len(p.items), int(changes[p.benchmark].any(0).sum()), found[p.benchmark][:keep])
        for p in panels
    ]
    if not any(each.items for each in sets):
        return None
    note = _NOTE.format(which="the first seed that all have" if shared else "its first, as no seed is common to all")
    return Explorer(list(shown), sets, _counts(changes, shown, sets, note))


def _differences(panel: Panel, shown: Mapping[str, Shown]) -> np.ndarray:
    """Return -1 for lost and 1 for gained items, shape (arms except the base, items); 0 if an arm was not measured."""
    arms = [(arm, run.row) for arm, run in shown.items() if arm != BASE]
    signs = np.zeros((len(arms), len(panel.items)), dtype=np.int8)
    for row, side in zip(signs, arms, strict=True):
        if side[0] in panel.values:
            changed = find_changes(panel, (BASE, 0), side)
            row[changed.lost], row[changed.gained] = -1, 1
    return signs


def _chosen(panel: Panel, differences: np.ndarray) -> Iterator[int]:
    """Yield item indices without repeats, round-robin over each method's lost and gained items."""
    order = sorted(np.flatnonzero(differences.any(0)).tolist(), key=lambda i: _digest(panel.items[i]))
    turns = [[i for i in order if sign * row[i] > 0] for row in differences for sign in (-1, 1)]
    taken: set[int] = set()
    while any(turns) and len(taken) < PER_BENCHMARK:
        for turn in turns:
            while turn and turn[0] in taken:
                turn.pop(0)
            if turn and len(taken) < PER_BENCHMARK:
                taken.add(turn[0])
                yield turn.pop(0)


def _digest(item: str) -> bytes:
    """Sort key for items, so that they are not cherry-picked."""
    return hashlib.md5(item.encode()).digest()


def _texts(store: Store, panel: Panel, shown: Mapping[str, Shown], names: Sequence[str]) -> dict[str, dict[str, Row]]:
    """Map item to arm to its texts, which are stored only with the primary metric."""
    found: dict[str, dict[str, Row]] = {name: {} for name in names}
    for arm, run in shown.items():
        prompts = [own[BASE]["prompt"] if BASE in own else "" for own in found.values()]
        for name, row in read_answers(store, run.checkpoint, panel, (arm, run.row), names, prompts).items():
            found[name][arm] = row
    return found


def _items(store: Store, panel: Panel, shown: Mapping[str, Shown], places: Sequence[int]) -> list[Item]:
    texts = _texts(store, panel, shown, [panel.items[place] for place in places])
    found = []
    for place, (name, own) in zip(places, texts.items(), strict=True):
        if own:
            first = next(iter(own.values()))
            answers = [_cut(own[arm]["response"]) if arm in own else numbers.ABSENT for arm in shown]
            values = [
                float(panel.values[arm][run.row][place]) if arm in panel.values else math.nan
                for arm, run in shown.items()
            ]
            found.append(Item(name, _cut(first["prompt"]), _cut(first["target"]), answers, values))
    return found


def _cut(text: str) -> str:
    short, left = shorten(clean(text), TEXT)
    return f"{short} […]" if left else short


def _fitting(found: Mapping[str, Sequence[Item]]) -> int:
    """Return how many items per benchmark fit in BUDGET."""
    for keep in (PER_BENCHMARK, 30, 20, 12, 8, 5, 3, 1):
        items = [item for each in found.values() for item in each[:keep]]
        if sum(len(i.prompt) + len(i.target) + sum(map(len, i.answers)) for i in items) <= BUDGET:
            return keep
    return 0


def _counts(changes: Mapping[str, np.ndarray], shown: Mapping[str, Shown], sets: Sequence[ItemSet], note: str) -> Table:
    """Tabulate lost and gained items by method (rows) and benchmark (columns), and how many the page shows."""
    rows: list[list[Text]] = []
    for place, name in enumerate(arm for arm in shown if arm != BASE):
        pairs = [((each[place] < 0).sum(), (each[place] > 0).sum()) for each in changes.values()]
        rows.append([Mono(name), *(f"{numbers.count(lost)} / {numbers.count(gained)}" for lost, gained in pairs)])
    rows.append(["changed by any", *(f"{numbers.count(each.changed)} of {numbers.count(each.total)}" for each in sets)])
    rows.append(["on this page", *(numbers.count(len(each.items)) for each in sets)])
    columns = [Column("Lost / gained"), *(Column(benchmark, "right") for benchmark in changes)]
    return Table(columns, rows, note=note, name="items")


_NOTE = (
    "Items of one training a method, {which}. Lost: the base scored higher on it; gained: lower. "
    "Which of them are on this page is decided by the digest of their ids, every method’s lost and gained ones in turn."
)


# ---- what forgetting looks like

ITEMS_SHOWN = 3


def forgotten(
    store: Store, comparison: Comparison, panels: Sequence[Panel], base: Row, finals: Mapping[str, Sequence[Row]]
) -> list[ItemShown]:
    """Return items that the baseline forgot on the general benchmark where it lost most, in order of id digest. Each
    also has the answer of the other method that lost least."""
    baseline = comparison.baseline
    general = [panel for panel in panels if panel.kind == "general" and baseline in panel.values]
    if not general:
        return []
    worst = min(general, key=lambda panel: float(panel.values[baseline].mean() - panel.values[BASE].mean()))
    means = {name: method.general_mean for name, method in comparison.methods.items() if name != baseline}
    known = {name: mean.score.value for name, mean in means.items() if mean}
    arms = [baseline, *([max(known, key=known.__getitem__)] if known else [])]
    shown = {BASE: Shown(base["fingerprint"], 0), **{arm: Shown(finals[arm][0]["fingerprint"], 0) for arm in arms}}
    lost = find_changes(worst, (BASE, 0), (baseline, 0)).lost
    wholly = lost[(worst.values[BASE][0][lost] >= 1) & (worst.values[baseline][0][lost] <= 0)]
    chosen = sorted((worst.items[place] for place in wholly), key=_digest)[:ITEMS_SHOWN]
    texts = [own for own in _texts(store, worst, shown, chosen).values() if len(own) == len(shown)]
    answers = [{arm: row["response"] for arm, row in own.items()} for own in texts]
    asked = [(own[BASE]["prompt"], own[BASE]["target"]) for own in texts]
    return [ItemShown(worst.benchmark, baseline, *pair, said) for pair, said in zip(asked, answers, strict=True)]
