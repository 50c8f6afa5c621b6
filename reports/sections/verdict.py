"""The report's first screen: the verdict (reports/verdict.py), a chart of the scores, and answers before and after."""

from collections.abc import Sequence

from evals.compare.items import BASE
from evals.compare.results import Comparison, Estimate
from reports import numbers
from reports.blocks import Block, Cells, Figure, Heading, Item, Mono, Paragraph, See, Side, Span, Table, shorten
from reports.charts import models as plots
from reports.data import ReportData
from reports.formats.terminal import in_order, mean_title
from reports.sections.summary import describe_hidden_losses
from reports.verdict import Verdict, judge_best, judge_chosen

SHOWN = 400
"""Characters of a prompt or an answer."""
CHARTED = 4
"""Methods in the chart; more would push the answers off the first screen."""


def render(data: ReportData) -> list[Block]:
    verdict = judge_chosen(data) or judge_best(data)
    if verdict is None or data.comparison is None:
        return []
    hidden = describe_hidden_losses(data.comparison.methods[verdict.method])
    return [
        Heading("Verdict"),
        Paragraph(" ".join([verdict.domain, verdict.general, *hidden]), "lead"),
        _chart_scores(data, data.comparison, verdict),
        *(_show_answers(item, verdict.arms) for item in verdict.items),
        *(Paragraph(advice, "warning") for advice in verdict.advice),
        Paragraph(_explain_picks(data, data.comparison, verdict), "note"),
    ]


def _chart_scores(data: ReportData, comparison: Comparison, verdict: Verdict) -> Figure:
    ordered = in_order(comparison)
    charted = sorted(ordered, key=lambda name: name not in verdict.arms)[:CHARTED]
    methods = [comparison.methods[name] for name in ordered if name in charted]
    panels: dict[str, dict[str, Estimate]] = {}
    for kind in ("domain", "general"):
        if effects := {method.name: mean for method in methods if (mean := getattr(method, f"{kind}_mean"))}:
            scores = {name: effect.score for name, effect in effects.items()}
            panels[mean_title(methods, kind)] = {BASE: next(iter(effects.values())).base, **scores}
    series = {BASE: None, **{method.name: data.series(method.name) for method in methods}}
    rows: list[Cells] = [
        {"Model": Mono(name), **{title: numbers.score_interval(scores.get(name)) for title, scores in panels.items()}}
        for name in series
    ]
    seeds = numbers.numbers(sorted({method.n_seeds for method in methods}))
    marks = f"Lines are 95% intervals. Seeds per method: {seeds}."
    caption = f"{len(methods)} of {len(ordered)} methods." if len(methods) < len(ordered) else ""
    description = "A bar for the mean score of the base model and of each method."
    chart = plots.score_bars(panels, series)
    return Figure("Before and after", description, chart, Table.of(rows, name="verdict"), caption, marks)


def _show_answers(item: Item, arms: Sequence[str]) -> Side:
    answers = zip(arms, map(_cut, item.answers), map(numbers.mark, item.values), strict=True)
    return Side([("Prompt", _cut(item.prompt), ""), *answers])


def _cut(text: str) -> str:
    short, left = shorten(text.strip(), SHOWN)
    return f"{short} […]" if left else short or "(nothing)"


def _explain_picks(data: ReportData, comparison: Comparison, verdict: Verdict) -> list[Span]:
    """Say why this method and these items are shown."""
    text: list[Span] = []
    if verdict.folder:
        text += [f"The weights of {verdict.method} are in ", Mono(str(verdict.folder)), ". "]
    elif len(comparison.methods) > 1:
        rule = "domain score" if verdict.method == comparison.best_domain else "general mean"
        if comparison.best_general:
            rule = "general mean of those that match the best domain score"
        text.append(f"Of {len(comparison.methods)} methods, {verdict.method} has the best {rule} on these items. ")
    if verdict.items:
        rule = f"on the domain where the base scored lowest, on general tasks where {verdict.arms[1]} lost most"
        text.append(f"The answers are picked by rule: {rule}. ")
    if data.lab:
        text.append("These figures come from the lab, a small made-up world. ")
    if "summary" in (data.spec.report.sections or ["summary"]):
        text += ["All methods and caveats are in the ", See("Summary"), "."]
    return text
