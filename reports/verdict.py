"""Present the verdict on one method: a few answers before and after, one table, and up to three sentences.
evals/compare/verdict.py decides it; reports/sentences.py and reports/verdict_table.py word it."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from evals.compare.delivery import explain_withholding
from evals.compare.items import BASE
from evals.compare.outcomes import ModelVerdict
from evals.compare.results import Comparison
from evals.skills import EVERYDAY
from refinery.records import Score
from reports import numbers, sentences
from reports.blocks import Block, Paragraph, clean, shorten
from reports.data import VALIDATION, ReportData, benchmarks, is_primary, list_quotable
from reports.formats import terminal
from reports.gather.items import Example, pick_before_and_after
from reports.gather.models import read_choice
from reports.verdict_table import tabulate_verdict

SHOWN = 160
"""Characters of a prompt or an answer."""
TASK_ADVICE = {
    "not testable": "Try it on your task before you use it, or repair again with --rows that {tuned} can answer.",
    "worse": "Look at the wrong answers with `refinery view {file}`: the check may not suit them.",
}
"""How to find out more. A setting is advised only if it was measured to help."""


@dataclass(frozen=True)
class Closing:
    """What a run ends with, and a report opens with."""

    verdict: ModelVerdict
    control: ModelVerdict | None
    """On the baseline, if that is another method."""
    folder: Path | None
    """Holds the chosen weights; None if the spec chose none."""
    findings: list[str]
    """A sentence each on what was learnt, what was lost, and what the baseline lost, if that was measured."""
    advice: list[str]
    """What to try next, if something fell short."""
    examples: list[Example]

    @property
    def arms(self) -> list[str]:
        return [BASE, *([self.control.model] if self.control else []), self.verdict.model]

    def example_lines(self) -> list[str]:
        lines, width = [], max(map(len, self.arms))
        for title, benchmark, item in self.examples:
            lines.append(fit_to_line(f"{title}:"))
            lines.append(f"> {fit_to_line(item.prompt, keep_end=True)}")
            for arm, value, text in zip(self.arms, item.values, item.answers, strict=True):
                mark = f" ({sentences.mark_answer(benchmark, value)})" if value in (0, 1) else ""
                lines.append(f"  {arm:{width}}{mark} {fit_to_line(text)}")
            lines.append("")
        return lines

    def table_blocks(self) -> list[Block]:
        """A terminal does not show a table's own note."""
        table = tabulate_verdict(self.verdict, self.control)
        notes = [table.note, *sentences.describe_caveats(self.verdict), *sentences.describe_settings(self.verdict)]
        return [replace(table, note=""), *(Paragraph(note, "note") for note in notes)]

    def weights_lines(self) -> list[str]:
        return [f"The weights of {self.verdict.model} are in {clean(str(self.folder))}"] if self.folder else []

    def __str__(self) -> str:
        opening = [*self.example_lines(), terminal.text(self.table_blocks()), ""]
        return "\n".join([*opening, *self.findings, *self.advice, *self.weights_lines()])


def close_on_chosen(data: ReportData) -> Closing | None:
    """None unless `train.select.among` had candidates, and they are compared with the base."""
    if data.comparison is None or data.spec.train is None or not data.spec.train.select.among:
        return None
    choice = read_choice(data.store, data.spec)
    if reason := explain_withholding(data.store, data.spec, data.comparison.verdicts):
        candidates = data.store.choices(data.spec.point.id)
        shown = max(candidates, key=lambda row: row["chosen"])["method"]  # else the preferred one
        closing = _close(data, data.comparison, shown, None)
        return closing and replace(closing, advice=[f"{reason[0].upper()}{reason[1:]}."])
    return _close(data, data.comparison, choice.method, choice.folder) if choice else None


def close_on_best(data: ReportData) -> Closing | None:
    """For a run that chose no weights. The best method on the test items would look better than it is, so of those
    beside the baseline take the best on the validation rows, or the first if they were not all validated."""
    if (comparison := data.comparison) is None:
        return None
    methods = [name for name in comparison.methods if name != comparison.baseline] or [comparison.baseline]
    scores = _read_validation(data, methods)
    if len(scores) < len(methods):
        return _close(data, comparison, methods[0], None)
    pick = max if scores[methods[0]].higher_is_better else min
    return _close(data, comparison, pick(methods, key=lambda name: scores[name].value), None)


def close_on_method(data: ReportData, method: str) -> Closing | None:
    return _close(data, data.comparison, method, None) if data.comparison else None


def _close(data: ReportData, comparison: Comparison, method: str, folder: Path | None) -> Closing | None:
    verdicts = comparison.verdicts
    if (verdict := verdicts.get(method)) is None:
        return None
    control = verdicts.get(comparison.baseline) if method != comparison.baseline else None
    arms = [BASE, *([control.model] if control else []), method]
    runs = {arm: data.arms[arm] for arm in arms}
    panels = list_quotable(data.panels, data.removing)
    examples = pick_before_and_after(data.store, panels, runs, _list_lost(control), _list_lost(verdict))
    findings = [_describe_domain(data, verdict, control), sentences.describe_skills(verdict)]
    findings += filter(None, [sentences.describe_control(control)])
    return Closing(verdict, control, folder, findings, list(_advise(data, verdict)) if folder else [], examples)


def _list_lost(verdict: ModelVerdict | None) -> list[str]:
    """Return the lost skills, or all that dropped if the loss is spread; a chance flip is no example of anything.
    Everyday questions are the easiest to read, so they lead."""
    if verdict is None:
        return []
    dropped = [skill for skill in verdict.skills if skill.after < skill.before]
    shown = [skill for skill in dropped if skill.outcome == "lost" or (skill.name == EVERYDAY and verdict.spill_over)]
    if verdict.has_lost and not shown:
        shown = dropped
    return [each.name for each in sorted(shown, key=lambda s: (s.name != EVERYDAY, s.after - s.before))]


def _describe_domain(data: ReportData, verdict: ModelVerdict, control: ModelVerdict | None) -> str:
    if (task := verdict.task) is None:
        unchecked = f"{verdict.model} could not be checked on the domain, since no rows were given."
        return unchecked if verdict.tuned else sentences.describe_task(verdict)
    rows = "test rows"
    if verdict.tuned and any(name.startswith("heldout") for name in task.benchmarks):
        rows = "rows, which the fine-tuning may have seen,"
    losses = "" if task.measure == "loss" else _describe_loss(data, verdict, control)
    return f"{sentences.describe_task(verdict, control, rows).removesuffix('.')}{losses}."


def _describe_loss(data: ReportData, verdict: ModelVerdict, control: ModelVerdict | None) -> str:
    """The held-out loss is told where the task's own figure says little: as a cosine, or without a gain."""
    assert verdict.task is not None
    if verdict.task.measure != "similarity" and verdict.task.outcome != "no gain shown":
        return ""
    in_bits = {name for name, setting in verdict.settings.items() if setting.metric == "bits_per_byte"}
    of_domain = {name for name, kind in benchmarks(data.spec).items() if kind == "domain"}
    losses = [loss for loss in verdict.beside if loss.benchmarks[0] in in_bits & of_domain]
    if not losses:
        return ""
    loss, others = losses[-1], [losses[-1].before]
    others += [each.after for each in (control.beside if control else ()) if each.benchmarks == loss.benchmarks]
    against = " and ".join(numbers.fixed(score, 2) for score in others)
    return f"; its held-out loss is {numbers.fixed(loss.after, 2)} bits per byte, against {against}"


def _advise(data: ReportData, chosen: ModelVerdict) -> Iterator[str]:
    assert data.spec.train is not None
    file = data.spec._file or "the spec"
    select = data.spec.train.select
    if select.against_base and (warning := warn_of_base(_read_validation(data, [BASE, *select.among]))):
        yield warning
    is_rate_fixed = any(run["params"].get("learning_rate") != "auto" for run in data.arms[chosen.model])
    if chosen.has_lost and is_rate_fixed:
        yield f"Its learning rate is fixed; `learning_rate: auto` in {file} measures one for this model."
    ending = (data.arms[chosen.model][0]["manifest"] or {}).get("ending")
    if advice := advise_on_task(chosen, ending):
        yield advice.format(file=file, tuned=chosen.tuned)


def _read_validation(data: ReportData, names: Sequence[str]) -> dict[str, Score]:
    """Return the validation score of each arm's first seed, where it has one."""
    arms = [arm for arm in names if data.arms.get(arm)]
    stored = {arm: data.scores.get((data.arms[arm][0]["fingerprint"], VALIDATION), ()) for arm in arms}
    return {arm: score for arm, scores in stored.items() for score in scores if is_primary(score)}


def warn_of_base(scores: Mapping[str, Score]) -> str:
    """Return a sentence if no candidate has a better validation score than the base; else ""."""
    base, others = scores.get(BASE), [score for arm, score in scores.items() if arm != BASE]
    if base is None or not others:
        return ""
    if any(each.value > base.value if base.higher_is_better else each.value < base.value for each in others):
        return ""
    listed = ", ".join(f"{arm} {score.value:.2f} [{score.low:.2f}, {score.high:.2f}]" for arm, score in scores.items())
    return f"No candidate beats the base on the {base.n:,} validation rows ({listed}); the base may serve as well."


def advise_on_task(verdict: ModelVerdict, ending: str | None) -> str:
    """Return a template with `file` and `tuned`, or "" if there is nothing to advise. `ending`: why `schedule:
    until_learnt` ended the training; None with another schedule."""
    outcome = verdict.task.outcome if verdict.task else ""
    if not outcome and verdict.tuned:
        return "Try it on your task before you use it, or repair again with --rows."
    if outcome == "no gain shown" and ending == "budget":
        return "Training ended at its budget (epochs and max_steps in {file}); `refinery view` shows its answers."
    if outcome == "no gain shown" and ending == "drift":
        return "Training stopped at its limit of drift; a higher `max_drift` in {file} lets it go on."
    return TASK_ADVICE.get(outcome, "")


def fit_to_line(text: str, *, keep_end: bool = False) -> str:
    """`keep_end`: a long prompt ends with its question."""
    line = " ".join(clean(text).split())
    if keep_end and len(line) > SHOWN:
        return f"{shorten(line, SHOWN // 2)[0]} … {line[-SHOWN // 2 :]}"
    short, left = shorten(line, SHOWN)
    return f"{short} …" if left else short or "(nothing)"
