"""Tell whether the token limit explains a lost skill, or a gain on the task."""

from collections.abc import Sequence
from dataclasses import replace

from evals.compare.differences import Differences
from evals.compare.items import UNFINISHED, WORDY, Panel
from evals.compare.outcomes import CutOff, DoubtfulGain


def _list_open_items(skill: Panel, model: str, reference: str) -> list[set[str]]:
    """Return, for each run of `model`, the items whose score the token limit left open. A wordy answer counts only if
    that of `reference` ended by itself: a small model runs into the limit with most of its answers, right or wrong."""
    cut_before = {item for marks in skill.cut_items.get(reference, ()) for item in marks["cut"]}
    return [marks[UNFINISHED] | (marks[WORDY] - cut_before) for marks in skill.cut_items.get(model, ())]


def pass_cut_answers(skill: Panel, model: str, reference: str) -> Panel:
    """Return the panel as if `model` had done as well as `reference` on the items that the limit left open; the same
    panel if there are none."""
    open_items = _list_open_items(skill, model, reference)
    if not any(open_items):
        return skill
    asked = skill.prefixes or skill
    before, after = asked.values[reference].mean(0), asked.values[model].copy()
    for run, items in enumerate(open_items):
        for index, item in enumerate(asked.items[: skill.count_shared([model, reference])]):
            if item in items:
                after[run, index] = max(after[run, index], before[index])
    prefixes = skill.prefixes and replace(skill.prefixes, values={**skill.prefixes.values, model: after})
    return replace(skill, values={**skill.values, model: after[:, : len(skill.items)]}, prefixes=prefixes)


def find_cut_off(skill: Panel, model: str, reference: str) -> CutOff | None:
    """Count among the answers, of all runs, on which `model` does worse than `reference`."""
    count = failures = 0
    before = skill.values[reference].mean(0)
    for scores, open_items in zip(skill.values[model], _list_open_items(skill, model, reference), strict=False):
        failed = {item for item, is_worse in zip(skill.items, scores < before, strict=True) if is_worse}
        count += len(failed & open_items)
        failures += len(failed)
    if not count or skill.like is None:
        return None
    return CutOff(skill.benchmark, count, failures, skill.like.settings["max_tokens"])


def find_doubtful_gain(
    panels: Sequence[Panel], model: str, reference: str, differences: Differences
) -> DoubtfulGain | None:
    """A significant gain on one benchmark is in doubt if `reference` would take back half of it, or its significance,
    by passing the answers that it could not finish."""
    shares = [panel.unfinished[reference] for panel in panels if reference in panel.unfinished]
    count, total = sum(round(share.value * share.n) for share in shares), sum(share.n for share in shares)
    if not count:
        return None
    gain = differences.measure(panels, model, reference).change
    if not 0 < min(gain.low, gain.value / 2) <= count / total:
        return None
    return DoubtfulGain(panels[0].benchmark, count, total, shares[0].settings["max_tokens"])
