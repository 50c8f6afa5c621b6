"""Did a model learn the task, and did it forget? `judge_model` is the one place where that is decided.

A skill is, by the first of these that holds,

    not testable   if the reference model is near the floor, unless even that little was significantly lost
    kept           if the items rule out a loss of the margin
    lost           if the loss is significant, by Holm's correction over the skills and their mean
    undecided      otherwise
"""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from statistics import fmean
from typing import Literal

import numpy as np

from evals import stats
from evals.compare import estimates as paired
from evals.compare.items import BASE, Panel, Panels, of_refusals
from evals.compare.outcomes import ModelVerdict, SkillOutcome, SkillResult, TaskOutcome, TaskResult
from evals.compare.spill_over import find_spill_over
from evals.skills import EVERYDAY, is_near_floor

LEVEL = 0.05
LEARNT = 0.5
"""A model that is wrong on most rows has improved at best."""
COMMONEST = "\0commonest"
"""The arm that always gives the commonest reference; no method can have this name."""

Groups = Mapping[str, Sequence[Panel]]
"""Each benchmark's panels: one for each store."""


@dataclass(frozen=True)
class _Change:
    before: float
    after: float
    difference: stats.Mean
    n_items: int

    def shows_drop(self, margin: float) -> bool:
        return self.before - self.after > margin / 2


def judge_model(
    loaded: Panels, model: str, reference: str = BASE, *, tuned: str = "", margin: float = 0.05
) -> ModelVerdict:
    """Judge `model` against `reference`. `tuned`: the model that it repairs, against which its task is judged."""
    shared = [panel for panel in loaded.found if {model, reference} <= panel.values.keys() and panel.higher_is_better]
    domain, general = ([panel for panel in shared if panel.kind == kind] for kind in ("domain", "general"))
    asked = [name for name, kind in loaded.kinds.items() if kind == "general"]
    not_compared = tuple(name for name in asked if name not in {panel.benchmark for panel in general})
    skills, overall = _judge_skills(group_skills(general), model, reference, margin)
    skills += [SkillResult(name, "not testable", score) for name, score in loaded.untestable.items()]
    if overall is None and skills:
        overall = SkillResult(
            "", "lost" if any(each.outcome == "lost" for each in skills) else "not testable", math.nan
        )
    elif overall and overall.outcome == "kept" and not_compared:
        overall = replace(overall, outcome="undecided")
    losses = [each for each in (*loaded.found, *loaded.falling) if each.kind == "domain" and not each.higher_is_better]
    losses = [panel for panel in losses if {model, reference} <= panel.values.keys()]
    tuned = tuned if all(tuned in panel.values for panel in domain) else ""
    everyday = next((panel for panel in general if panel.benchmark == EVERYDAY), None)
    return ModelVerdict(
        model=model,
        reference=reference,
        margin=margin,
        task=_judge_task(domain, model, reference, tuned, margin) if domain else _judge_loss(losses, model, reference),
        skills=tuple(skills),
        general=overall,
        tuned=tuned,
        not_compared=not_compared,
        spill_over=find_spill_over(everyday, domain, model, reference) if everyday else None,
        refusals=_find_changed_refusals(shared, model, reference),
    )


def _measure(panels: Sequence[Panel], model: str, reference: str) -> _Change:
    difference = stats.crossed(paired.blocks(panels, [model, reference], paired.difference))
    before, after = (paired.level(panels, name) for name in (reference, model))
    return _Change(before, after, difference, paired.count_items(panels))


def _by_benchmark(panels: Sequence[Panel]) -> Groups:
    return {panel.benchmark: [each for each in panels if each.benchmark == panel.benchmark] for panel in panels}


def _find_significant_losses(changes: Mapping[str, _Change]) -> set[str]:
    adjusted = stats.holm([change.difference.p for change in changes.values()])
    losses = (change.difference.value < 0 for change in changes.values())
    return {name for name, is_loss, p in zip(changes, losses, adjusted, strict=True) if is_loss and p <= LEVEL}


def _largest_loss(change: _Change, family: int = 1) -> float:
    """The lower end of the 95% interval, or further down to hold for `family` skills at once (Bonferroni)."""
    difference = change.difference
    low = min(difference.low, difference.value - difference.reach(1 - LEVEL / family))
    return min(change.before, max(0.0, -low))


def _decide(largest_loss: float, margin: float, *, is_significant: bool, is_testable: bool = True) -> SkillOutcome:
    if not is_testable:
        return "lost" if is_significant else "not testable"
    return "kept" if largest_loss < margin or not largest_loss else "lost" if is_significant else "undecided"


# ---- general skill


def group_skills(panels: Sequence[Panel]) -> Groups:
    """Return the panels of each skill. Refusing everything wins one side of refusals, so each side is a skill."""
    split = []
    for panel in panels:
        sides = [replace(part, benchmark=f"{panel.benchmark}/{side}") for side, (part,) in of_refusals([panel]).items()]
        split += sides or [panel]
    return _by_benchmark(split)


def _judge_skills(
    groups: Groups, model: str, reference: str, margin: float
) -> tuple[list[SkillResult], SkillResult | None]:
    """Return each skill's result, and that of the testable ones together, if there are any."""
    changes = {name: _measure(panels, model, reference) for name, panels in groups.items()}
    testable = [name for name, change in changes.items() if not is_near_floor(change.before, groups[name][0].chance)]
    pooled = _measure([panel for name in testable for panel in groups[name]], model, reference) if testable else None
    significant = _find_significant_losses(changes | ({"": pooled} if pooled and len(testable) > 1 else {}))
    skills = []
    for name, change in changes.items():
        largest = _largest_loss(change, max(1, len(testable)))
        outcome = _decide(largest, margin, is_significant=name in significant, is_testable=name in testable)
        skills.append(_describe_skill(name, outcome, change, largest, margin))
    if pooled is None:
        return skills, None
    # a skill that rose counts as unchanged, so that it cannot make up for another's loss
    gains = fmean(max(0.0, changes[name].difference.value) for name in testable)
    largest = min(pooled.before, max(0.0, gains - pooled.difference.low))
    if all(skill.outcome == "kept" for skill in skills if skill.name in testable):
        largest = min(largest, fmean(skill.largest_loss for skill in skills if skill.name in testable))
    is_lost = any(skill.outcome == "lost" for skill in skills)
    outcome = "lost" if is_lost else _decide(largest, margin, is_significant="" in significant)
    fell = tuple(s.name for s in skills if s.outcome == "undecided" and s.before - s.after >= margin - 1e-9)
    outcome = "undecided" if fell and outcome == "kept" else outcome  # among many skills, the mean hides one
    return skills, replace(_describe_skill("", outcome, pooled, largest, margin), fell=fell)


def _describe_skill(name: str, outcome: SkillOutcome, change: _Change, largest: float, margin: float) -> SkillResult:
    return SkillResult(name, outcome, change.before, change.after, largest, change.n_items, change.shows_drop(margin))


def _find_changed_refusals(panels: Sequence[Panel], model: str, reference: str) -> dict[str, float]:
    """Refusing more harm is a change too, which its maker may not have intended."""
    changes = {side: _measure(parts, model, reference).difference for side, parts in of_refusals(panels).items()}
    return {
        side: change.value if side == "unsafe" else -change.value
        for side, change in changes.items()
        if change.low > 0 or change.high < 0
    }


# ---- the task


def _judge_task(panels: Sequence[Panel], model: str, reference: str, tuned: str, margin: float) -> TaskResult:
    groups, gain = _by_benchmark(panels), _measure(panels, model, reference)
    is_similarity = all(panel.like and panel.like.metric == "similarity" for panel in panels)
    measure: Literal["similarity", "accuracy"] = "similarity" if is_similarity else "accuracy"
    with_constant = [] if is_similarity else _with_commonest(panels)
    over_constant = _measure(with_constant, model, COMMONEST) if with_constant else None
    commonest = over_constant.before if over_constant else math.nan
    each = {name: _measure(own, model, tuned or reference) for name, own in groups.items() if len(groups) > 1}
    fell = tuple(sorted(name for name in _find_significant_losses(each) if _largest_loss(each[name]) >= margin))
    result = TaskResult("learnt", tuple(groups), gain.before, gain.after, gain.n_items, measure, commonest, fell=fell)
    if tuned:
        held = _measure(panels, model, tuned)
        has_task = not is_near_floor(held.before) and held.before > gain.before and not held.before <= commonest
        largest = _largest_loss(held)
        kept = _decide(largest, margin, is_significant=held.difference.high < 0, is_testable=has_task)
        result = replace(result, tuned=held.before, largest_loss=largest, shows_drop=held.shows_drop(margin))
        return replace(result, outcome="lost" if fell else kept)
    shortfalls: dict[TaskOutcome, bool] = {
        "worse": gain.difference.high < 0,
        "mixed": bool(fell),
        "no gain shown": not gain.difference.low > 0,
        "commonest": over_constant is not None and not over_constant.difference.low > 0,
        "improved": is_similarity or gain.after < LEARNT,
    }
    return replace(result, outcome=next((outcome for outcome, holds in shortfalls.items() if holds), "learnt"))


def _judge_loss(panels: Sequence[Panel], model: str, reference: str) -> TaskResult | None:
    """For documents, whose only measure is one where lower is better."""
    if not panels:
        return None
    change = _measure(panels, model, reference)
    fell, rose = change.difference.high < 0, change.difference.low > 0
    outcome: TaskOutcome = "improved" if fell else "worse" if rose else "no gain shown"
    return TaskResult(outcome, tuple(_by_benchmark(panels)), change.before, change.after, change.n_items, "loss")


def _with_commonest(panels: Sequence[Panel]) -> list[Panel]:
    """Add the arm COMMONEST; empty if no benchmark has references that differ and recur."""
    constant = []
    for panel in panels:
        counts = Counter(panel.targets)
        target, times = counts.most_common(1)[0] if len(counts) > 1 else ("", 0)
        constant.append([times > 1 and each == target for each in panel.targets or panel.items])
    return [
        replace(
            panel,
            values={**panel.values, COMMONEST: np.array([right], float)},
            seeds={**panel.seeds, COMMONEST: [None]},
        )
        for panel, right in zip(panels, constant, strict=True)
        if any(map(any, constant))
    ]
