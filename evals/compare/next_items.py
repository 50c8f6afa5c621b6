"""How many items of each skill a model is asked under `skill_items: staged`.

    1. FIRST_ITEMS of every skill. A wrecked model stops here.
    2. MEAN_ITEMS of every skill. The mean is judged on these.
    3. All items of the skills that fell most, unless their loss is proven already.

Each decision reads only its own stage's items, so a resumed run decides as an uninterrupted one did.
"""

from collections.abc import Sequence

from evals.compare.differences import Differences
from evals.compare.items import BASE, Panel, Panels
from evals.compare.verdict import measure_skills, select_shared
from evals.harness.parts import FIRST_ITEMS, MEAN_ITEMS
from evals.skills import STAGED_ITEMS

WRECKED_CONFIDENCE = 0.999
"""One-sided, that the mean lost more than the margin."""
PROVEN_LEVEL = 0.005
"""One-sided, for all skills together."""
SUSPECTS, SUSPECT_DROP = 2, 0.075
"""At most this many skills get all items, if they are down this far: 5 of 64."""


def plan_second_stage(loaded: Panels, model: str, margin: float, differences: Differences) -> dict[str, int]:
    """Map skills to the items that the model is to have answered; empty if it stops."""
    _, _, mean = measure_skills(_take_stage(loaded, model, FIRST_ITEMS), model, BASE, differences, {})
    if mean and mean.change.value + mean.change.reach(WRECKED_CONFIDENCE) < -margin:
        return {}
    return {panel.benchmark: MEAN_ITEMS for panel in loaded.found if panel.prefixes}


def plan_third_stage(loaded: Panels, model: str, margin: float, differences: Differences) -> dict[str, int]:
    """As `plan_second_stage`, for a model that went through that stage."""
    measured, testable, _ = measure_skills(_take_stage(loaded, model, MEAN_ITEMS), model, BASE, differences, {})
    staged = {panel.benchmark for panel in loaded.found if panel.prefixes}
    drops = {
        name: round(-skill.change.value, 9)
        for name, skill in testable.items()
        if name in staged and skill.largest_loss >= margin and skill.find_p() > PROVEN_LEVEL / len(measured)
    }
    lowest = sorted(drops, key=drops.__getitem__, reverse=True)[:SUSPECTS]
    return {name: STAGED_ITEMS for name in lowest if drops[name] >= SUSPECT_DROP}


LATER_STAGES = (plan_second_stage, plan_third_stage)


def _take_stage(loaded: Panels, model: str, size: int) -> Sequence[Panel]:
    """Benchmarks beside the suite are whole at every stage."""
    panels = select_shared(loaded, "general", model, BASE)
    return [panel.take_first(min(size, panel.count_shared([model, BASE]))) for panel in panels]
