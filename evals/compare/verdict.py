"""Did a model learn the task, and did it forget? `judge_model` is the one place to ask. The rules are in
skill_verdict.py and task_verdict.py."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace

from evals.compare import estimates
from evals.compare.cut_off import find_cut_off, find_doubtful_gain, pass_cut_answers
from evals.compare.differences import Difference, Differences, average_differences
from evals.compare.items import BASE, Panel, Panels, align_items, group_by_benchmark, of_refusals
from evals.compare.outcomes import CutOff, ModelVerdict, Setting, SkillResult, TaskResult
from evals.compare.skill_verdict import judge_mean, judge_skills
from evals.compare.spill_over import find_spill_over
from evals.compare.task_verdict import TaskJudge, select_task
from evals.skills import EVERYDAY, SKILLS, is_near_floor

MOST = 0.5
"""A benchmark on which more of the answers were cut off measures the token limit, and not the model."""


def judge_model(
    loaded: Panels,
    model: str,
    reference: str = BASE,
    *,
    tuned: str = "",
    margin: float = 0.05,
    differences: Differences | None = None,
    unpaired: Mapping[str, Difference] | None = None,
) -> ModelVerdict:
    """Judge `model` against `reference`. `tuned`: the model that it repairs, against which its task is judged.
    `differences`: those of the tables beside the verdict. `unpaired`: general benchmarks that have no panel."""
    differences, unpaired = differences or Differences(), unpaired or {}
    domain, general = (select_shared(loaded, kind, model, reference) for kind in ("domain", "general"))
    measured, testable, mean = measure_skills(general, model, reference, differences, unpaired)
    untestable = [
        SkillResult(name, "not testable", score, cut_at=loaded.cut_at.get(name, 0))
        for name, score in loaded.untestable.items()
    ]
    skills = judge_skills(measured, testable, margin) + untestable
    overall = judge_mean(mean, testable, skills, margin) if skills else None
    in_doubt: set[str] = set()
    if overall and overall.outcome == "lost":
        # A loss must hold even if the answers that our own limit cut off had passed.
        at_best = [pass_cut_answers(panel, model, reference) for panel in general]
        best_measured, best_testable, best_mean = measure_skills(at_best, model, reference, differences, unpaired)
        best_skills = judge_skills(best_measured, best_testable, margin)
        in_doubt = _name_lost(skills) - _name_lost(best_skills)
        for index, skill in enumerate(skills):
            if skill.name in in_doubt:
                skills[index] = replace(skill, outcome="undecided" if skill.name in testable else "not testable")
        overall = judge_mean(mean, testable, skills, margin)
        if overall.outcome == "lost" and judge_mean(best_mean, best_testable, best_skills, margin).outcome != "lost":
            overall = replace(overall, outcome="undecided")
            in_doubt |= {skill.name for skill in skills if skill.shows_drop}
    falling = [panel for panel in loaded.found if panel.kind == "general" and not panel.higher_is_better]
    beside = [panel for panel in (*loaded.beside, *falling) if {model, reference} <= panel.values.keys()]
    settings = _list_settings([*domain, *general, *beside], model, reference)
    skills = [_blame_limit(skill, settings) for skill in skills]
    tuned = tuned if all(tuned in panel.values for panel in domain) else ""
    judge = TaskJudge(differences, model, reference, tuned, margin)
    alone = {name: judge.judge_beside(own) for name, own in group_by_benchmark(beside).items()}
    of_general = dict.fromkeys(panel.benchmark for panel in beside if panel.kind == "general")
    risen_losses = tuple(alone[name] for name in of_general if alone[name].outcome == "worse")
    compared = {*group_by_benchmark(general), *alone, *unpaired}
    not_compared = tuple(name for name, kind in loaded.kinds.items() if kind == "general" and name not in compared)
    if overall and overall.outcome == "kept" and (not_compared or risen_losses):
        overall = replace(overall, outcome="undecided")
    everyday = align_items([panel for panel in general if panel.benchmark == EVERYDAY], [model, reference])
    gains = () if tuned else group_by_benchmark(domain).values()  # a repair is judged against the tuned model
    return ModelVerdict(
        model=model,
        reference=reference,
        margin=margin,
        task=_judge_task(loaded, domain, judge),
        skills=tuple(skills),
        general=overall,
        tuned=tuned,
        not_compared=not_compared,
        spill_over=find_spill_over(everyday[0], domain, model, reference) if everyday else None,
        refusals=_find_changed_refusals(loaded.found, model, reference, differences),
        cut_off=_list_cut_off(general, in_doubt, _name_lost(skills), model, reference),
        doubtful_gains=tuple(filter(None, (find_doubtful_gain(each, model, reference, differences) for each in gains))),
        doubtful_loss=find_doubtful_gain(select_task(domain), reference, model, differences),
        beside=tuple(alone.values()),
        risen_losses=risen_losses,
        settings=settings,
    )


def select_shared(loaded: Panels, kind: str, *arms: str) -> list[Panel]:
    """Return the panels of a kind that have all these arms, and on which higher is better."""
    return [p for p in loaded.found if p.kind == kind and p.higher_is_better and {*arms} <= p.values.keys()]


def group_skills(panels: Sequence[Panel]) -> dict[str, list[Panel]]:
    """Return the panels of each skill. Refusing everything wins one side of refusals, so each side is a skill."""
    split = []
    for panel in panels:
        sides = [replace(part, benchmark=f"{panel.benchmark}/{side}") for side, (part,) in of_refusals([panel]).items()]
        split += sides or [panel]
    return group_by_benchmark(split)


def select_skills(general: Sequence[Panel], model: str, reference: str = BASE) -> list[Panel]:
    """Return the panels of the general mean. A skill that `reference` lacks cannot be lost and would dilute the mean,
    so it counts only where there is no other."""
    testable = [own for own in group_skills(general).values() if _is_testable(own, model, reference)]
    return [panel for own in testable for panel in own] or list(general)


def _is_testable(skill: Sequence[Panel], model: str, reference: str) -> bool:
    before = estimates.level(align_items(skill, [model, reference]), reference)
    return not is_near_floor(before, skill[0].chance)


def measure_skills(
    panels: Sequence[Panel], model: str, reference: str, differences: Differences, unpaired: Mapping[str, Difference]
) -> tuple[dict[str, Difference], dict[str, Difference], Difference | None]:
    """Return the differences of all skills, of the testable ones, and of their mean if there are any."""
    groups = group_skills(panels)
    measured = {name: differences.measure(own, model, reference) for name, own in groups.items()} | dict(unpaired)
    testable = {name: measured[name] for name, own in groups.items() if _is_testable(own, model, reference)}
    testable |= {name: each for name, each in unpaired.items() if not is_near_floor(each.before)}
    if not testable:
        return measured, testable, None
    if testable.keys() & unpaired.keys():
        return measured, testable, average_differences(list(testable.values()))
    return measured, testable, differences.measure(select_skills(panels, model, reference), model, reference)


def _list_settings(panels: Sequence[Panel], model: str, reference: str) -> dict[str, Setting]:
    settings = {}
    for panel in panels:
        if panel.like is None or panel.benchmark in SKILLS:
            continue
        # an import has a word where its tool did not record the number
        known = {key: value for key, value in panel.like.settings.items() if isinstance(value, int)}
        settings[panel.benchmark] = Setting(
            metric=panel.like.metric,
            is_limited=known.get("limit", math.inf) <= panel.like.n,
            shots=known.get("shots"),
            max_tokens=known.get("max_tokens"),
            prompts_cut=known.get("prompts_cut", 0),
            cut_before=panel.cut_shares.get(reference, math.nan),
            cut_after=panel.cut_shares.get(model, math.nan),
        )
    return settings


def _blame_limit(skill: SkillResult, settings: Mapping[str, Setting]) -> SkillResult:
    setting = settings.get(skill.name)
    if skill.outcome == "not testable" and setting and setting.max_tokens and setting.cut_before > MOST:
        return replace(skill, cut_at=setting.max_tokens)
    return skill


def _judge_task(loaded: Panels, domain: Sequence[Panel], judge: TaskJudge) -> TaskResult | None:
    if domain:
        return judge.judge_answers(domain)
    falling = [each for each in (*loaded.found, *loaded.beside) if each.kind == "domain" and not each.higher_is_better]
    losses = [panel for panel in falling if {judge.model, judge.reference} <= panel.values.keys()]
    return judge.judge_loss(losses) if losses else None


def _name_lost(skills: Sequence[SkillResult]) -> set[str]:
    return {skill.name for skill in skills if skill.outcome == "lost"}


def _list_cut_off(
    general: Sequence[Panel], in_doubt: set[str], lost: set[str], model: str, reference: str
) -> tuple[CutOff, ...]:
    """For the skills whose loss the limit puts in doubt, and for the lost ones of which it explains most."""
    cuts = []
    for name, panels in group_by_benchmark(general).items():
        if name in in_doubt | lost:
            cut = find_cut_off(align_items(panels, [model, reference])[0], model, reference)
            if cut and (name in in_doubt or 2 * cut.count > cut.n_items):
                cuts.append(cut)
    return tuple(cuts)


def _find_changed_refusals(
    panels: Sequence[Panel], model: str, reference: str, differences: Differences
) -> dict[str, float]:
    """Refusing more harm is a change too, which its maker may not have intended."""
    sides = of_refusals([panel for panel in panels if {model, reference} <= panel.values.keys()])
    changes = {side: differences.measure(parts, model, reference).change for side, parts in sides.items()}
    return {
        side: change.value if side == "unsafe" else -change.value
        for side, change in changes.items()
        if change.low > 0 or change.high < 0
    }
