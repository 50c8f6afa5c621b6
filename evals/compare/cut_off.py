"""Tell whether the token limit explains a lost skill, or a gain on the task."""

from collections.abc import Sequence

from evals.compare.differences import Differences
from evals.compare.items import Panel
from evals.compare.outcomes import CutOff, DoubtfulGain


def find_cut_off(skill: Panel, model: str, reference: str) -> CutOff | None:
    """Count among the items that `reference` passes and `model` fails, each in its first run."""
    scores = zip(skill.items, skill.values[reference][0], skill.values[model][0], strict=True)
    failed = {item for item, before, after in scores if after < before}
    count = len(failed.intersection(skill.cut_items.get(model, ())))
    limit = skill.like.settings.get("max_tokens") if skill.like else None
    return CutOff(skill.benchmark, count, len(failed), limit) if limit and 2 * count > len(failed) else None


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
