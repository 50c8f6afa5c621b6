"""How many items of each skill a model is asked under `skill_items: staged`.

    1. FIRST_ITEMS of every skill. A wrecked model stops here.
    2. MEAN_ITEMS of every skill. The mean is judged on these, and a wrecked model stops here too.
    3. All items of the skills that fell most, unless their loss is proven already.

Other benchmarks are asked whole, in stage 1. The base answers what any model needs, and a method's seeds go together.
No answer is generated twice, but a model is loaded once for each stage. Each decision reads only its own stage's items,
so a resumed run decides as an uninterrupted one did.

The later stages are cut to a budget: in token limits, reasoning included, the base and a model together cost at most
twice what they cost under `few`. If all skills are testable, a local model that does not think gets every stage whole.
One that thinks, or a served one, has about 80 items for stage 3.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from evals.compare.differences import Difference, Differences
from evals.compare.items import BASE, Panel, Panels
from evals.compare.verdict import measure_skills, select_shared
from evals.harness.parts import FIRST_ITEMS, MEAN_ITEMS
from evals.skills import SKILLS, STAGED_ITEMS, STAGED_ONLY

WRECKED_CONFIDENCE = 0.999
"""One-sided, that the mean lost more than the margin."""
PROVEN_LEVEL = 0.005
"""One-sided, for all skills together."""
SUSPECTS, SUSPECT_DROP = 2, 0.075
"""At most this many skills get all items, if they are down this far: 5 of 64."""


@dataclass(frozen=True)
class Budget:
    """What one model may be asked, in token limits."""

    tokens: int
    limits: Mapping[str, int]
    """Of one answer, reasoning included, for each testable skill."""


def find_budget(limits: Mapping[str, int], untestable: Collection[str]) -> Budget:
    """Return the budget with which the base and a model together cost twice what they cost under `few`. Of an
    untestable skill the base alone is asked: all of `few`, or the first stage."""
    testable = {name: limit for name, limit in limits.items() if name not in untestable}
    few = sum(_count_few_tokens(name, limit) for name, limit in [*limits.items(), *testable.items()])
    spent = FIRST_ITEMS * sum(limits[name] for name in limits.keys() - testable.keys())
    return Budget((2 * few - spent) // 2, testable)


def _count_few_tokens(name: str, limit: int) -> int:
    """A limit that reasoning or `evaluate.lengths` has set is no lower under `few`."""
    skill = SKILLS[name]
    return 0 if name in STAGED_ONLY else skill.few * (skill.few_tokens if limit == skill.staged_tokens else limit)


def plan_second_stage(
    loaded: Panels, model: str, margin: float, differences: Differences, budget: Budget
) -> dict[str, int]:
    """Map skills to the items that the model is to have answered; empty if it stops."""
    _, _, mean = measure_skills(_take_stage(loaded, model, FIRST_ITEMS), model, BASE, differences, {})
    if _is_wrecked(mean, margin):
        return {}
    size = min(MEAN_ITEMS, budget.tokens // (sum(budget.limits.values()) or 1))
    return {panel.benchmark: size for panel in loaded.found if panel.prefixes and size > FIRST_ITEMS}


def plan_third_stage(
    loaded: Panels, model: str, margin: float, differences: Differences, budget: Budget
) -> dict[str, int]:
    """As `plan_second_stage`, for a model that went through that stage."""
    measured, testable, mean = measure_skills(_take_stage(loaded, model, MEAN_ITEMS), model, BASE, differences, {})
    if _is_wrecked(mean, margin):
        return {}
    drops = {
        name: round(-skill.change.value, 9)
        for name, skill in testable.items()
        if name in budget.limits and skill.largest_loss >= margin and skill.find_p() > PROVEN_LEVEL / len(measured)
    }
    lowest = sorted(drops, key=drops.__getitem__, reverse=True)[:SUSPECTS]
    return share_last_stage([name for name in lowest if drops[name] >= SUSPECT_DROP], budget)


LATER_STAGES = (plan_second_stage, plan_third_stage)


def share_last_stage(suspects: Sequence[str], budget: Budget) -> dict[str, int]:
    """The first suspect is served first. Fewer items than the first stage has would hardly narrow an interval."""
    sizes, tokens = {}, budget.tokens - MEAN_ITEMS * sum(budget.limits.values())
    for name in suspects:
        more = min(STAGED_ITEMS - MEAN_ITEMS, tokens // budget.limits[name])
        if more >= FIRST_ITEMS:
            sizes[name] = MEAN_ITEMS + more
            tokens -= more * budget.limits[name]
    return sizes


def _is_wrecked(mean: Difference | None, margin: float) -> bool:
    return mean is not None and mean.change.value + mean.change.reach(WRECKED_CONFIDENCE) < -margin


def _take_stage(loaded: Panels, model: str, size: int) -> Sequence[Panel]:
    """Benchmarks beside the suite are whole at every stage."""
    panels = select_shared(loaded, "general", model, BASE)
    return [panel.take_first(min(size, panel.count_shared([model, BASE]))) for panel in panels]
