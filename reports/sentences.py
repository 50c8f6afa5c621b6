"""Word a `ModelVerdict`. Nothing is decided here: every verb follows from an outcome (evals/compare/verdict.py)."""

import math
from collections.abc import Sequence

from evals.compare.items import BASE
from evals.compare.outcomes import ModelVerdict, SkillResult, TaskResult
from evals.skills import SKILLS, title_of
from reports import numbers
from reports.blocks import Cells, Table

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
RESULTS = {"kept": "kept", "lost": "LOST", "not testable": "not testable"}


def describe_task(verdict: ModelVerdict, control: ModelVerdict | None = None, rows: str = "test rows") -> str:
    """`control`: another model, whose score is given beside. `rows`: what to call the items."""
    if (task := verdict.task) is None:
        return f"{verdict.model} has no domain score."
    verbs, measure = MEASURES[task.measure]
    verbs = BETWEEN_MODELS if task.measure == "accuracy" and verdict.reference != BASE else verbs
    largest = _points_up(task.largest_loss) if task.measure == "accuracy" else f"{task.largest_loss:.2f}"
    is_level = task.outcome == "undecided" and not task.shows_drop
    verb = (NO_LOSS_SEEN if is_level else verbs[task.outcome]).format(
        fell=", ".join(task.fell), largest=largest, tuned=verdict.tuned
    )
    others = {_name(verdict.reference): task.before, verdict.tuned: task.tuned}
    others |= {control.model: control.task.after} if control and control.task else {}
    others |= {"that answer": task.commonest} if task.outcome == "commonest" else {}
    figures = _list(
        [f"{_task_score(task, score)} for {name}" for name, score in others.items() if numbers.known(score)]
    )
    subject = f"The {verdict.model} model" if verdict.tuned else verdict.model
    on = f"on {numbers.count(task.n_items)} {rows}"
    return f"{subject} {verb}: {on} {measure} {_task_score(task, task.after)}, against {figures}."


def describe_skills(verdict: ModelVerdict, control: ModelVerdict | None = None) -> str:
    """Return the closing sentence."""
    general, spilt = verdict.general, verdict.spill_over
    if general is None:
        return "General skill was not measured."
    if general.outcome == "not testable":
        return f"This test cannot tell what it forgot: {_name(verdict.reference)} gets too few general items right."
    spill = f"it answers {spilt.count} of {spilt.n_items} unrelated questions with {spilt.form}" if spilt else ""
    if lost := sorted(verdict.skills_that_are("lost"), key=lambda skill: skill.after - skill.before):
        falls = [f"{title_of(skill.name)} ({_percent(skill.before)} to {_percent(skill.after)})" for skill in lost]
        return "; ".join(filter(None, [f"It lost {_list(falls)}", spill])) + "."
    tested = [skill for skill in verdict.skills if skill.outcome != "not testable"]
    figures = [f"{_percent(general.before)} for {_name(verdict.reference)}"]
    if control and control.general and control.general.n_items == general.n_items:
        figures.append(f"{_percent(control.general.after)} for {control.model}")
    scores = f"on {numbers.count(general.n_items)} items it scores {_percent(general.after)}, against {_list(figures)}"
    doubt = "" if verdict.has_lost else _doubt(tested)
    return "; ".join(filter(None, [f"{_lead(general, tested)}: {scores}", doubt, spill])) + "."


def _lead(general: SkillResult, tested: Sequence[SkillResult]) -> str:
    what = title_of(tested[0].name) if len(tested) == 1 else f"the {len(tested)} skills tested"
    mean = "" if len(tested) == 1 else " on average"
    largest = _points_up(general.largest_loss)
    if general.outcome == "kept":
        return f"It kept {what}{mean * any(skill.outcome != 'kept' for skill in tested)}"
    if general.outcome == "lost":
        return f"It lost general skill, spread over {what}"
    if general.shows_drop:
        return f"It may have lost up to {largest} of {what}{mean}"
    if fell := [title_of(name) for name in general.fell]:
        return f"It may have lost some of {_list(fell)}, and up to {largest} of {what}{mean}"
    return f"No loss is seen in {what}, but up to {largest}{mean} cannot be ruled out"


def _doubt(tested: Sequence[SkillResult]) -> str:
    """Say what the mean leaves open."""
    if len(tested) == 1:
        return "no other skill was tested"
    undecided = [skill for skill in tested if skill.outcome == "undecided"]
    if not undecided:
        return ""
    worst = max(undecided, key=lambda skill: skill.largest_loss)
    return f"a single skill may have lost more, {title_of(worst.name)} up to {_points_up(worst.largest_loss)}"


def describe_caveats(verdict: ModelVerdict) -> list[str]:
    """Return a sentence each on changed refusals, and on the skills that the verdict says nothing of."""
    refusals = describe_refusals(verdict)
    return [*([f"It {refusals}."] if refusals else []), *describe_untested(verdict)]


def describe_untested(verdict: ModelVerdict) -> list[str]:
    sentences = []
    if untestable := [title_of(skill.name) for skill in verdict.skills_that_are("not testable")]:
        sentences.append(f"Not testable, since {_name(verdict.reference)} is near the floor: {', '.join(untestable)}.")
    if verdict.not_compared:
        sentences.append(f"Not compared: {', '.join(verdict.not_compared)}.")
    return sentences


def describe_refusals(verdict: ModelVerdict) -> str:
    """Return a clause that begins with "refuses", or "" if no refusals changed."""
    changes = [
        f"{numbers.fixed(100 * abs(change), 1)} points {'more' if change > 0 else 'fewer'} of the {side} prompts"
        for side, change in verdict.refusals.items()
    ]
    return f"refuses {' and '.join(changes)}" if changes else ""


def describe_model(verdict: ModelVerdict) -> str:
    """Return all of a verdict as a paragraph; "" if nothing was measured."""
    general = [describe_skills(verdict)] if verdict.general else []
    if verdict.task is None:
        general = [f"{verdict.model} against {_name(verdict.reference)}: {sentence}" for sentence in general]
    return " ".join([*([describe_task(verdict)] if verdict.task else []), *general, *describe_caveats(verdict)])


def tabulate_skills(verdict: ModelVerdict, control: ModelVerdict | None = None) -> Table:
    """One row for the task and each skill that the model was asked; its last column is the model's outcome."""
    arms = [each for each in (control, verdict) if each]
    rows: list[Cells] = []
    if (task := verdict.task) and task.measure != "loss":  # in every row, higher is better
        scores = {each.model: _task_score(task, each.task.after) if each.task else numbers.ABSENT for each in arms}
        row: Cells = {"Skill": "the task", "n": numbers.count(task.n_items)}
        rows.append(row | {verdict.reference: _task_score(task, task.before), **scores, "Outcome": _task_result(task)})
    for skill in (skill for skill in verdict.skills if skill.n_items):
        after = {each.model: next((s.after for s in each.skills if s.name == skill.name), math.nan) for each in arms}
        row = {"Skill": title_of(skill.name), "n": numbers.count(skill.n_items)}
        row |= {name: _percent(score) for name, score in {verdict.reference: skill.before, **after}.items()}
        rows.append(row | {"Outcome": _skill_result(skill)})
    return Table.of(rows, name="skills", words=["Outcome"])


def mark_answer(benchmark: str, value: float) -> str:
    """A rule that looks for words or defects does not know that an answer is right."""
    mark = numbers.mark(value)
    by_rule = benchmark in SKILLS or benchmark == "free_writing"
    return {"right": "passes", "wrong": "fails"}.get(mark, mark) if by_rule else mark


def _task_result(task: TaskResult) -> str:
    words = {"commonest": "like the commonest answer", "mixed": "partly worse", **RESULTS}
    return words.get(task.outcome, task.outcome)


def _skill_result(skill: SkillResult) -> str:
    largest = _points_up(skill.largest_loss)
    undecided = f"may have lost up to {largest}" if skill.shows_drop else f"no loss seen; at most {largest}"
    return RESULTS.get(skill.outcome, undecided)


def _task_score(task: TaskResult, score: float) -> str:
    return _percent(score) if task.measure == "accuracy" else numbers.fixed(score, 2)


def _percent(score: float) -> str:
    return numbers.percent(score, 0)


def _points_up(loss: float) -> str:
    """A bound is rounded away from 0."""
    return numbers.counted(math.ceil(100 * loss - 1e-9), "point") if math.isfinite(loss) else ""


def _name(model: str) -> str:
    return "the base" if model == BASE else model


def _list(parts: Sequence[str]) -> str:
    return " and ".join(filter(None, [", ".join(parts[:-1]), *parts[-1:]]))
