"""Which general skills a model kept and lost, each and on average. docs/verdict.md has the rules as tables.

A skill's test is McNemar's exact one. With several seeds, graded scores or clustered items it is the test behind the
interval. "Kept on average" is decided one-sided, so the two-sided interval that is shown reaches a little further.
"""

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from evals import stats
from evals.compare.differences import Difference
from evals.compare.outcomes import SkillOutcome, SkillResult

SKILLS_LEVEL = 0.04
"""One-sided, for all skills together. The exact test spends far less, which leaves 2.5% for the mean's own test."""
KEPT_CONFIDENCE = 0.95
"""One-sided, that the mean lost less than the margin."""
FALL_MARGINS, FALL_LEVEL = 2, 0.025
"""A skill forbids "kept on average" if it is down this many margins, and its own one-sided test has this p or less."""


def find_significant(differences: Mapping[str, Difference], *, gains: bool = False) -> set[str]:
    """Return the names of the losses, or gains, that Holm's correction leaves, and whose own interval excludes 0."""
    adjusted = stats.holm([each.find_p(of_gain=gains) for each in differences.values()])
    return {
        name
        for (name, each), p in zip(differences.items(), adjusted, strict=True)
        if p <= SKILLS_LEVEL and not each.change.low <= 0 <= each.change.high
    }


def decide_loss(largest_loss: float, margin: float, *, is_significant: bool, is_testable: bool = True) -> SkillOutcome:
    if is_testable and (largest_loss < margin or not largest_loss):
        return "kept"
    if is_significant:
        return "lost"
    return "undecided" if is_testable else "not testable"


def judge_skills(differences: Mapping[str, Difference], testable: Collection[str], margin: float) -> list[SkillResult]:
    losses, skills = find_significant(differences), []
    for name, each in differences.items():
        outcome = decide_loss(each.largest_loss, margin, is_significant=name in losses, is_testable=name in testable)
        skills.append(_record_skill(name, outcome, each, margin))
    return skills


def judge_mean(
    mean: Difference | None, testable: Mapping[str, Difference], skills: Sequence[SkillResult], margin: float
) -> SkillResult:
    """`mean`: of the `testable` skills, if there are any. `skills`: the results of all."""
    has_lost_skill = any(skill.outcome == "lost" for skill in skills)
    if mean is None:
        return SkillResult("", "lost" if has_lost_skill else "not testable", math.nan)
    undecided = [skill.name for skill in skills if skill.outcome == "undecided"]
    fell = tuple(name for name in undecided if _has_fallen(testable[name], margin))
    is_one_skill = len(testable) == 1
    largest = mean.largest_loss if is_one_skill else _bound_mean_loss(mean, testable)
    rules: list[tuple[bool, SkillOutcome]] = [
        (has_lost_skill, "lost"),
        (not undecided, "kept"),
        (is_one_skill, "undecided"),
        (largest >= margin and mean.change.high < 0, "lost"),
        (bool(fell), "undecided"),
        (largest < margin or not largest, "kept"),
        (True, "undecided"),
    ]
    outcome = next(outcome for holds, outcome in rules if holds)
    return replace(_record_skill("", outcome, mean, margin), largest_loss=largest, fell=fell)


def _has_fallen(skill: Difference, margin: float) -> bool:
    return -skill.change.value >= FALL_MARGINS * margin - 1e-9 and skill.find_p() <= FALL_LEVEL


def _bound_mean_loss(mean: Difference, skills: Mapping[str, Difference]) -> float:
    """A proven gain counts as no change, so that it cannot pay for losses. Other rises stay: they are the same noise as
    the dips, and without them a sound model would seem to have lost 3 points."""
    gains = sum(skills[name].change.value for name in sorted(find_significant(skills, gains=True))) / len(skills)
    by_mean = gains - mean.change.value + mean.change.reach(KEPT_CONFIDENCE)
    by_skills = sum(skill.largest_loss for skill in skills.values()) / len(skills)
    return max(0.0, min(by_mean, by_skills))


def _record_skill(name: str, outcome: SkillOutcome, each: Difference, margin: float) -> SkillResult:
    figures = each.before, each.after, each.largest_loss, each.n_items, each.shows_drop(margin)
    return SkillResult(name, outcome, *figures, low=each.change.low, high=each.change.high)
