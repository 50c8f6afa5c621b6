"""All methods in one table, caveats, and the findings in words. A sentence carries one interval at most."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from evals.compare.items import BASE
from evals.compare.outcomes import TaskOutcome
from evals.compare.results import Comparison, Effect, Estimate, MethodResult
from evals.skills import title_of
from reports import numbers
from reports.blocks import Block, Bullets, Details, Heading, Paragraph, See, Span, Strong, Text, said_of
from reports.data import ReportData
from reports.formats.terminal import apart, comparison_table
from reports.gather.models import read_choice
from reports.sections.funnel import outcome
from reports.sentences import describe_model, describe_refusals, describe_skills, describe_untested

LAB = (
    "These figures come from the lab, a small made-up world with a model of about a million parameters. They show "
    "that the pipeline works and how methods rank there, never what a 7B model would score."
)
VERBS = {
    "kept": "keeps the skills tested",
    "lost": "loses general skill",
    "undecided": "may or may not have lost general skill",
    "not testable": "has no testable general skill",
}
DOMAIN_VERBS: dict[TaskOutcome, str] = {
    "learnt": "gains {amount} {unit} on the domain",
    "improved": "gains {amount} {unit} on the domain",
    "commonest": "is not shown to beat always giving the commonest answer ({change} {unit} against the base)",
    "mixed": "gets worse at {fell} (domain mean {change} {unit})",
    "worse": "loses {amount} {unit} on the domain",
    "no gain shown": "shows no significant gain on the domain ({change} {unit})",
    "kept": "keeps the task of {tuned} ({change} {unit} against the base)",
    "lost": "loses some of the task of {tuned} ({change} {unit} against the base)",
    "undecided": "may or may not have kept the task of {tuned} ({change} {unit} against the base)",
    "not testable": "cannot be checked on the task, which {tuned} fails too ({change} {unit} against the base)",
}
GAINS = ("learnt", "improved", "mixed", "kept", "lost", "undecided")
"""The task outcomes that do not deny a gain over the base."""


@dataclass(frozen=True)
class Measured:
    """A method that has both means, so that a verdict can be given."""

    name: str
    domain: Effect
    general: Effect
    matches_best: bool


def render(data: ReportData) -> list[Block]:
    comparison = data.comparison
    if comparison is None:
        return [Heading("Summary"), *_without_comparison(data), *_cautions(data)]
    choice = read_choice(data.store, data.spec)
    findings = verdict(comparison, in_plane(comparison), choice.method if choice else "")
    said = [*findings[:1], *refusing(comparison), *_writing(comparison), *findings[1:]]
    return [Heading("Summary"), comparison_table(comparison), *apart(comparison), *_cautions(data), *said]


def in_plane(comparison: Comparison) -> list[Measured]:
    return [
        Measured(method.name, method.domain_mean, method.general_mean, method.matches_best_domain)
        for method in comparison.methods.values()
        if method.domain_mean and method.general_mean
    ]


def _without_comparison(data: ReportData) -> list[Block]:
    """Summarise the rows, and say why there is no comparison of models."""
    why = "nothing was trained" if not data.checkpoints else "no score of a method can be compared with one of the base"
    if data.spec.train is not None and not data.checkpoints:
        why = "no training run is finished yet"
    blocks: list[Block] = [outcome(data, data.final)] if data.final else []
    return [*blocks, Paragraph(f"There is no comparison of models: {why}.")]


def _cautions(data: ReportData) -> list[Block]:
    """Return the caveats that the reader must not miss."""
    found = [*([LAB] if data.lab else []), *data.notes, *_no_room(data), *nothing_to_lose(data)]
    if data.comparison:
        verdicts = list(data.comparison.verdicts.values())
        found += describe_untested(replace(verdicts[0], not_compared=())) if verdicts else []
        found += few(data.comparison)
        found += [f"{note.removesuffix('.')}." for note in data.comparison.notes]
    return [Paragraph(text, "warning") for text in found]


def nothing_to_lose(data: ReportData) -> list[str]:
    """Warn about general benchmarks on which the base scores 0, usually because the check is too strict."""
    own = data.spec.evaluate.own if data.spec.evaluate else {}
    return [
        f"The base has no item of {panel.benchmark} right, so it can show no loss there."
        + (" If its answers are sentences, try `check: contains`." if panel.benchmark in own else "")
        for panel in data.panels
        if panel.kind == "general" and BASE in panel.values and not panel.values[BASE].any()
    ]


def _no_room(data: ReportData) -> list[str]:
    """Warn about benchmarks whose prompts or answer limits were cut to fit the model's context."""
    known = {panel.benchmark: panel.like for panel in data.panels if panel.like}
    cut = [f"{name} {numbers.part(n, s.n)}" for name, s in known.items() if (n := s.settings.get("prompts_cut"))]
    short = [
        f"{name} {numbers.count(s.settings['max_tokens'])} of {numbers.count(n)} tokens"
        for name, s in known.items()
        if (n := s.settings.get("own_max_tokens"))
    ]
    why = "to fit the model’s context"
    found = [f"Prompts were truncated on the left {why}: {', '.join(cut)}."] if cut else []
    found += [f"Answer limits were lowered {why}: {', '.join(short)}."] if short else []
    return found


def few(comparison: Comparison) -> list[str]:
    """Warn about methods with only one or two training runs."""
    trainings = {method.name: method.n_seeds for method in comparison.methods.values()}
    alone = [name for name, n in trainings.items() if n == 1]
    two = [name for name, n in trainings.items() if n == 2]
    found = []
    if alone:
        whose = "One seed per method" if len(alone) == len(trainings) else f"One seed of {', '.join(alone)}"
        found.append(f"{whose}: the intervals cover the choice of test items, not the variance between seeds.")
    if two:
        whose = "per method" if len(two) == len(trainings) else f"of {', '.join(two)}"
        found.append(f"Two seeds {whose} give a poor estimate of the variance between seeds; add a third.")
    return found


# ---- the verdict


def refusing(comparison: Comparison) -> list[Block]:
    """Report methods whose refusals differ from the base's: a benchmark mean hides this, and it may be unintended."""
    changed = {name: refuses for name, method in comparison.methods.items() if (refuses := refuses_otherwise(method))}
    return [Paragraph(["Refusals changed: ", *said_of(changed), "."], "warning")] if changed else []


def refuses_otherwise(method: MethodResult) -> str:
    return describe_refusals(method.verdict) if method.verdict else ""


def _writing(comparison: Comparison) -> list[Block]:
    """Report methods that got worse at generation but not at ranked choices, which the general mean hides."""
    changes = {name: changed for name, method in comparison.methods.items() if (changed := writes_worse(method))}
    if not changes:
        return []
    words = "{} points on generative tasks, {} on multiple choice"
    worse = {name: words.format(*(numbers.points(each.value) for each in both)) for name, both in changes.items()}
    lead = "The loss shows on generative tasks, not on multiple choice: "
    return [Paragraph([lead, *said_of(worse), " (", See("Forgetting per benchmark"), ")."], "warning")]


def writes_worse(method: MethodResult) -> tuple[Estimate, Estimate] | None:
    """Return the changes in generated answers and ranked choices if the verdict's loss shows in the first alone."""
    if not method.general_apart or not (method.verdict and method.verdict.has_lost):
        return None
    written, ranked = (method.general_apart[how].vs_base for how in ("written", "ranked"))
    return (written, ranked) if written.high < 0 <= ranked.high else None


def verdict(comparison: Comparison, measured: Sequence[Measured], delivered: str = "") -> list[Block]:
    """Return one sentence each on what was learnt, what was forgotten and the uncertainty; then one per method.
    They are on the `delivered` method, or else on the best."""
    measured = sorted(measured, key=lambda method: method.name != delivered)
    if not measured:
        methods = sorted(comparison.methods.values(), key=lambda method: method.name != delivered)
        said = [said for method in methods if (said := in_a_sentence(method))]
        return [Bullets(said)] if said else []
    each = Bullets([_sentence(comparison, method) for method in measured])
    matching = [method for method in measured if method.matches_best]
    if len(measured) < 2 or not matching:
        return [each]
    best = next(method for method in matching if method.name == comparison.best_general)
    baseline = next((method for method in measured if method.name == comparison.baseline), None)
    sentences = [
        _learnt(comparison, best, len(matching), any(_task_outcome(comparison, each) in GAINS for each in measured)),
        _forgotten(comparison, best, baseline, len(matching)),
        _sure(comparison, best),
    ]
    if (chosen := measured[0]).name == delivered:
        lead: list[Span] = [Strong(delivered), f", the delivered model, {_gains(comparison, chosen)}."]
        sentences = [lead, _forgotten(comparison, chosen, baseline, 1), _sure(comparison, chosen)]
    return [Bullets(sentences), Details("Each method in words", [each])]


def _learnt(comparison: Comparison, best: Measured, matching: int, gained: bool) -> Text:
    """Describe the domain gain of the method that lost least among those that provably match the best domain mean."""
    margin, measure = f"{numbers.margin_points(comparison.margin)} points", "accuracy"
    if best.domain.score.is_cosine:
        margin, measure = f"{comparison.margin:g}", "similarity"
    rest = f", one of the {matching} methods that are provably within {margin} of the best domain {measure}"
    if matching == 1:
        rest = f", and no other method is provably within {margin} of its domain {measure}"
    lead = [] if gained else ["No method shows a gain on the domain: "]
    text = f" {_gains(comparison, best)}{rest if gained else ''} ("
    return [*lead, Strong(best.name), text, See("Gain against loss"), ")."]


def _forgotten(comparison: Comparison, best: Measured, baseline: Measured | None, matching: int) -> Text:
    changes = [method.vs_best_general for method in comparison.methods.values() if method.name != best.name]
    close = sum(change.high >= 0 for change in changes if change)
    which = " forgets least of those: it " if matching > 1 else " "
    if close and matching > 1:
        others = "one other" if close == 1 else f"{close} others"
        which = f" has the highest general mean of those, and is not significantly ahead of {others}: it "
    text: list[Span] = [Strong(best.name), f"{which}{_keeps(comparison, best)}"]
    if baseline and baseline.name != best.name:
        text += [". ", Strong(baseline.name), f", the baseline, {_keeps(comparison, baseline)}", *_difference(best)]
    return [*text, " (", See("Forgetting per benchmark"), ")."]


def _sure(comparison: Comparison, best: Measured) -> Text:
    """Say how much data supports the verdict, and name the best method's worst benchmark."""
    general, domain = best.general.vs_base, best.domain.vs_base
    alike = len({method.n_seeds for method in comparison.methods.values()}) == 1
    text = (
        f"This rests on {numbers.counted(general.n_seeds, 'seed')} {'per method' if alike else f'of {best.name}'}, "
        f"{numbers.count(domain.n_items)} domain and {numbers.count(general.n_items)} general items, "
    )
    if general.low == general.high:
        text += "of which none changed: an interval of zero width, which says little about other items"
    elif not numbers.bounded(general.low, general.high):
        text += "in too few clusters for an interval"
    else:
        text += f"which give its general change to {numbers.half_width(general)} points"
    own = {name: effect.vs_base for name, effect in comparison.methods[best.name].general.items()}
    if len(own) > 1:
        name = min(own, key=lambda benchmark: own[benchmark].value)
        worst = numbers.points_interval(own[name])
        text += f". The worst of its {len(own)} general benchmarks is {name} ({worst} points)"
    return [f"{text} (", See("How sure this is"), ")."]


def _difference(best: Measured) -> list[Span]:
    """Compare the method's general skill with the baseline's, claiming only what the interval supports."""
    change = best.general.vs_baseline
    if not change.estimable:
        return []
    if change.low > 0 or change.high < 0:
        kept = f" keeps {numbers.amount(change)} points {'more' if change.value > 0 else 'less'} of it"
        return [". So ", Strong(best.name), kept]
    return [f". Their general skill does not differ significantly ({numbers.points_interval(change)} points)"]


def _task_outcome(comparison: Comparison, method: Measured) -> TaskOutcome:
    judged = comparison.verdicts.get(method.name)
    return judged.task.outcome if judged and judged.task else "no gain shown"


def _gains(comparison: Comparison, method: Measured) -> str:
    change, judged = method.domain.vs_base, comparison.verdicts.get(method.name)
    return DOMAIN_VERBS[_task_outcome(comparison, method)].format(
        amount=numbers.amount(change),
        unit=numbers.name_unit(change),
        change=numbers.points_interval(change),
        fell=", ".join(judged.task.fell) if judged and judged.task else "",
        tuned=judged and judged.tuned,
    )


def _keeps(comparison: Comparison, method: Measured) -> str:
    judged = comparison.methods[method.name].verdict
    lost = [title_of(skill.name) for skill in judged.skills_that_are("lost")] if judged else []
    verb = VERBS[judged.general.outcome if judged and judged.general else "undecided"]
    if verb == VERBS["kept"] and judged and judged.skills_that_are("undecided"):
        verb += " on average"
    change = numbers.points_interval(method.general.vs_base)
    return f"{'loses ' + ', '.join(lost) if lost else verb} (general mean {change} points)"


def in_a_sentence(method: MethodResult) -> str:
    """Describe what the method gained and forgot; "" if neither was measured."""
    return describe_model(method.verdict) if method.verdict else ""


def _sentence(comparison: Comparison, method: Measured) -> Text:
    """Give the domain change and the general change with their intervals, then the verdict."""
    general, judged = method.general, comparison.methods[method.name].verdict
    change = numbers.points_interval(general.vs_base)
    text: list[Span] = [
        Strong(method.name),
        f" {_gains(comparison, method)}. Its general mean changes by {change} points.",
        f" {describe_skills(judged)}" if judged else "",
    ]
    if method.name != comparison.baseline:
        text.append(_recovery(general.damage_recovered, comparison.baseline))
    return text


def _recovery(share: Estimate, baseline: str) -> str:
    if not share.estimable:
        reason = share.note.removeprefix(f"{numbers.NOT_ESTIMABLE}: ")
        return f" The share of {baseline}’s damage that it recovers is {numbers.NOT_ESTIMABLE}: {reason}."
    if share.high < 0:
        return f" It lost more than {baseline}."
    return f" It recovers {numbers.ratio_interval(share)} of what {baseline} lost."
