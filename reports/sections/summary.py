"""Each method's two means with the share of the damage that it avoided, all notes, and each verdict in full."""

from collections.abc import Sequence
from itertools import groupby

from evals.compare.items import BASE
from evals.compare.results import Compared, Comparison, Estimate
from reports import numbers
from reports.blocks import Block, Bullets, Cells, Heading, Mono, Paragraph, Table, Text, plain
from reports.data import ReportData
from reports.sections.funnel import outcome
from reports.sentences import describe_models

RECOVERED = "Damage recovered"
LAB = "These figures come from the lab, a small made-up world, and say nothing about a real model."


def render(data: ReportData) -> list[Block]:
    notes = [Paragraph(text, "warning") for text in list_notes(data)]
    if data.lab:
        notes.insert(0, Paragraph(LAB, "warning"))
    if data.comparison is None:
        return [Heading("Summary"), *_without_comparison(data), *notes]
    verdicts = Bullets(describe_models(data.comparison.verdicts.values()))
    return [Heading("Summary"), tabulate_means(data.comparison), *notes, verdicts]


def _without_comparison(data: ReportData) -> list[Block]:
    """Summarise the rows, and say why there is no comparison of models."""
    why = "nothing was trained" if not data.checkpoints else "no score of a method can be compared with one of the base"
    if data.spec.train is not None and not data.checkpoints:
        why = "no training run is finished yet"
    blocks: list[Block] = [outcome(data, data.final)] if data.final else []
    return [*blocks, Paragraph(f"There is no comparison of models: {why}.")]


def list_notes(data: ReportData) -> list[str]:
    """Return what was left out, and what limits the comparison."""
    notes = [*data.notes, *_warn_of_strict_checks(data)]
    if data.comparison:
        notes = [*_warn_of_few_seeds(data.comparison), *notes]
        notes += [f"{note.removesuffix('.')}." for note in data.comparison.notes]
    return list(dict.fromkeys(notes))


def _warn_of_strict_checks(data: ReportData) -> list[str]:
    own = data.spec.evaluate.own if data.spec.evaluate else {}
    return [
        f"The base has no item of {panel.benchmark} right. If its answers are sentences, try `check: contains`."
        for panel in data.panels
        if panel.kind == "general" and panel.benchmark in own and not panel.values[BASE].any()
    ]


def _warn_of_few_seeds(comparison: Comparison) -> list[str]:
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


def tabulate_means(comparison: Comparison, *, narrow: bool = False) -> Table:
    """The base, the baseline, then the others. The base comes again where a method was asked other items.

    `narrow` moves the counts of items to the note, so that a terminal has room for the models' names."""
    methods = comparison.ordered
    titles = [_title_mean(methods, kind) for kind in ("domain", "general")]
    has_damage = any(each.general_mean and each.general_mean.damage_recovered.estimable for each in methods)
    rows: list[Cells] = []

    def add_row(name: Text, scores: Sequence[Estimate | None], recovered: str) -> None:
        rows.append({"Model": name, **dict(zip(titles, map(numbers.score_interval, scores), strict=True))})
        if has_damage:
            rows[-1][RECOVERED] = recovered
        rows[-1]["Items"] = " / ".join(numbers.count(score.n_items) if score else "–" for score in scores)

    domain_base = next((each.domain_mean.base for each in methods if each.domain_mean), None)
    general_base = next((each.general_mean.base for each in methods if each.general_mean), None)
    add_row(BASE, [domain_base, general_base], "")
    for method in methods:
        general = method.general_mean
        if general and general_base and general.base.n_items != general_base.n_items:
            general_base = general.base
            add_row(BASE, [domain_base, general_base], "")
        recovered = numbers.ratio_interval(general.damage_recovered if general else None)
        scores = [effect.score if effect else None for effect in (method.domain_mean, general)]
        add_row(Mono(method.name), scores, "the baseline" if method.name == comparison.baseline else recovered)
    note = "Brackets hold 95% intervals, over seeds and items together."
    if narrow:
        counts = [plain(row.pop("Items")) for row in rows]
        note += f" Items (domain / general): {', then '.join(count for count, _ in groupby(counts))}."
    else:
        note += " Items: domain / general."
    note += f" Seeds per method: {numbers.numbers(sorted({method.n_seeds for method in methods}))}."
    if has_damage:
        note += f" {RECOVERED}: the share of the baseline’s loss of general skill that a method avoids."
    if len(rows) > len(methods) + 1:
        note += " The methods stopped at different stages: each has the items of the base above it."
    return Table.of(rows, note=note)


def _title_mean(methods: Sequence[Compared], kind: str) -> str:
    """Name the mean over the domain or the general benchmarks: "Domain accuracy", "General mean of 3"."""
    verdicts = [method.outcomes for method in methods if method.outcomes]
    if kind == "domain":
        averaged = {name for each in verdicts if each.task for name in each.task.benchmarks}
    else:
        averaged = {skill.name for each in verdicts for skill in each.skills if skill.outcome != "not testable"}
    count = len(averaged or {name for method in methods for name in getattr(method, kind)})
    means = [mean for method in methods if (mean := getattr(method, f"{kind}_mean"))]
    measure = "similarity" if any(mean.score.is_cosine for mean in means) else "accuracy"
    return f"{kind.capitalize()} {measure if count < 2 else f'mean of {count}'}"
