"""Word a `ModelVerdict`. Nothing is decided here: every verb follows from an outcome (evals/compare/verdict.py)."""

import math
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from evals.compare.items import BASE
from evals.compare.outcomes import (
    INSIDE,
    MANNER,
    OUTSIDE,
    RECALL,
    REWORDED,
    CutOff,
    DoubtfulGain,
    ModelVerdict,
    Setting,
    SkillResult,
    TaskResult,
)
from evals.skills import SKILLS, title_of
from reports import numbers

TASK_VERBS = {
    "learnt": "learnt the task",
    "improved": "got better at the task, but is wrong on most rows",
    "commonest": "is not shown to do better than always giving the commonest answer",
    "mixed": "got worse at part of the task ({fell})",
    "worse": "got worse at the task",
    "no gain shown": "shows no significant gain on the task",
    "kept": "kept the task",
    "lost": "lost some of the task",
    "undecided": "may have lost up to {largest} of the task",
    "not testable": "cannot be checked on the task, since {tuned} does not answer these rows either",
}
NO_LOSS_SEEN = "scores like {tuned} on the task, though a loss of {largest} cannot be ruled out"
SIMILARITY_VERBS = TASK_VERBS | {
    "improved": "answers more like the references",
    "worse": "answers less like the references",
    "no gain shown": "is not shown to answer more like the references",
}
LOSS_VERBS = {
    "improved": "predicts the references better",
    "worse": "predicts the references worse",
    "no gain shown": "is not shown to predict the references better",
}
MEASURES = {
    "accuracy": (TASK_VERBS, "it scores"),
    "similarity": (SIMILARITY_VERBS, "its similarity is"),
    "loss": (LOSS_VERBS, "its loss in bits per byte is"),
}
BETWEEN_MODELS = TASK_VERBS | {"learnt": "is better at the task", "worse": "is worse at the task"}
OUTCOMES = {
    "learnt": "learnt by {}",
    "improved": "improved by {}",
    "commonest": "not shown to beat the commonest answer with {}",
    "mixed": "worse in part with {}",
    "worse": "worse with {}",
    "no gain shown": "no significant gain with {}",
    "kept": "kept by {}",
    "lost": "lost by {}",
    "undecided": "undecided for {}",
    "not testable": "not testable for {}",
}
"""For several models with one outcome."""
NAMED = 3
"""Lost skills that a sentence names; the table has all."""
FEW_CUT = 0.005
"""A smaller share of answers that were cut off would be shown as 0%."""


class Role(NamedTuple):
    """The words for a domain benchmark whose name says what it measures."""

    title: str
    rows: str
    learnt: str
    aside: str = ""
    """A clause for when another benchmark gives the task's figure."""


ROLES = {
    RECALL: Role("trained questions", "trained questions", "learnt the trained answers"),
    REWORDED: Role("reworded questions", "reworded questions", "learnt the facts"),
    MANNER: Role("the style", "new prompts", "learnt the style", "shows the style on {} of new prompts"),
    OUTSIDE: Role("off-topic declined", "off-topic prompts", "learnt to decline", "declines {} of off-topic prompts"),
    INSIDE: Role("on-topic answered", "on-topic prompts", "", "answers {} of on-topic prompts"),
}
LIMITS = {
    ROLES[RECALL].title: "this tests recall alone",
    ROLES[REWORDED].title: "other people's paraphrases may score far less",
}
RECALL_TESTS = (RECALL, f"{RECALL}_judged", f"{RECALL}_similarity", f"{RECALL}_loss")


def title_task(task: TaskResult, otherwise: str = "") -> str:
    """Return the title of a domain result's row; by default its benchmarks' names."""
    if task.measure == "loss":
        return ", ".join(task.benchmarks)
    if task.measure == "similarity":
        is_unique = otherwise or task.benchmarks[0] in ("heldout_similarity", *RECALL_TESTS)
        return "similarity" if is_unique else f"{task.benchmarks[0]} (similarity)"
    return role.title if (role := _find_role(task)) else otherwise or ", ".join(task.benchmarks)


def _find_role(task: TaskResult) -> Role | None:
    name = RECALL if task.benchmarks[0] in RECALL_TESTS else task.benchmarks[0]
    return ROLES.get(name) if len(task.benchmarks) == 1 else None


def describe_task(verdict: ModelVerdict, control: ModelVerdict | None = None, rows: str = "test rows") -> str:
    """`control`: another model, whose score is given beside. `rows`: what to call the items."""
    if (task := verdict.task) is None:
        return f"{verdict.model} has no domain score."
    others = {_name(verdict.reference): task.before, verdict.tuned: task.tuned}
    others |= {control.model: control.task.after} if control and control.task else {}
    others |= {"that answer": task.commonest} if task.outcome == "commonest" else {}
    figures = [f"{format_score(task, score)} for {name}" for name, score in others.items() if numbers.known(score)]
    subject, role = f"The {verdict.model} model" if verdict.tuned else verdict.model, _find_role(task)
    on = f"on {numbers.count(task.n_items)} {role.rows if role else rows}"
    scores = f"{on} {MEASURES[task.measure][1]} {format_score(task, task.after)}, against {_list(figures)}"
    limit = LIMITS.get(role.title, "") if role else ""
    return _join_clauses(f"{subject} {_choose_verb(verdict, task)}: {scores}", limit, _describe_asides(task))


def _choose_verb(verdict: ModelVerdict, task: TaskResult) -> str:
    verbs = MEASURES[task.measure][0]
    if role := _find_role(task):
        verbs = verbs | {"learnt": role.learnt}
    if task.measure == "accuracy" and verdict.reference != BASE:
        verbs = BETWEEN_MODELS
    if not task.shows_drop:
        verbs = verbs | {"undecided": NO_LOSS_SEEN}
    return verbs[task.outcome].format(
        fell=", ".join(ROLES[name].title if name in ROLES else name for name in task.fell),
        largest=_points_up(task.largest_loss) if task.measure == "accuracy" else f"{task.largest_loss:.2f}",
        tuned=verdict.tuned or _name(verdict.reference),
    )


def _describe_asides(task: TaskResult) -> str:
    roles = [(_find_role(part), part) for part in task.parts if part.benchmarks != task.benchmarks]
    clauses = [role.aside.format(format_score(part, part.after)) for role, part in roles if role and role.aside]
    return f"it {_list(clauses)}" if clauses else ""


def describe_skills(verdict: ModelVerdict) -> str:
    """Say what the model lost."""
    if (general := verdict.general) is None:
        return "General skill was not measured."
    if general.outcome == "not testable":
        cause = f"{_name(verdict.reference)} gets too few general items right"
        if any(skill.cut_at for skill in verdict.skills):
            cause += " within the token limit"
        return f"This test cannot tell what it forgot: {cause}."
    weakest = "" if verdict.skills_that_are("lost") else _name_weakest(verdict, general)
    return _join_clauses(f"It {_describe_general(verdict, general)}", weakest, _describe_spill(verdict))


def describe_briefly(verdict: ModelVerdict) -> str:
    """Return one sentence on what a model gained and lost, to stand beside those on other models."""
    task, general, clauses = verdict.task, verdict.general, []
    if task:
        clauses.append(f"{_choose_verb(verdict, task)} ({_span(task)})")
    for loss in verdict.beside:
        if loss.measure == "loss" and loss.outcome != "no gain shown" and not (task and task.measure == "loss"):
            direction = "lowered" if loss.outcome == "improved" else "raised"
            clauses.append(f"{direction} {title_task(loss)} ({_span(loss)})")
    if general and general.outcome != "not testable":
        clauses.append(_describe_general(verdict, general))
    return _join_clauses(f"{verdict.model} {_list(clauses)}", _describe_spill(verdict)) if clauses else ""


def group_outcomes(verdicts: Sequence[ModelVerdict]) -> list[str]:
    """Return a sentence on the task and one on general skill, for more models than can have one each."""
    sides: dict[str, dict[str, list[str]]] = {}
    for verdict in verdicts:
        for side, result in (("The task", verdict.task), ("General skill", verdict.general)):
            if result:
                sides.setdefault(side, {}).setdefault(result.outcome, []).append(verdict.model)
    sentences = []
    for side, groups in sides.items():
        clauses = [OUTCOMES[outcome].format(_list(names)) for outcome, names in groups.items()]
        sentences.append(f"{side}: {_join_clauses(*clauses)}")
    return sentences


def _describe_general(verdict: ModelVerdict, general: SkillResult) -> str:
    """Return a clause without its subject."""
    tested = _list_tested(verdict)
    if lost := sorted(verdict.skills_that_are("lost"), key=_read_change):
        count = f"{len(lost)} of {len(tested)} skills, most of all " if len(lost) > NAMED else ""
        return f"lost {count}{_list([*map(_name_fall, lost[:NAMED])])}"
    return _describe_mean(general, tested)


def describe_control(control: ModelVerdict | None) -> str:
    """Say what the baseline lost; "" if that is not known."""
    if control is None or (general := control.general) is None or not general.n_items:
        return ""
    lost, tested = control.skills_that_are("lost"), _list_tested(control)
    if len(lost) > 1:
        loss = f"lost {len(lost)} of {len(tested)} skills (mean {_span(general)})"
    else:
        loss = f"lost {_name_fall(lost[0])}" if lost else _describe_mean(general, tested)
    return _join_clauses(f"{control.model} {loss}", _describe_spill(control))


def _describe_mean(general: SkillResult, tested: Sequence[SkillResult]) -> str:
    what = title_of(tested[0].name) if len(tested) == 1 else f"the {len(tested)} skills tested"
    is_each_alike = len(tested) == 1 or all(skill.outcome == "kept" for skill in tested)
    average = "" if is_each_alike else " on average"
    scope = f"{what}{average} ({_span(general)})"
    if general.outcome == "kept":
        return f"kept {scope}"
    if general.outcome == "lost":
        return f"lost general skill, spread over {what} ({_span(general)})"
    if general.fell or not general.largest_loss:
        return f"is not shown to have kept {what} ({_span(general)})"
    if general.shows_drop:
        return f"may have lost up to {_points_up(general.largest_loss)} of {scope}"
    doubt = f"a loss of {_points_up(general.largest_loss)} cannot be ruled out"
    return f"went from {_span(general)} on {what}{average}, but {doubt}"


def _name_weakest(verdict: ModelVerdict, general: SkillResult) -> str:
    """Say what the mean leaves open."""
    tested = _list_tested(verdict)
    if len(tested) == 1:
        return "no other skill was tested" if len(verdict.skills) == 1 else "no other skill could be tested"
    if general.fell:
        return f"it may have lost {_list([_name_fall(skill) for skill in tested if skill.name in general.fell])}"
    if all(skill.outcome == "kept" for skill in tested):
        return ""
    return f"the weakest is {_name_fall(min(tested, key=lambda skill: (round(_read_change(skill), 9), skill.low)))}"


def _describe_spill(verdict: ModelVerdict) -> str:
    spilt = verdict.spill_over
    return f"it answers {spilt.count} of {spilt.n_items} unrelated questions with {spilt.form}" if spilt else ""


def _list_tested(verdict: ModelVerdict) -> list[SkillResult]:
    return [skill for skill in verdict.skills if skill.outcome != "not testable"]


def _read_change(skill: SkillResult) -> float:
    return skill.after - skill.before


def _name_fall(skill: SkillResult) -> str:
    return f"{title_of(skill.name)} ({_span(skill)})"


def _span(result: SkillResult | TaskResult) -> str:
    return f"{format_score(result, result.before)} to {format_score(result, result.after)}"


def _join_clauses(*clauses: str) -> str:
    return "; ".join(filter(None, clauses)) + "."


def describe_caveats(verdict: ModelVerdict) -> list[str]:
    """Return a sentence each on gains and losses at a token limit, on risen losses, on changed refusals, and on the
    skills that the verdict says nothing of."""
    refusals = describe_refusals(verdict)
    cut_off = (_describe_cut_off(verdict.model, cut) for cut in verdict.cut_off)
    doubts = [_describe_doubt("gain", verdict.reference, gain) for gain in verdict.doubtful_gains]
    if verdict.doubtful_loss:
        doubts.append(_describe_doubt("loss", verdict.model, verdict.doubtful_loss))
    doubts += [f"{verdict.model} is worse on {title_task(loss)} ({_span(loss)})." for loss in verdict.risen_losses]
    return [*doubts, *([f"{verdict.model} {refusals}."] if refusals else []), *cut_off, *describe_untested(verdict)]


def _describe_doubt(change: str, cut_model: str, gain: DoubtfulGain) -> str:
    answers = f"{gain.count:,} of the {gain.n_answers:,} answers of {_name(cut_model)}"
    cause = f"{answers} were cut off at {gain.max_tokens:,} tokens and failed"
    cure = _offer_room(gain.benchmark, gain.max_tokens)
    return f"The {change} on {gain.benchmark} may come from the token limit: {cause}; {cure}."


def _describe_cut_off(model: str, cut: CutOff) -> str:
    answers = f"{cut.count} of the {cut.n_items} answers that {model} newly fails in {title_of(cut.skill)}"
    return f"{answers} were cut off at {cut.max_tokens:,} tokens; {_offer_room(cut.skill, cut.max_tokens)}."


def _offer_room(skill: str, max_tokens: int) -> str:
    return f"--set evaluate.lengths.{skill}={3 * max_tokens} gives more room"


def describe_untested(verdict: ModelVerdict) -> list[str]:
    sentences, reference = [], _name(verdict.reference)
    if at_floor := [title_of(skill.name) for skill in verdict.skills_that_are("not testable") if not skill.cut_at]:
        sentences.append(f"Not testable, since {reference} is near the floor: {', '.join(at_floor)}.")
    if cut := [skill for skill in verdict.skills if skill.cut_at]:
        limits = _list([f"{title_of(skill.name)} ({skill.cut_at:,} tokens)" for skill in cut])
        cure = _offer_room(cut[0].name, cut[0].cut_at)
        sentences.append(f"Not testable, since most answers of {reference} were cut off: {limits}; {cure}.")
    if verdict.not_compared:
        sentences.append(f"Not compared: {', '.join(verdict.not_compared)}.")
    return sentences


def describe_setting(benchmark: str, setting: Setting) -> str:
    """Return what can make the score differ from a published one, as "a subset, 5-shot, answers up to 256 tokens"."""
    may_be_published = _may_be_published(benchmark)
    is_cut = describe_cut(setting.cut_before) or describe_cut(setting.cut_after)
    parts = ["a subset"] if setting.is_limited else []
    if may_be_published and setting.shots is not None and setting.metric != "bits_per_byte":
        parts.append(f"{setting.shots}-shot")
    if setting.max_tokens and (may_be_published or is_cut):
        parts.append(f"answers up to {setting.max_tokens:,} tokens")
    if setting.prompts_cut:
        parts.append(f"{numbers.counted(setting.prompts_cut, 'prompt')} truncated")
    return ", ".join(parts)


def _may_be_published(benchmark: str) -> bool:
    """Tests that are made from the user's rows or from the lab have no score elsewhere."""
    return not benchmark.startswith(("heldout", "lab_")) and benchmark not in (*ROLES, *RECALL_TESTS)


def describe_cut(share: float) -> str:
    """Return "92% cut off"; "" unless the token limit is known to have ended some answers."""
    return f"{numbers.percent(share, 0)} cut off" if share >= FEW_CUT else ""


def describe_settings(verdict: ModelVerdict) -> list[str]:
    """Return sentences on the limits, for where they have no place beside the scores."""
    limited, before, after = [], [], []
    for name, setting in verdict.settings.items():
        may_be_published = _may_be_published(name)
        if may_be_published and setting.cut_before >= FEW_CUT:
            before.append(f"{numbers.percent(setting.cut_before, 0)} in {name}")
        if may_be_published and setting.cut_after >= FEW_CUT:
            after.append(f"{numbers.percent(setting.cut_after, 0)} in {name}")
        if setting.prompts_cut or (may_be_published and setting.is_limited):
            limited.append(f"{name} ({describe_setting(name, setting)})")
    lists = {
        "Measured under limits": limited,
        f"Answers of {_name(verdict.reference)} that were cut off": before,
        f"Answers of {verdict.model} that were cut off": after,
    }
    return [f"{opening}: {_list(parts)}." for opening, parts in lists.items() if parts]


def describe_refusals(verdict: ModelVerdict) -> str:
    """Return a clause that begins with "refuses", or "" if no refusals changed."""
    changes = [
        f"{numbers.fixed(100 * abs(change), 1)} points {'more' if change > 0 else 'fewer'} of the {side} prompts"
        for side, change in verdict.refusals.items()
    ]
    return f"refuses {' and '.join(changes)}" if changes else ""


def describe_model(verdict: ModelVerdict) -> str:
    """Return all of a verdict as a paragraph; "" if nothing was measured."""
    return " ".join([*_describe_outcomes(verdict), *describe_caveats(verdict), *describe_settings(verdict)])


def describe_models(verdicts: Iterable[ModelVerdict]) -> list[str]:
    """Return a paragraph on each model, and one with the caveats, which they mostly share."""
    paragraphs, caveats = [], []
    for verdict in verdicts:
        paragraphs.append(" ".join(_describe_outcomes(verdict)))
        caveats += [*describe_caveats(verdict), *describe_settings(verdict)]
    return list(filter(None, [*paragraphs, " ".join(dict.fromkeys(caveats))]))


def _describe_outcomes(verdict: ModelVerdict) -> list[str]:
    general = [describe_skills(verdict)] if verdict.general else []
    if verdict.task is None:
        return [f"{verdict.model} against {_name(verdict.reference)}: {sentence}" for sentence in general]
    return [describe_task(verdict), *general]


def mark_answer(benchmark: str, value: float) -> str:
    """A rule that looks for words or defects does not know that an answer is right."""
    mark = numbers.mark(value)
    by_rule = benchmark in SKILLS or benchmark == "free_writing"
    return {"right": "passes", "wrong": "fails"}.get(mark, mark) if by_rule else mark


def format_score(result: TaskResult | SkillResult, score: float) -> str:
    """Format one of the result's scores: a share in percent, a cosine or a loss as it is."""
    is_share = isinstance(result, SkillResult) or result.measure == "accuracy"
    return numbers.percent(score, 0) if is_share else numbers.fixed(score, 2)


def _points_up(loss: float) -> str:
    """A bound is rounded away from 0."""
    return numbers.counted(math.ceil(100 * loss - 1e-9), "point") if math.isfinite(loss) else ""


def _name(model: str) -> str:
    return "the base" if model == BASE else model


def _list(parts: Sequence[str]) -> str:
    return " and ".join(filter(None, [", ".join(parts[:-1]), *parts[-1:]]))
