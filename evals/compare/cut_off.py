"""Tell whether a lost skill's failures are mostly answers that the token limit ended."""

from evals.compare.items import Panel
from evals.compare.outcomes import CutOff


def find_cut_off(skill: Panel, model: str, reference: str) -> CutOff | None:
    """Count among the items that `reference` passes and `model` fails, each in its first run."""
    scores = zip(skill.items, skill.values[reference][0], skill.values[model][0], strict=True)
    failed = {item for item, before, after in scores if after < before}
    count = len(failed.intersection(skill.cut_items.get(model, ())))
    limit = skill.like.settings.get("max_tokens") if skill.like else None
    return CutOff(skill.benchmark, count, len(failed), limit) if limit and 2 * count > len(failed) else None
