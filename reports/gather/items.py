"""Reads the benchmark items that a report shows, with their answers: the item browser, and examples."""

import hashlib
import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from evals.benchmarks.skill_suite import find_chat
from evals.compare.changes import find_changes, read_answers
from evals.compare.items import BASE, Panel, align_items, seed_of
from evals.compare.results import Comparison
from evals.skills import title_of
from refinery.checks.answer_kinds import shared_prefix
from refinery.store.store import Row, Store
from reports import numbers
from reports.blocks import Column, Explorer, Item, ItemSet, Mono, Table, Text, abridge, clean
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


class Example(NamedTuple):
    title: str
    benchmark: str
    item: Item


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
    return abridge(clean(text), TEXT)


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
    "One training run per method: {which}. Lost: the base scored higher on it; gained: lower. The items on this page "
    "are picked by a hash of their ids, alternating between each method’s lost and gained ones."
)


# ---- examples

ITEMS_SHOWN = 3
TEMPLATE_PROMPTS = 40
"""How many prompts of a benchmark are compared to find the chat template around them."""


def forgotten(
    store: Store, comparison: Comparison, panels: Sequence[Panel], base: Row, finals: Mapping[str, Sequence[Row]]
) -> list[ItemShown]:
    """Return items that the baseline forgot on the general benchmark where it lost most, in order of id digest. Each
    also has the answer of the other method that lost least."""
    baseline = comparison.baseline
    worst = find_worst_benchmark(panels, baseline)
    if worst is None:
        return []
    means = {name: method.general_mean for name, method in comparison.methods.items() if name != baseline}
    known = {name: mean.vs_base.value for name, mean in means.items() if mean}
    arms = [baseline, *([max(known, key=known.__getitem__)] if known else [])]
    shown = {BASE: Shown(base["fingerprint"], 0), **{arm: Shown(finals[arm][0]["fingerprint"], 0) for arm in arms}}
    lost = find_changes(worst, (BASE, 0), (baseline, 0)).lost
    wholly = lost[(worst.values[BASE][0][lost] >= 1) & (worst.values[baseline][0][lost] <= 0)]
    examples = _read_examples(store, worst, shown, dict.fromkeys(wholly.tolist(), 0.0))
    return [
        ItemShown(worst.benchmark, baseline, item.prompt, item.target, dict(zip(shown, item.answers, strict=True)))
        for item in examples
    ]


def pick_before_and_after(
    store: Store,
    panels: Sequence[Panel],
    arms: Mapping[str, Sequence[Row]],
    lost_by_control: Sequence[str],
    lost: Sequence[str],
) -> list[Example]:
    """Return a domain item that the base failed, an item that the control lost and the model saved, and one that the
    model lost; each from the first of the given skills that has one. `arms`: the base, any control, and the model."""
    from evals.compare.task_verdict import select_task  # scipy.stats is slow to import

    shown = {name: Shown(runs[0]["fingerprint"], 0) for name, runs in arms.items()}
    control, model = list(arms)[-2:]
    shared = [panel for panel in panels if panel.higher_is_better and shown.keys() <= panel.values.keys()]
    shared = [align_items([panel], list(arms))[0] for panel in shared]

    def pick_general(title: str, skills: Sequence[str], loser: str, keepers: Sequence[str]) -> Iterator[Example]:
        names = dict.fromkeys(name.removesuffix("/safe").removesuffix("/unsafe") for name in skills)
        named = [panel for name in names for panel in shared if panel.benchmark == name]
        for panel in sorted(named, key=lambda each: not each.written):
            gaps = np.min([panel.values[arm][0] for arm in keepers], axis=0) - panel.values[loser][0]
            priorities = {index: gap for index, gap in enumerate(gaps.tolist()) if gap > 0}
            yield from _pick_examples(store, panel, shown, priorities, f"{title} in {title_of(panel.benchmark)}")

    def pick_task() -> Iterator[Example]:
        for panel in select_task([panel for panel in shared if panel.kind == "domain"]):
            yield from _pick_examples(store, panel, shown, dict(enumerate(-panel.values[BASE][0])), "The task")

    saved = pick_general("Saved", lost_by_control, control, [BASE, model])
    picks = pick_task(), saved, pick_general("Lost", lost, model, [BASE])
    return [example for pick in picks if (example := next(pick, None))]


def _pick_examples(
    store: Store, panel: Panel, shown: Mapping[str, Shown], priorities: Mapping[int, float], title: str
) -> Iterator[Example]:
    """Yield the items of the highest priority, without the chat template around their prompts."""
    spread = panel.items[:: max(1, len(panel.items) // TEMPLATE_PROMPTS)]
    prompts = [row["prompt"] for row in read_answers(store, shown[BASE].checkpoint, panel, (BASE, 0), spread).values()]
    for item in _read_examples(store, panel, shown, priorities):
        prompt = find_chat(panel.benchmark, item.prompt) or strip_chat_template(item.prompt, prompts)
        yield Example(title, panel.benchmark, replace(item, prompt=prompt))


def find_worst_benchmark(panels: Sequence[Panel], arm: str) -> Panel | None:
    """Return the general benchmark on which the arm lost most."""
    general = [panel for panel in panels if panel.kind == "general" and arm in panel.values]
    return min(general, key=lambda panel: float(panel.values[arm].mean() - panel.values[BASE].mean()), default=None)


def _read_examples(
    store: Store, panel: Panel, shown: Mapping[str, Shown], priorities: Mapping[int, float]
) -> list[Item]:
    """Read the items of the highest priority, by index; ties go by digest. Skips items that lack an arm's answer."""
    indices = sorted(priorities, key=lambda index: (-priorities[index], _digest(panel.items[index])))[:ITEMS_SHOWN]
    texts = _texts(store, panel, shown, [panel.items[index] for index in indices])
    return [
        Item(
            name,
            by_arm[BASE]["prompt"],
            by_arm[BASE]["target"],
            [by_arm[arm]["response"] for arm in shown],
            [float(panel.values[arm][run.row][index]) for arm, run in shown.items()],
        )
        for index, (name, by_arm) in zip(indices, texts.items(), strict=True)
        if len(by_arm) == len(shown)
    ]


def strip_chat_template(prompt: str, others: Sequence[str]) -> str:
    """Cut the chat markup that the prompt shares with all others, up to the last line break or special token in it."""
    prompts = [prompt, *others]
    if len(set(prompts)) < 2:
        return prompt
    head = re.match(r".*(?:\n|\|>|\[INST\])", shared_prefix(prompts), re.DOTALL)
    tail = re.search(r"(?:<|\[/INST\]|\n).*", shared_prefix([each[::-1] for each in prompts])[::-1], re.DOTALL)
    return prompt[head.end() if head else 0 : len(prompt) - (len(tail[0]) if tail else 0)].strip() or prompt
